package imapimport

import (
	"errors"
	"fmt"
	"slices"

	"github.com/emersion/go-imap/v2"
)

// UIDs only grow. So an import that must keep them cannot leave out a message and add it later: it
// stops in front of the message instead, and the next run continues there.

// errStopped means that an import with Options.Exact has stopped within a folder.
var errStopped = errors.New("the copy of this folder has stopped")

// inOrder reports whether each message must get its remote UID.
func (imp *folderImport) inOrder() bool { return imp.Options.Exact && imp.keepUIDs }

// A gap is the first message that an import in order could not copy.
type gap struct {
	uid   imap.UID
	cause error
	side  side
}

// A side is the server that has failed. The remedy must concern that one: the source may have the only copy.
type side int

const (
	atSource side = iota
	atTarget
)

// hides reports whether a message must wait until the gap is closed. g may be nil.
func (g *gap) hides(uid imap.UID) bool { return g != nil && uid > g.uid }

func (g *gap) err() error {
	remedy := "repair or delete this message at the source"
	if g.side == atTarget {
		remedy = "the built-in store has refused it, so free space on its disk or raise its limits"
	}
	return fmt.Errorf("%w at the message with UID %d (%v): %s, and the next run continues there", errStopped, g.uid, g.cause, remedy)
}

// checkOrder returns an error unless all listed messages have or can get their remote UIDs. fresh
// are the UIDs of the messages that are not imported yet, ascending.
func (imp *folderImport) checkOrder(fresh []imap.UID) error {
	if !imp.inOrder() {
		return nil
	}
	if imp.partialList && len(fresh) > 0 {
		return fmt.Errorf("%w, because the source lists only some of its messages: repair the folder there", errStopped)
	}
	var taken imap.UIDSet
	for _, row := range imp.rows {
		p, recorded := imp.record.find(row.UID)
		_, isFresh := slices.BinarySearch(fresh, row.UID)
		if isFresh && row.UID < imp.localUIDNext || recorded && p.renumbered() {
			taken.AddNum(row.UID)
		}
	}
	if len(taken) == 0 {
		return nil
	}
	const format = "%w, because the built-in store has already used or passed UID %.200s: save any mail that only the " +
		"built-in store has, remove the user there, and add the user again"
	return fmt.Errorf(format, errStopped, taken.String())
}
