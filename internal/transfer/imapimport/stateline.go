package imapimport

import (
	"errors"

	"github.com/emersion/go-imap/v2"
)

// lineOf describes messages by a short line. It uses ranges, because consecutive messages usually
// have consecutive UIDs and the same flags.
func lineOf(pairs []pair) (l stateLine) {
	for _, p := range pairs {
		l.RemoteUIDs = extend(l.RemoteUIDs, p.there)
		l.LocalUIDs = extend(l.LocalUIDs, p.here)
		if n := len(l.Flags); n > 0 && l.Flags[n-1].Flags == p.flags {
			l.Flags[n-1].Count++
		} else {
			l.Flags = append(l.Flags, flagRun{1, p.flags})
		}
		l.Fingerprints = append(l.Fingerprints, p.print[:]...)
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
	n := len(l.Fingerprints) / len(fingerprint{})
	there, okThere := expand(l.RemoteUIDs, n)
	here, okHere := expand(l.LocalUIDs, n)
	if len(l.Fingerprints)%len(fingerprint{}) != 0 || !okThere || !okHere {
		return nil, errLine
	}
	pairs := make([]pair, 0, n)
	for _, f := range l.Flags {
		if f.Count < 0 || f.Count > n-len(pairs) {
			return nil, errLine
		}
		for range f.Count {
			i := len(pairs)
			print := fingerprint(l.Fingerprints[i*len(fingerprint{}):])
			pairs = append(pairs, pair{there: there[i], here: here[i], flags: f.Flags, print: print})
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
