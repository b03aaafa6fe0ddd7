//go:build starling_nextversion

package feedcodec

import "github.com/starling-mail/starling/mailbox"

// nextVersion changes an encoded event as a later version might encode it: with an additional
// field, and with a new kind in place of EventSubscribed.
func nextVersion(b []byte) []byte {
	if kind := &b[1]; *kind == byte(mailbox.EventSubscribed) {
		*kind = 100
	}
	return append(b, "added"...)
}
