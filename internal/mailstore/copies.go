package mailstore

import "io"

// A RecipientCopy is a reader for Messages.Receive with the copy of a mail that one of several
// recipients gets. The copies differ only in their first bytes, so a store may keep the rest once.
// Other stores read it like any reader.
type RecipientCopy struct {
	io.Reader       // the whole message
	Own       int   // number of bytes at the beginning that only this copy has
	Previous  Draft // another recipient's copy, which is not discarded yet; nil for the first
}
