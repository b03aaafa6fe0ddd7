// Package transfer imports and exports mail. It imports mbox files, Maildirs and the folders of
// mail programs into a user's mailboxes, with flags, keywords and dates. It exports the mailboxes
// as a Maildir++ tree. Maildirs of Dovecot and Courier, and exported trees, also keep UIDs,
// UIDVALIDITY and subscriptions, so that clients need not download their mail again.
//
// An interrupted import can be run again: a Journal records the imported messages.
//
// The package reaches a store only through [Store], so that it works both through a running server
// and directly on a store.
package transfer
