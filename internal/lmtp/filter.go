package lmtp

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/filters"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/sharing"
	"github.com/starling-mail/starling/internal/sieve"
	"github.com/starling-mail/starling/mailbox"
)

// maxFilteredHeader is the part of a header that scripts see.
const maxFilteredHeader = 128 << 10

var keepOnly = []sieve.Copy{{}}

type scriptHost struct {
	ctx     context.Context
	srv     *Server
	account mailbox.AccountID
	scripts map[string]string
}

func (h scriptHost) MailboxExists(name string) (bool, error) {
	if name = mailbox.CanonicalName(name); mailbox.CheckName(name) != nil {
		return false, nil
	}
	_, err := h.srv.o.Store.Lookup(h.ctx, h.account, name)
	if mailbox.KindOf(err) == mailbox.NonExistent {
		return false, nil
	}
	return err == nil, err
}

func (h scriptHost) Seen(key string) (bool, error) {
	return filters.Seen(h.ctx, h.srv.o.Filters, h.account, key)
}

func (h scriptHost) Script(name string, global bool) (*sieve.Script, error) {
	if text, ok := h.scripts[name]; ok && !global {
		return sieve.Compile(text)
	}
	return nil, nil
}

// Sieve has the options for filters.
type Sieve struct {
	SMTP       string // the MTA for redirects and replies; empty: none
	Before     string // the file with the site's rules; empty: none
	Separators string
	// Shared returns a mailbox of another owner, and the user's rights there. It may be nil.
	Shared func(ctx context.Context, user, name string) (mailstore.Info, mailbox.Rights, error)
}

// head returns the header as scripts see it.
func (m *mail) head() []byte {
	header := m.spool.Head()
	if end := bytes.Index(header, []byte("\r\n\r\n")); end >= 0 {
		header = header[:end+2]
	}
	return header[:min(len(header), maxFilteredHeader)]
}

// filter returns the actions of the site's rules and of the recipient's script. A faulty script keeps the mail.
func (s *Server) filter(ctx context.Context, m *mail, to recipient, ownHeader string) (sieve.Result, error) {
	if s.o.Filters == nil {
		return sieve.Result{Copies: keepOnly}, nil
	}
	site, err := filters.Site(s.o.Sieve.Before)
	if err != nil {
		return sieve.Result{}, err
	}
	set, err := filters.Load(ctx, s.o.Filters, to.User.Account)
	if err != nil {
		return sieve.Result{}, err
	}
	failed := func(err error) {
		s.o.Log.Info().Err(err).Str("id", m.trace.id).Str("user", to.User.Name).Msg("filter failed")
	}
	return set.Run(site, failed, sieve.Mail{
		Header: append([]byte(ownHeader), m.head()...),
		Text:   io.NewSectionReader(m.spool, 0, m.spool.Size()), Size: m.spool.Size(),
		From: m.trace.from, To: to.address, User: to.User.Name, Now: time.Now(), Delimiter: s.o.Sieve.Separators,
		Host: scriptHost{ctx, s, to.User.Account, set.Scripts},
	})
}

// A filing is a mailbox that gets a copy.
type filing struct {
	box    mailstore.Info
	flags  mailbox.Flags
	shared bool
}

// filings finds the mailboxes of copies. Each mailbox gets one, and that of keep stands in for missing ones.
// The user's own mailboxes come first, because only the first copy decides the answer.
func (s *Server) filings(ctx context.Context, to recipient, copies []sieve.Copy) (list []filing, err error) {
	var others []filing
	for _, c := range copies {
		box, rights, err := s.mailboxOf(ctx, to, c)
		shared := err == nil && isShared(c.Mailbox)
		if mailbox.KindOf(err) == mailbox.NonExistent {
			s.o.Log.Info().Str("user", to.User.Name).Str("mailbox", c.Mailbox).Msg("a filter names an unusable mailbox")
			box, err = s.target(ctx, to)
			rights = mailbox.AllRights
		}
		if err != nil {
			return nil, err
		}
		var flags []imap.Flag
		for _, f := range c.Flags {
			need := map[string]mailbox.Rights{`\seen`: mailbox.RightSeen, `\deleted`: mailbox.RightDelete}[strings.ToLower(f)]
			if rights&cmp.Or(need, mailbox.RightWrite) != 0 {
				flags = append(flags, imap.Flag(f))
			}
		}
		in := &list
		if shared {
			in = &others
		}
		*in = slices.DeleteFunc(*in, func(f filing) bool { return f.box.ID == box.ID })
		*in = append(*in, filing{box, mailbox.NewFlags(flags...), shared})
	}
	return append(list, others...), nil
}

func isShared(name string) bool {
	return strings.HasPrefix(name+"/", sharing.Shared) || strings.HasPrefix(name+"/", sharing.Others)
}

var errNoMailbox = &mailbox.Error{Kind: mailbox.NonExistent, Op: "filter"}

func (s *Server) mailboxOf(ctx context.Context, to recipient, c sieve.Copy) (box mailstore.Info, rights mailbox.Rights, err error) {
	name := mailbox.CanonicalName(c.Mailbox)
	if c.Use != "" {
		all, err := s.o.Store.List(ctx, to.User.Account)
		if err != nil {
			return box, 0, err
		}
		for _, b := range all {
			if slices.ContainsFunc(b.SpecialUse, func(use imap.MailboxAttr) bool { return strings.EqualFold(string(use), c.Use) }) {
				return b, mailbox.AllRights, nil
			}
		}
	}
	switch {
	case c.Mailbox == "":
		box, err = s.target(ctx, to)
	case name == mailbox.Inbox:
		box, err = s.inbox(ctx, to)
	case mailbox.CheckName(name) != nil:
		err = errNoMailbox
	case isShared(name):
		// A variable may have a sender's text, which must not lead to the user's rights elsewhere.
		if s.o.Sieve.Shared == nil || !isShared(c.Written) {
			return box, 0, errNoMailbox
		}
		box, rights, err = s.o.Sieve.Shared(ctx, to.User.Name, name)
		if err == nil && rights&(mailbox.RightInsert|mailbox.RightPost) == 0 {
			err = errNoMailbox
		}
		return box, rights, err
	default:
		box, err = s.o.Store.Lookup(ctx, to.User.Account, name)
		if mailbox.KindOf(err) == mailbox.NonExistent && c.Create {
			_, _ = s.o.Filters.Create(ctx, to.User.Account, name, nil) // another delivery may be faster
			_ = s.o.Filters.Subscribe(ctx, to.User.Account, name, true)
			box, err = s.o.Store.Lookup(ctx, to.User.Account, name)
		}
	}
	return box, mailbox.AllRights, err
}

// A FilterStore has what filters need.
type FilterStore interface {
	filters.Reader
	mailstore.Entries
	Create(ctx context.Context, account mailbox.AccountID, name string, use []imap.MailboxAttr) (mailstore.Info, error)
	Subscribe(ctx context.Context, account mailbox.AccountID, name string, on bool) error
}
