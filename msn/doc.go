// Package msn computes message sequence numbers.
//
// An [Index] holds the live UIDs of one mailbox. All sessions that have the mailbox selected share
// it. A [View] records which messages one client has been told about, as the difference from the
// Index. So a client that is up to date costs 40 bytes, however large the mailbox is.
//
// Read view.go first, then index.go. resolve.go turns the sets in a client's command into messages.
//
// The package is pure: it has no locks and goroutines and does no I/O. Goroutines may share an
// Index or a View only for reading. The tracker guards an Index and its Views with one mutex.
package msn
