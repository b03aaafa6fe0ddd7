// Package mailwatch is the producer of newmail.Mail for accounts on backends
// (docs/internals/design/new-mail.md#watches).
//
// Only a poll finds mail (poll.go). It compares each watched mailbox with its stored position
// (scan.go), and stores the new positions together with a Mail for each new message. Any node may
// poll at any time, and of two simultaneous polls only one is stored.
//
// Everything else decides when to poll (schedule.go): hints, the leader's subscriptions to accounts
// (subscription.go), and the leader's regular round of all accounts.
package mailwatch
