package proxy

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/proxy/placement"
	"github.com/starling-mail/starling/mailbox"
)

// An address has several forms: with and without its detail and its domain. A delivery tries them in
// turn. That is a guess, which must end once a record or proxy.local says where the address belongs.

// NarrowRecipients returns the forms of an address up to the first one that has the record of a migration. It
// returns all of them if none leads to a backend.
func (p *Proxy) NarrowRecipients(candidates []auth.Recipient) []auth.Recipient {
	i := slices.IndexFunc(candidates, func(c auth.Recipient) bool { return p.HasRecord(c.Name) })
	if i < 0 || !p.MayReachBackend(candidates) { // then the store decides whether the search goes on
		return candidates
	}
	return candidates[:i+1]
}

// MayReachBackend reports whether a record or the configuration names a backend for a form of an address.
func (p *Proxy) MayReachBackend(candidates []auth.Recipient) bool {
	return slices.ContainsFunc(candidates, func(c auth.Recipient) bool {
		return p.placementOf(c.Name).Place.Upstream() != "" || p.Serves(c.Name) || p.o.Config().Upstream(c.Name) >= 0
	})
}

// RecordOf returns the record of the migrated user with a normalised name. It is zero if there is none.
func (p *Proxy) RecordOf(name string) placement.Record { return p.placementOf(name) }

// HasRecord reports whether a migration says where the mail for a normalised name belongs.
func (p *Proxy) HasRecord(name string) bool { return p.placementOf(name).Place != "" }

// IsListedAsLocal reports whether a normalised name matches a pattern of proxy.local.
func (p *Proxy) IsListedAsLocal(name string) bool {
	return matchingPattern(p.o.Config().Proxy.Local, name) != ""
}

// CheckFallback returns an error of kind Unavailable if proxy.local has a form of an address that the
// store lacks, and a later form has led to another account. A pattern with "*" names only the place, so
// it allows other accounts in the store. So does an address that proxy.local also has without its domain.
func (p *Proxy) CheckFallback(candidates []auth.Recipient, found string, onBackend bool) error {
	patterns := p.o.Config().Proxy.Local
	i := slices.IndexFunc(candidates, func(c auth.Recipient) bool { return c.Name == found })
	if i < 0 || len(patterns) == 0 { // found may be a catch-all alias
		return nil
	}
	for _, missed := range slices.Backward(candidates[:i]) {
		if !p.IsListedAsLocal(missed.Name) {
			continue
		}
		isShortForm := missed.Name == found+"@"+domainOf(missed.Name)
		if isShortForm && !onBackend && p.IsListedAsLocal(found) && !p.HasRecord(missed.Name) {
			continue
		}
		isListed := slices.ContainsFunc(patterns, func(pattern string) bool { return strings.EqualFold(pattern, missed.Name) })
		losesDomain := domainOf(missed.Name) != "" && domainOf(found) == ""
		if isListed || losesDomain && onBackend {
			text := fmt.Sprintf("proxy.local has %s, but the built-in store does not: "+
				"restore the user, add the address as an alias, or change proxy.local", missed.Name)
			return &mailbox.Error{Kind: mailbox.Unavailable, Op: "recipient", Text: text}
		}
	}
	return nil
}

// deferUnknown makes it a temporary error if a lookup lacks a migrated user for whom mail has come.
func deferUnknown(err error, l Login, user string) error {
	if l.Protocol != protocolLMTP || !errors.Is(err, auth.ErrCredentials) {
		return err
	}
	return unavailable(fmt.Errorf("%s has the record of a migration, but the lookup lacks the user: "+
		`add the entry, or drop the record with "imapd upstream move %[1]s --back --yes"`, user))
}
