package lmtp

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/frontend/gate"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A recipient is a user who can receive mail.
type recipient struct {
	client   *conn     // that has named the recipient; nil for Deliver
	isRemote bool      // the mail comes from an MTA, or is simulated so
	address  string    // as the sender wrote it
	original arguments // of RCPT
	mailstore.Recipient
	name   string // the form of the address that has led to the user
	detail string
	route  *Route // if another server keeps the mail; User then has only a name
	// operation keeps a migration from switching the user until the transaction has ended.
	operation *gate.Operation
}

// resolve finds the user with an address. The error is of kind NonExistent if there is no such
// user, of kind NoPerm if the user is disabled, and of kind Cannot if no user can have such an
// address. The caller must release the recipient's route, or pass it to hops.add.
func (s *Server) resolve(ctx context.Context, address string) (recipient, error) {
	return s.resolveIn(ctx, trace{}, address)
}

// resolveIn is resolve within a transaction, whose envelope is for questions to other servers.
func (s *Server) resolveIn(ctx context.Context, envelope trace, address string) (recipient, error) {
	if hasControl(address) {
		return recipient{}, &mailbox.Error{Kind: mailbox.Cannot, Op: "recipient", Text: "address has a control character"}
	}
	candidates, err := s.o.Names.Recipients(address)
	if err != nil {
		return recipient{}, err
	}
	r, err := s.resolveAsWritten(ctx, envelope, address, candidates)
	if mailbox.KindOf(err) != mailbox.NonExistent {
		return r, err
	}
	for _, forms := range otherSpellings(candidates) {
		r, err := s.searchLocal(ctx, address, forms)
		if mailbox.KindOf(err) != mailbox.NonExistent {
			return r, err
		}
	}
	return recipient{}, err
}

var errNoUser = &mailbox.Error{Kind: mailbox.NonExistent, Op: "recipient", Text: "no such user"}

// resolveAsWritten is resolveIn for the sender's spelling of the domain.
func (s *Server) resolveAsWritten(ctx context.Context, envelope trace, address string, candidates []auth.Recipient) (recipient, error) {
	if err := gate.Enter(ctx, candidates[0].Name); err != nil { // waits until the records are known
		return recipient{}, err
	}
	candidates = s.o.Store.Narrow(candidates)
	r, err := s.search(ctx, address, candidates)
	if err != nil {
		return recipient{}, err
	}
	objection := s.o.Store.CheckFallback(candidates, r.name, r.route != nil)
	if objection == nil {
		return r, nil
	}
	return recipient{}, cmp.Or(s.askOnly(ctx, envelope, r), objection)
}

// askOnly returns the refusal of a recipient's server, or nil. It sends no mail there. So a
// mistyped address bounces, although mail is deferred if that server knows the address.
func (s *Server) askOnly(ctx context.Context, envelope trace, r recipient) error {
	if r.route == nil {
		return nil
	}
	h := hops{}
	defer h.close()
	return h.add(ctx, s, envelope, r)
}

// search tries the forms of an address in their order.
func (s *Server) search(ctx context.Context, address string, candidates []auth.Recipient) (recipient, error) {
	for _, c := range append(slices.Clip(candidates), catchAll(candidates)...) {
		if err := gate.Enter(ctx, c.Name); err != nil {
			return recipient{}, err
		}
		r, err := s.o.Find(ctx, c.Name)
		switch {
		case mailbox.KindOf(err) == mailbox.NonExistent:
			continue
		case errors.Is(err, ErrElsewhere) && s.o.Route != nil:
			return s.elsewhere(ctx, address, candidates, err)
		case err != nil:
			return recipient{}, err
		}
		return localRecipient(address, r, c)
	}
	if err := s.o.Store.DeferUnknown(ctx, address); err != nil {
		return recipient{}, err
	}
	return recipient{}, errNoUser
}

func localRecipient(address string, r mailstore.Recipient, form auth.Recipient) (recipient, error) {
	if r.User.Disabled {
		return recipient{}, &mailbox.Error{Kind: mailbox.NoPerm, Op: "recipient", Text: "user is disabled"}
	}
	return recipient{address: address, Recipient: r, name: form.Name, detail: form.Detail}, nil
}

