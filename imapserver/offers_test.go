package imapserver

import (
	"slices"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
)

func TestOffers(t *testing.T) {
	srv := new(Server)
	srv.SetPolicy(Policy{HideCapabilities: []string{"PREVIEW", "XHIDDEN"}})
	c := &conn{srv: srv}
	backend := imap.CapSet{"XLIST": {}, "XHIDDEN": {}, "APPENDLIMIT=100": {}, "SNIPPET=FUZZY": {}}
	offers := c.Offers(mailstore.Replacing, backend)
	for name, want := range map[imap.Cap]bool{
		"MULTIAPPEND":     true,
		"IMAP4rev2":       true,
		"XLIST":           true,
		"REPLACE":         false,
		"PREVIEW":         false,
		"XHIDDEN":         false,
		"APPENDLIMIT=100": false,
		"SNIPPET=FUZZY":   false,
	} {
		if slices.Contains(offers, name) != want {
			t.Errorf("%s is offered: %t, want %t", name, !want, want)
		}
	}
}
