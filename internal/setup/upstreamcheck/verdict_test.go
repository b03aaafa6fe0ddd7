package upstreamcheck

import "testing"

func TestVerdict(t *testing.T) {
	const seeNote = "; before the first client connects, see the note on UTF8=ACCEPT"
	for want, k := range map[string]*check{
		"imap: all is well":                                {},
		"imap: works" + seeNote:                            {utf8Differs: true},
		"imap: works, but see the advice above":            {advised: true},
		"imap: works, but see the advice above" + seeNote:  {advised: true, utf8Differs: true},
		"imap: works, but see the warning above" + seeNote: {warned: true, advised: true, utf8Differs: true},
		"pop3 does not work":                               {faults: []string{"pop3 does not work"}, utf8Differs: true},
	} {
		k.working = []string{"imap"}
		if got := k.verdict(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
