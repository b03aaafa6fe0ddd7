package search

import (
	"context"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/emersion/go-imap/v2"
	"pgregory.net/rapid"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/memory"
	"github.com/starling-mail/starling/mailbox"
)

// A testMailbox is one mailbox in a store in memory.
type testMailbox struct {
	testing.TB
	*memory.Store
	ctx     context.Context
	account mailbox.AccountID
	box     mailbox.ID
	events  []mailbox.Event
}

func newTestMailbox(t testing.TB) *testMailbox {
	p := &testMailbox{TB: t, ctx: context.Background()}
	var mu sync.Mutex
	p.Store = memory.New(memory.Options{}).Open(memory.Node{Publish: func(events []mailbox.Event) {
		mu.Lock()
		defer mu.Unlock()
		p.events = append(p.events, events...)
	}})
	u, err := p.AddUser(p.ctx, mailbox.User{Name: "ada"}, nil)
	p.must(err)
	p.account = u.Account
	info, err := p.Lookup(p.ctx, u.Account, mailbox.Inbox)
	p.must(err)
	p.box = info.ID
	return p
}

func (p *testMailbox) must(err error) {
	p.Helper()
	if err != nil {
		p.Fatal(err)
	}
}

func (p *testMailbox) add(mails ...string) {
	p.Helper()
	for _, m := range mails {
		d, err := p.Receive(p.ctx, strings.NewReader(m), 1<<30)
		p.must(err)
		_, err = p.Append(p.ctx, p.box, []mailstore.Incoming{{Draft: d}})
		p.must(err)
		d.Discard()
	}
}

func (p *testMailbox) expunge(uids ...imap.UID) {
	p.Helper()
	var set imap.UIDSet
	set.AddNum(uids...)
	_, err := p.UpdateFlags(p.ctx, p.box, set, mailstore.FlagUpdate{Op: imap.StoreFlagsAdd, Flags: mailbox.NewFlags(imap.FlagDeleted)})
	p.must(err)
	_, err = p.Expunge(p.ctx, p.box, set)
	p.must(err)
}

// live returns the UIDs of the messages that still exist.
func (p *testMailbox) live() imap.UIDSet {
	p.Helper()
	s, err := p.Snapshot(p.ctx, p.box)
	p.must(err)
	return s.UIDs
}

func (p *testMailbox) maintainer() *Maintainer {
	return NewMaintainer(Options{Store: p.Store}, func(int) {})
}

// verify checks the whole index, and returns the status of the index.
func (p *testMailbox) verify() Status {
	p.Helper()
	faults, err := p.maintainer().Verify(p.ctx, p.box)
	p.must(err)
	if len(faults) > 0 {
		p.Fatal(faults)
	}
	s, err := p.maintainer().Status(p.ctx, p.box)
	p.must(err)
	return s
}

// matches returns the messages that match a key, by reading all of them.
func (p *testMailbox) matches(key imapwire.SearchKey) (found imap.UIDSet) {
	p.Helper()
	var page mailstore.Page
	p.must(p.Page(p.ctx, p.box, allUIDs, mailstore.FieldStructure, 1<<20, &page))
	for _, row := range page.Rows {
		m, err := message.Decode(row.Structure)
		p.must(err)
		body, err := p.Body(p.ctx, p.box, row.UID)
		p.must(err)
		if p.match(key, m, body) {
			uidset.Add(&found, row.UID)
		}
	}
	return found
}

func (p *testMailbox) match(key imapwire.SearchKey, m *message.Message, body mailstore.Body) bool {
	p.Helper()
	switch k := key.(type) {
	case imapwire.SearchAnd:
		return !slices.ContainsFunc(k, func(k imapwire.SearchKey) bool { return !p.match(k, m, body) })
	case imapwire.SearchOr:
		return slices.ContainsFunc(k, func(k imapwire.SearchKey) bool { return p.match(k, m, body) })
	case imapwire.SearchNot:
		return !p.match(k.Key, m, body)
	case imapwire.SearchText:
		x := message.NewMatcher(k.Text)
		switch {
		case k.Envelope:
			return x.Envelope(m, k.Field)
		case k.In == imapwire.InHeader:
			header := make([]byte, m.Root.Header().Len())
			_, err := body.ReadAt(header, 0)
			if err != io.EOF {
				p.must(err)
			}
			return x.Header(header, k.Field)
		}
		found, err := x.Text(m, body, k.In == imapwire.InText)
		p.must(err)
		return found
	}
	p.Fatalf("key %T", key)
	return false
}

// keys draws search keys for parts of the mails' text.
func keys(mails []string) *rapid.Generator[imapwire.SearchKey] {
	var key func(depth int) *rapid.Generator[imapwire.SearchKey]
	key = func(depth int) *rapid.Generator[imapwire.SearchKey] {
		return rapid.Custom(func(t *rapid.T) imapwire.SearchKey {
			if depth < 2 {
				switch rapid.IntRange(0, 9).Draw(t, "kind") {
				case 0:
					return imapwire.SearchAnd(rapid.SliceOfN(key(depth+1), 0, 3).Draw(t, "and"))
				case 1:
					return imapwire.SearchOr(rapid.SliceOfN(key(depth+1), 1, 3).Draw(t, "or"))
				case 2:
					return imapwire.SearchNot{Key: key(depth+1).Draw(t, "not")}
				}
			}
			mail := rapid.SampledFrom(mails).Draw(t, "mail")
			at := rapid.IntRange(0, len(mail)).Draw(t, "at")
			text := strings.ToValidUTF8(mail[at:min(len(mail), at+rapid.IntRange(0, 12).Draw(t, "length"))], "")
			if rapid.Bool().Draw(t, "upper") {
				text = strings.ToUpper(text)
			}
			return rapid.SampledFrom([]imapwire.SearchText{
				{In: imapwire.InText, Text: text}, {In: imapwire.InBody, Text: text}, {In: imapwire.InHeader, Field: "Subject", Text: text},
				{In: imapwire.InHeader, Field: "Received", Text: text}, {In: imapwire.InHeader, Field: "x-missing"}, {In: imapwire.InHeader, Field: "List-Id"},
				{In: imapwire.InHeader, Envelope: true, Field: "FROM", Text: text}, {In: imapwire.InHeader, Envelope: true, Field: "SUBJECT", Text: text},
			}).Draw(t, "key")
		})
	}
	return key(0)
}
