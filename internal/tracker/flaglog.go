package tracker

import (
	"slices"
	"sort"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
)

// Limits of a flagLog.
const (
	maxLogEntries = 256
	maxLogBytes   = 64 << 10
	trimEvery     = 16 // entries
)

// A flagLog holds recent flag changes that some Views have yet to tell their clients. It has all
// flag changes after the ModSeq in its field from. A View whose flagsTold is lower must ask the
// store instead.
type flagLog struct {
	from    mailbox.ModSeq
	entries []flagEntry
}

// A flagEntry is the flag changes of one Change.
type flagEntry struct {
	prev   mailbox.ModSeq
	modseq mailbox.ModSeq
	exact  bool // modseq is also the ModSeq of each message
	flags  []mailbox.FlagChange
	// owner has the messages of which only the owner's \Seen has changed, if \Seen is private.
	owner imap.UIDSet
}

// reset empties the log. It will then have all flag changes after m.
func (l *flagLog) reset(m mailbox.ModSeq) { *l = flagLog{from: m} }

// append adds the flag changes of c if there are Views. Flags of messages above highestBefore are
// not logged: clients fetch them when they learn of the messages. Private flags are logged only for
// guests with a View.
func (l *flagLog) append(c *mailbox.Change, exact bool, highestBefore imap.UID, views []*View, guests map[*View]mailbox.AccountID) {
	if len(views) == 0 {
		l.reset(c.ModSeq)
		return
	}
	news := slices.ContainsFunc(c.Flags, func(f mailbox.FlagChange) bool {
		return touches(f.UIDs, highestBefore) && isSeen(f, guests)
	})
	if !news {
		return
	}
	if len(l.entries)%trimEvery == trimEvery-1 {
		l.trim(views)
	}
	e := flagEntry{prev: c.Prev, modseq: c.ModSeq, exact: exact, flags: c.Flags}
	for _, f := range c.Flags {
		if f.User == c.Account {
			e.owner = append(e.owner, f.UIDs...)
		}
	}
	l.entries = append(l.entries, e)
}

// trim drops the entries that all Views have told, and half of the others if they exceed the
// limits. It spares those that a running STORE needs.
func (l *flagLog) trim(views []*View) {
	told := views[0].flagsTold
	for _, v := range views[1:] {
		told = min(told, v.flagsTold)
	}
	n := 0
	for n < len(l.entries) && l.entries[n].modseq <= told {
		n++
	}
	if rest := l.entries[n:]; len(rest) >= maxLogEntries || size(rest) > maxLogBytes {
		n += (len(rest) + 1) / 2
		n = min(n, len(l.entries)-l.neededByStores(views))
	}
	if n > 0 {
		l.from = max(l.from, l.entries[n-1].modseq)
		l.entries = slices.Clone(l.entries[n:])
	}
}

// neededByStores returns how many of the latest entries are kept for View.BeginStore. A View that is
// too far behind gets none, since its client may have stopped reading.
func (l *flagLog) neededByStores(views []*View) (needed int) {
	for _, v := range views {
		if !v.storing || v.flagsTold < l.from {
			continue
		}
		untold := len(l.after(v.flagsTold))
		if untold <= maxSuppressed {
			needed = max(needed, untold)
		}
	}
	return needed
}

// size estimates the memory that the entries take, in bytes.
func size(entries []flagEntry) (n int) {
	for _, e := range entries {
		n += 56
		for _, f := range e.flags {
			n += 64 + 8*len(f.UIDs) + len(f.Flags.Keywords)
		}
	}
	return n
}

// after returns the entries after m, oldest first. m must not be lower than l.from.
func (l *flagLog) after(m mailbox.ModSeq) []flagEntry {
	return l.entries[sort.Search(len(l.entries), func(i int) bool { return l.entries[i].modseq > m }):]
}

// touches reports whether uids has a UID of at most maxUID.
func touches(uids imap.UIDSet, maxUID imap.UID) bool {
	return len(uids) > 0 && uids[0].Start <= maxUID
}
