package imaptest

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/emersion/go-imap/v2"
)

// A Picture is the mailbox as a client knows it from responses alone. It complains about responses
// that break the protocol (RFC 9051 §7.5.1, RFC 7162 §3.2).
type Picture struct {
	QResync bool // the client has enabled QRESYNC, so it gets VANISHED instead of EXPUNGE
	// Complain is called if line, the latest response, breaks the protocol.
	Complain func(line, why string)

	UIDs  []imap.UID          // indexed by number-1; 0: the client counts the message but does not know its UID
	Flags map[imap.UID]string // as received, without \Recent
	// ModSeq is the mod-sequence with which the client would resynchronise after a disconnect (RFC
	// 7162 §6).
	ModSeq uint64

	// Removing permits EXPUNGE and VANISHED: set it during IDLE and during commands without
	// sequence numbers.
	Removing bool
	// Selecting is set while a SELECT is in progress. It permits VANISHED (EARLIER).
	Selecting bool

	// Gone, if set, is called for each expunged message, with UID 0 if the client does not know its
	// UID. Fetched, if set, is called for each FETCH of a message with a known UID; flags is nil
	// and modseq is 0 if the FETCH lacks them.
	Gone    func(line string, uid imap.UID)
	Fetched func(line string, uid imap.UID, flags *string, modseq uint64)

	highestModSeq  uint64     // value of the latest HIGHESTMODSEQ in this command, or 0
	highestFetched uint64     // highest MODSEQ of the FETCH responses in this command
	knownBefore    []imap.UID // UIDs known when Select was called, sorted
}

// Select begins a session. The client counts no messages yet, but keeps the flags that it knows.
func (p *Picture) Select() {
	p.UIDs, p.Selecting = nil, true
	if p.Flags == nil {
		p.Flags = make(map[imap.UID]string)
	}
	p.knownBefore = slices.Sorted(maps.Keys(p.Flags))
}

// Forget clears the mailbox's messages, their flags and the ModSeq.
func (p *Picture) Forget() { p.UIDs, p.Flags, p.ModSeq = nil, make(map[imap.UID]string), 0 }

// Hear handles one untagged response.
func (p *Picture) Hear(line string) {
	p.code(line)
	rest, ok := strings.CutPrefix(line, "* ")
	if !ok {
		return
	}
	if set, ok := strings.CutPrefix(rest, "VANISHED "); ok {
		set, earlier := strings.CutPrefix(set, "(EARLIER) ")
		p.vanished(line, set, earlier)
		return
	}
	number, what, _ := strings.Cut(rest, " ")
	n, err := strconv.Atoi(number)
	if err != nil {
		return
	}
	known := n >= 1 && n <= len(p.UIDs)
	switch {
	case what == "EXISTS" && n < len(p.UIDs):
		p.Complain(line, "fewer messages than the client counts")
	case what == "EXISTS":
		p.UIDs = append(p.UIDs, make([]imap.UID, n-len(p.UIDs))...)
	case what == "EXPUNGE" && (!p.Removing || p.QResync):
		p.Complain(line, "not permitted now")
	case what == "EXPUNGE" && !known:
		p.Complain(line, "no such message")
	case what == "EXPUNGE":
		p.remove(line, n-1)
	case strings.HasPrefix(what, "FETCH ") && !known:
		p.Complain(line, "no such message")
	case strings.HasPrefix(what, "FETCH "):
		p.fetched(n-1, line)
	}
}

// Answered handles the tagged response that ends a command.
func (p *Picture) Answered(line string) {
	p.code(line)
	if p.highestModSeq > 0 {
		p.ModSeq = p.highestModSeq
	} else {
		p.ModSeq = max(p.ModSeq, p.highestFetched)
	}
	p.highestModSeq, p.highestFetched = 0, 0
	p.Removing, p.Selecting = false, false
}

// code handles the response code HIGHESTMODSEQ.
func (p *Picture) code(line string) {
	if _, after, ok := strings.Cut(line, "[HIGHESTMODSEQ "); ok {
		p.highestModSeq = number(after)
	}
}

// number returns the number at the start of s.
func number(s string) (n uint64) {
	for i := 0; i < len(s) && s[i] >= '0' && s[i] <= '9'; i++ {
		n = 10*n + uint64(s[i]-'0')
	}
	return n
}

