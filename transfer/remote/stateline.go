package remote

import (
	"errors"

	"github.com/emersion/go-imap/v2"
)

// lineOf describes messages by a short line. It uses ranges, because consecutive messages usually
// have consecutive UIDs and the same flags.
func lineOf(pairs []pair) (l stateLine) {
	for _, p := range pairs {
		l.There, l.Here = extend(l.There, p.there), extend(l.Here, p.here)
		if n := len(l.Flags); n > 0 && l.Flags[n-1].F == p.flags {
			l.Flags[n-1].N++
		} else {
			l.Flags = append(l.Flags, flagRun{1, p.flags})
		}
		l.Prints = append(l.Prints, p.print[:]...)
	}
	return l
}

func extend(runs []run, uid imap.UID) []run {
	if n := len(runs); n > 0 && runs[n-1][1]+1 == uid && uid != 0 {
		runs[n-1][1] = uid
		return runs
	}
	return append(runs, run{uid, uid})
}

var errLine = errors.New("invalid line")

// pairs returns the messages that the line describes.
func (l *stateLine) pairs() ([]pair, error) {
	n := len(l.Prints) / len(fingerprint{})
	there, okThere := expand(l.There, n)
	here, okHere := expand(l.Here, n)
	if len(l.Prints)%len(fingerprint{}) != 0 || !okThere || !okHere {
		return nil, errLine
	}
	pairs := make([]pair, 0, n)
	for _, f := range l.Flags {
		if f.N < 0 || f.N > n-len(pairs) {
			return nil, errLine
		}
		for range f.N {
			i := len(pairs)
			print := fingerprint(l.Prints[i*len(fingerprint{}):])
			pairs = append(pairs, pair{there: there[i], here: here[i], flags: f.F, print: print})
		}
	}
	if len(pairs) != n {
		return nil, errLine
	}
	return pairs, nil
}

// expand returns the UIDs of the ranges. It reports whether these are exactly n.
func expand(runs []run, n int) (uids []imap.UID, ok bool) {
	for _, r := range runs {
		if r[1] < r[0] || uint64(r[1]-r[0]) >= uint64(n-len(uids)) {
			return nil, false
		}
		for i := range r[1] - r[0] + 1 {
			uids = append(uids, r[0]+i)
		}
	}
	return uids, len(uids) == n
}
