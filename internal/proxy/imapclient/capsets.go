package imapclient

import (
	"bytes"
	"strings"
	"sync"

	"github.com/emersion/go-imap/v2"
)

// A capSets has the latest sets of capabilities of a server, so that its connections can share them.
// Dovecot's set takes more memory than the rest of an idle Conn.
type capSets struct {
	mu     sync.Mutex
	recent [4]parsedCaps // a server has different ones before TLS, before login and after it
	oldest int
}

// A parsedCaps is a list of capabilities and its set, which nobody may change.
type parsedCaps struct {
	asSent string
	set    imap.CapSet
}

// parse returns the capabilities in a result of reader.capabilities.
func (s *capSets) parse(list []byte) parsedCaps {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, known := range s.recent {
		if known.set != nil && known.asSent == string(list) {
			return known
		}
	}
	parsed := parsedCaps{asSent: string(list), set: capSetOf(list)}
	s.recent[s.oldest] = parsed
	s.oldest = (s.oldest + 1) % len(s.recent)
	return parsed
}

func capSetOf(list []byte) imap.CapSet {
	upper := bytes.Clone(list)
	upperCase(upper)
	set := imap.CapSet{}
	for name := range strings.FieldsFuncSeq(string(upper), func(c rune) bool { return c == ' ' }) {
		if rest, ok := strings.CutPrefix(name, "IMAP4REV"); ok {
			name = "IMAP4rev" + rest // as imap.Cap spells it
		}
		set[imap.Cap(name)] = struct{}{}
	}
	if claimsRev2(set) {
		delete(set, imap.CapIMAP4rev2)
	}
	return set
}