// elsewhere finds the server of a recipient. It asks for the name without a detail, and first for
// the one with the domain, because most users log in with it. If there is no server, it returns err.
func (s *Server) elsewhere(ctx context.Context, address string, candidates []auth.Recipient, err error) (recipient, error) {
	bare, _, _ := strings.Cut(candidates[len(candidates)-1].Name, "@")
	for _, c := range candidates {
		if local, _, _ := strings.Cut(c.Name, "@"); local != bare {
			continue
		}
		if err := gate.Enter(ctx, c.Name); err != nil {
			return recipient{}, err
		}
		if c.Detail != "" { // a backend's pattern may match the address of a local user with a detail
			r, findErr := s.o.Find(ctx, c.Name)
			if findErr == nil {
				return localRecipient(address, r, c)
			}
			if mailbox.KindOf(findErr) == mailbox.Unavailable && !errors.Is(findErr, ErrElsewhere) {
				return recipient{}, findErr
			}
		}
		route, routeErr := s.o.Route(ctx, c.Name)
		if user := gate.InStore(routeErr); user != "" {
			r, findErr := s.o.Find(ctx, user)
			if findErr != nil {
				return recipient{}, routeErr
			}
			return localRecipient(address, r, c)
		}
		if route != nil {
			return recipient{
				address: address,
				User:    mailbox.User{Name: candidates[0].Name},
				name:    c.Name,
				detail:  c.Detail,
				route:   route,
			}, nil
		}
		err = cmp.Or(routeErr, err)
		if routeErr != nil && mailbox.KindOf(routeErr) != mailbox.NonExistent {
			break
		}
	}
	return recipient{}, err
}

// catchAll returns the alias for all unknown addresses of a domain, such as *@example.org.
func catchAll(candidates []auth.Recipient) []auth.Recipient {
	if _, domain, hasDomain := strings.CutLast(candidates[0].Name, "@"); hasDomain {
		return []auth.Recipient{{Name: "*@" + domain}}
	}
	return nil
}

// target returns the mailbox for the recipient's mail. If the address has a detail, as in
// user+detail@example.org, this is the mailbox with the name of the detail. If there is no such
// mailbox, it is INBOX. Mail systems may change the case of an address. So if no mailbox has
// exactly this name, target ignores the case, unless several mailboxes match. Options.MayPost can
// refuse the mailbox, and senders by LMTP reach none for the user's own mail.
func (s *Server) target(ctx context.Context, to recipient) (mailstore.Info, error) {
	box, err := s.detailed(ctx, to)
	if err == nil && to.isRemote && holdsOwnMail(box) {
		return s.inbox(ctx, to)
	}
	if err == nil && box.Name != mailbox.Inbox && s.o.MayPost != nil && !s.o.MayPost(to.User, box.ID) {
		return s.inbox(ctx, to)
	}
	return box, err
}

// holdsOwnMail reports whether mail in a mailbox would look like the user's own, or be deleted unseen.
// Clients go by the name if no mailbox has the special use.
func holdsOwnMail(box mailstore.Info) bool {
	for _, use := range []imap.MailboxAttr{imap.MailboxAttrSent, imap.MailboxAttrDrafts, imap.MailboxAttrTrash} {
		if slices.Contains(box.SpecialUse, use) || strings.EqualFold(`\`+box.Name, string(use)) {
			return true
		}
	}
	return false
}

// inbox returns the ID and the name of the recipient's INBOX.
func (s *Server) inbox(ctx context.Context, to recipient) (mailstore.Info, error) {
	if !to.Inbox.IsZero() {
		return mailstore.Info{ID: to.Inbox, Name: mailbox.Inbox}, nil
	}
	return s.o.Store.Lookup(ctx, to.User.Account, mailbox.Inbox)
}

// detailed returns the mailbox that the detail of the address names, or INBOX.
func (s *Server) detailed(ctx context.Context, to recipient) (mailstore.Info, error) {
	name := mailbox.CanonicalName(to.detail)
	if s.o.IgnoreDetail || mailbox.CheckName(name) != nil {
		return s.inbox(ctx, to)
	}
	box, err := s.o.Store.Lookup(ctx, to.User.Account, name)
	if mailbox.KindOf(err) != mailbox.NonExistent {
		return box, err
	}
	all, err := s.o.Store.List(ctx, to.User.Account)
	if err != nil {
		return mailstore.Info{}, err
	}
	found := slices.DeleteFunc(slices.Clone(all), func(b mailstore.Info) bool { return b.ID.IsZero() || !strings.EqualFold(b.Name, name) })
	if len(found) == 1 {
		return found[0], nil
	}
	return s.inbox(ctx, to)
}
