package lmtp

import (
	"context"
	"errors"
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/net/idna"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/frontend/gate"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// An international domain has two spellings, such as bücher.example and xn--bcher-kva.example. An MTA
// passes on the sender's, while the store has the administrator's.

// otherSpellings returns the forms of an address, for each other spelling of its domain.
func otherSpellings(candidates []auth.Recipient) (lists [][]auth.Recipient) {
	_, domain, hasDomain := strings.CutLast(candidates[0].Name, "@")
	if !hasDomain {
		return nil
	}
	for _, spelling := range DomainSpellings(domain) {
		if spelling == domain {
			continue
		}
		var forms []auth.Recipient
		for _, c := range candidates {
			if local, hasDomain := strings.CutSuffix(c.Name, "@"+domain); hasDomain {
				forms = append(forms, auth.Recipient{Name: local + "@" + spelling, Detail: c.Detail})
			}
		}
		lists = append(lists, forms)
	}
	return lists
}

// DomainSpellings returns both spellings of a valid international domain, and otherwise nil.
func DomainSpellings(domain string) []string {
	ascii, err := idna.Lookup.ToASCII(domain)
	if err != nil {
		return nil
	}
	unicode, err := idna.Lookup.ToUnicode(ascii)
	if err != nil || unicode == ascii {
		return nil
	}
	return []string{ascii, unicode}
}

// searchLocal is search without routes to other servers, whose users count as unknown.
func (s *Server) searchLocal(ctx context.Context, address string, forms []auth.Recipient) (recipient, error) {
	forms = s.o.Store.Narrow(forms)
	for _, form := range slices.Concat(forms, catchAll(forms)) {
		if err := gate.Enter(ctx, form.Name); err != nil {
			return recipient{}, err
		}
		r, err := s.findDerived(ctx, form.Name)
		if err == nil {
			err = s.o.Store.CheckFallback(forms, form.Name, false)
		}
		switch {
		case mailbox.KindOf(err) == mailbox.NonExistent:
			continue
		case errors.Is(err, ErrElsewhere):
			return recipient{}, errNoUser
		case err != nil:
			return recipient{}, err
		}
		return localRecipient(address, r, form)
	}
	return recipient{}, errNoUser
}

// findDerived is Options.Find for a spelling that the sender has not written. A Unicode domain finds
// only names that the store has: a source may ignore accents, and return a user of another domain.
func (s *Server) findDerived(ctx context.Context, name string) (mailstore.Recipient, error) {
	domain := name[strings.LastIndexByte(name, '@')+1:]
	isUnicode := utf8.RuneCountInString(domain) < len(domain)
	if isUnicode {
		if err := s.o.Store.CheckStored(ctx, name); err != nil {
			return mailstore.Recipient{}, err
		}
	}
	return s.o.Find(ctx, name)
}
