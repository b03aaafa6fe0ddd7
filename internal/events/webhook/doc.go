// Package webhook sends the events of a store to HTTP receivers, as JSON and signed. Its Hooks are
// listeners of durable groups. docs/guides/events.md describes the format for receivers.
//
// One request carries one event, so a receiver needs no way to report that a part of a batch has
// failed, and one that limits the rate still makes progress. The events of a mailbox are sent in
// order, and those of different mailboxes in parallel. Requests are signed as Standard Webhooks
// specifies. Redirects are not followed, and errors name only the host, since many receivers have a
// secret in the path of their URL.
//
// Events name users and mailboxes as they are when the request is made. For this, a node with a
// webhook remembers the names of all users, in about 100 bytes each.
package webhook
