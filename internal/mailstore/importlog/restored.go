package importlog

import "github.com/emersion/go-imap/v2"

// uidJump is the least distance by which a restore raises UIDNEXT.
const uidJump = 1_000_000

// MayBeRestored reports whether a mailbox may have been restored since a file recorded its UIDNEXT.
// Versions up to 0.7.0 record imports in files, which may thus name mail that the store has lost.
func MayBeRestored(recorded, now imap.UID) bool {
	return now < recorded || now/uidJump > recorded/uidJump
}
