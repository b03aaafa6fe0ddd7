package upstreamcheck

import "testing"

func TestVerdict(t *testing.T) {
	for want, k := range map[string]*check{
		"imap: all is well":                      {},
		"imap: works, but see the advice above":  {advised: true},
		"imap: works, but see the warning above": {warned: true, advised: true},
		"pop3 does not work":                     {faults: []string{"pop3 does not work"}},
	} {
		k.working = []string{"imap"}
		if got := k.verdict(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
