// Package webhook sends the events of a store to HTTP receivers, as JSON and signed. Its Hooks are
// listeners of durable groups. docs/guides/events.md describes the format for receivers.
package webhook
