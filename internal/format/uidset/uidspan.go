package uidset

// This file shortens the sets of UIDs in commands to a backend. An old mailbox has a gap after
// almost every message, and a list with each gap would need many commands.

import "github.com/emersion/go-imap/v2"

// Join returns uids with each gap closed that lies within one range of free. So each range of the
// result begins and ends with a member of uids. Both sets must be ascending, disjoint and without "*".
func Join(uids, free imap.UIDSet) (spans imap.UIDSet) {
	for _, r := range uids {
		if len(spans) == 0 {
			spans = append(spans, r)
			continue
		}
		last := &spans[len(spans)-1]
		for len(free) > 0 && free[0].Stop <= last.Stop {
			free = free[1:]
		}
		if len(free) > 0 && free[0].Start <= last.Stop+1 && free[0].Stop >= r.Start-1 {
			last.Stop = r.Stop
		} else {
			spans = append(spans, r)
		}
	}
	return spans
}

// Cover returns the range from the first to the last member of uids, which must be ascending and not
// empty.
func Cover(uids imap.UIDSet) imap.UIDSet {
	return imap.UIDSet{{Start: uids[0].Start, Stop: uids[len(uids)-1].Stop}}
}