func (p *Picture) remove(line string, i int) {
	uid := p.UIDs[i]
	p.UIDs = slices.Delete(p.UIDs, i, i+1)
	delete(p.Flags, uid)
	if p.Gone != nil {
		p.Gone(line, uid)
	}
}

func (p *Picture) fetched(i int, line string) {
	if _, after, ok := strings.Cut(line, "UID "); ok {
		uid := imap.UID(number(after))
		if old := p.UIDs[i]; old != 0 && old != uid {
			p.Complain(line, "another UID than before")
		}
		p.UIDs[i] = uid
		if !p.between(i) {
			p.Complain(line, "UIDs are not ascending")
		}
	}
	uid := p.UIDs[i]
	if uid == 0 {
		return
	}
	var flags *string
	if _, after, ok := strings.Cut(line, "FLAGS ("); ok {
		list, _, _ := strings.Cut(after, ")")
		list = strings.TrimSpace(strings.Replace(list, `\Recent`, "", 1))
		flags = &list
		p.Flags[uid] = list
	}
	var modseq uint64
	if _, after, ok := strings.Cut(line, "MODSEQ ("); ok {
		modseq = number(after)
		p.highestFetched = max(p.highestFetched, modseq)
	}
	if p.Fetched != nil {
		p.Fetched(line, uid, flags, modseq)
	}
}

// between reports whether the UID at index i is between the nearest known UIDs before and after it.
func (p *Picture) between(i int) bool {
	for j := i - 1; j >= 0; j-- {
		if u := p.UIDs[j]; u != 0 {
			if u >= p.UIDs[i] {
				return false
			}
			break
		}
	}
	for _, u := range p.UIDs[i+1:] {
		if u != 0 {
			return u > p.UIDs[i]
		}
	}
	return true
}

// vanished handles a VANISHED response: it removes the UIDs in set. Without EARLIER, a UID that the
// client does not count is an error of the server.
func (p *Picture) vanished(line, set string, earlier bool) {
	if !p.QResync || earlier && !p.Selecting || !earlier && !p.Removing {
		p.Complain(line, "not permitted now")
		return
	}
	for uid := range UIDs(set) {
		if earlier {
			delete(p.Flags, uid)
			continue
		}
		i := p.indexOf(uid)
		if i < 0 {
			p.Complain(line, "a UID that the client does not count")
			return
		}
		p.UIDs[i] = uid
		p.remove(line, i)
	}
}

// UIDs yields the UIDs in set, which must not contain "*".
func UIDs(set string) func(yield func(imap.UID) bool) {
	return func(yield func(imap.UID) bool) {
		for r := range strings.SplitSeq(set, ",") {
			from, to, isRange := strings.Cut(r, ":")
			first := number(from)
			last := first
			if isRange {
				last = number(to)
			}
			for u := first; u <= last; u++ {
				if !yield(imap.UID(u)) {
					return
				}
			}
		}
	}
}

// indexOf returns the index of uid. If the client does not know this UID, indexOf returns the index
// of a message with an unknown UID at the position where uid belongs, or -1 if there is none.
func (p *Picture) indexOf(uid imap.UID) int {
	for i, u := range p.UIDs {
		if u == uid {
			return i
		}
		if u > uid {
			if i > 0 && p.UIDs[i-1] == 0 {
				return i - 1
			}
			return -1
		}
	}
	if n := len(p.UIDs); n > 0 && p.UIDs[n-1] == 0 {
		return n - 1
	}
	return -1
}

// Resynced ends a SELECT with QRESYNC. The messages that the client knew before, without those that
// vanished, are the first ones in the mailbox, in the same order (RFC 7162 §3.2.5).
func (p *Picture) Resynced() {
	left := slices.DeleteFunc(p.knownBefore, func(uid imap.UID) bool {
		_, there := p.Flags[uid]
		return !there
	})
	if len(left) > len(p.UIDs) {
		p.Complain("QRESYNC", "the client still has more messages than there are")
		return
	}
	for i, uid := range left {
		if p.UIDs[i] != 0 && p.UIDs[i] != uid {
			p.Complain("QRESYNC", "message "+strconv.Itoa(i+1)+" should have UID "+strconv.Itoa(int(uid)))
		}
		p.UIDs[i] = uid
	}
}
