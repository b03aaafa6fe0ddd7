package imapserver

import (
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/contract"
)

var _ contract.Client = (*conn)(nil)

// Offers implements contract.Client. It is the part of appendCapabilities that depends on a backend.
func (c *conn) Offers(lacks mailstore.Ability, backend imap.CapSet) []imap.Cap {
	var caps []imap.Cap
	if lacks&mailstore.Rev2 == 0 {
		caps = append(caps, imap.CapIMAP4rev2)
	}
	for _, o := range offered {
		if lacks&o.needs == 0 {
			caps = append(caps, o.caps...)
		}
	}
	for name := range backend {
		if !isOwn(name) {
			caps = append(caps, name)
		}
	}
	hidden := c.srv.policy.Load().hidden
	return slices.DeleteFunc(caps, func(name imap.Cap) bool { return hidden.Hides(string(name)) })
}
