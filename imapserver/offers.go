package imapserver

import (
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
)

var _ mailstore.BackendClient = (*conn)(nil)

// Offers implements mailstore.BackendClient.
func (c *conn) Offers(lacks mailstore.Ability, backend imap.CapSet) []imap.Cap {
	caps := appendRevisions(nil, lacks)
	caps = appendOffered(caps, lacks)
	caps = append(caps, passedCapabilities(backend, lacks)...)
	hidden := c.srv.policy.Load().hidden
	return slices.DeleteFunc(caps, func(name imap.Cap) bool { return hidden.Hides(string(name)) })
}

// appendRevisions appends the revisions of IMAP for an account that lacks some abilities.
func appendRevisions(caps []imap.Cap, lacks mailstore.Ability) []imap.Cap {
	caps = append(caps, imap.CapIMAP4rev1)
	if lacks&mailstore.Rev2 == 0 {
		caps = append(caps, imap.CapIMAP4rev2)
	}
	return caps
}

// appendOffered appends the rows of the table offered that such an account gets.
func appendOffered(caps []imap.Cap, lacks mailstore.Ability) []imap.Cap {
	for _, o := range offered {
		if lacks&o.needs == 0 {
			caps = append(caps, o.caps...)
		}
	}
	return caps
}
