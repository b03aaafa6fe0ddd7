package migration

import (
	"context"
	"errors"
	"iter"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/transfer"
	"github.com/starling-mail/starling/internal/transfer/imapimport"
	"github.com/starling-mail/starling/mailbox"
)

// A fakeStore has one mailbox with one message. It only records changes and reads of messages.
type fakeStore struct {
	imapimport.Store
	info  mailstore.Info
	calls []string
}

func newFakeStore(name string) *fakeStore {
	counts := mailbox.Counts{Messages: 1, UIDNext: 2}
	return &fakeStore{info: mailstore.Info{ID: mailbox.ID{1}, Name: name, UIDValidity: 7, ModSeq: 5, Counts: counts}}
}

func (s *fakeStore) record(call string) error {
	s.calls = append(s.calls, call)
	return nil
}

func (s *fakeStore) Delete(context.Context, string) error      { return s.record("delete") }
func (s *fakeStore) Subscribe(context.Context, string) error   { return s.record("subscribe") }
func (s *fakeStore) Unsubscribe(context.Context, string) error { return s.record("unsubscribe") }

func (s *fakeStore) List(context.Context) ([]mailstore.Info, error) {
	return []mailstore.Info{s.info}, nil
}

func (s *fakeStore) Remove(_ context.Context, _ mailbox.ID, uids imap.UIDSet) error {
	return s.record("remove " + uids.String())
}

func (s *fakeStore) Rows(context.Context, mailbox.ID, imap.UID) iter.Seq2[transfer.Row, error] {
	return func(yield func(transfer.Row, error) bool) { yield(transfer.Row{UID: 1}, s.record("read")) }
}

// A trimScene has a mailbox in the built-in store, its original, and its copy in the last inventory.
type trimScene struct {
	info           *mailstore.Info
	source, target []imapimport.Mailbox
}

func TestTrim(t *testing.T) {
	for name, c := range map[string]struct {
		mailbox string
		change  func(s *trimScene)
		want    string
		wantErr error
	}{
		"a copy":                {"A", func(*trimScene) {}, "", nil},
		"an expunged message":   {"A", func(s *trimScene) { s.source[0].Messages = nil }, "remove 1", nil},
		"a deleted mailbox":     {"A", func(s *trimScene) { s.source = nil }, "delete", nil},
		"a replaced mailbox":    {"A", func(s *trimScene) { s.source[0].UIDValidity++ }, "delete", nil},
		"a new mailbox":         {"A", func(s *trimScene) { s.target = nil }, "", errTargetChanged},
		"a replaced copy":       {"A", func(s *trimScene) { s.info.UIDValidity++ }, "", errTargetChanged},
		"new mail in a copy":    {"A", func(s *trimScene) { s.info.Counts.UIDNext++ }, "", errTargetChanged},
		"a new subscription":    {"A", func(s *trimScene) { s.source[0].Subscribed = true }, "subscribe", nil},
		"an ended subscription": {"A", func(s *trimScene) { s.info.Subscribed = true }, "unsubscribe", nil},
		"a copied subscription": {"A", func(s *trimScene) {
			s.source[0].Subscribed = true
			s.info.Subscribed = true
		}, "", nil},
		"only a subscription": {"A", func(s *trimScene) {
			*s.info = mailstore.Info{Name: "A", Subscribed: true}
			s.source = nil
		}, "unsubscribe", nil},
		"a copy of INBOX": {mailbox.Inbox, func(*trimScene) {}, "", nil},
		"a used INBOX":    {mailbox.Inbox, func(s *trimScene) { s.source[0].UIDValidity++ }, "", errUsedInbox},
		"an unused INBOX": {mailbox.Inbox, func(s *trimScene) {
			s.source = nil
			s.info.Counts.UIDNext = 1
			s.target[0].UIDNext = 1
		}, "", nil},
	} {
		store := newFakeStore(c.mailbox)
		read := func() []imapimport.Mailbox {
			boxes, err := readStore(t.Context(), store, nil)
			must(t, err)
			return boxes
		}
		s := trimScene{info: &store.info, source: read(), target: read()}
		c.change(&s)
		store.calls = nil
		err := trim(t.Context(), store, s.source, s.target)
		if got := strings.Join(store.calls, ", "); got != c.want || !errors.Is(err, c.wantErr) {
			t.Errorf("%s: got %q and %v, want %q and %v", name, got, err, c.want, c.wantErr)
		}
	}
}

func TestReadStoreReadsOnlyChangedMailboxes(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*mailstore.Info)
		reads  int
	}{
		"nothing":             {func(*mailstore.Info) {}, 0},
		"UIDVALIDITY":         {func(info *mailstore.Info) { info.UIDValidity++ }, 1},
		"the mod-sequence":    {func(info *mailstore.Info) { info.ModSeq++ }, 1},
		"the count":           {func(info *mailstore.Info) { info.Counts.Messages++ }, 1},
		"only a subscription": {func(info *mailstore.Info) { *info = mailstore.Info{Name: "A"} }, 0},
	} {
		store := newFakeStore("A")
		earlier, err := readStore(t.Context(), store, nil)
		must(t, err)
		c.change(&store.info)
		store.calls = nil
		later, err := readStore(t.Context(), store, earlier)
		if len(refsOf(later...)) != len(later) {
			t.Errorf("%s: got %+v, want one message in each mailbox", name, later)
		}
		if err != nil || len(store.calls) != c.reads {
			t.Errorf("%s: got %q and %v, want %d reads", name, store.calls, err, c.reads)
		}
	}
}

func TestKeepsInboxPrefix(t *testing.T) {
	for _, c := range []struct {
		localName, path, copy string
		uidValidity           uint32
		want                  bool
	}{
		{"INBOX/Lists", "Lists", "INBOX/Lists", 7, true},
		{"INBOX/Lists", "Lists", "Lists", 7, false},
		{"INBOX/Lists", "Lists", "INBOX/Lists", 8, false},
		{"INBOX/Lists", "INBOX/Lists", "INBOX/Lists", 7, false},
		{"Mail/Lists", "Lists", "Mail/Lists", 7, false},
	} {
		source := inventory{boxes: []imapimport.Mailbox{{LocalName: c.localName, Path: c.path, UIDValidity: 7}}}
		store := inventory{boxes: []imapimport.Mailbox{{Name: c.copy, UIDValidity: c.uidValidity}}}
		if got := keepsInboxPrefix(source, store); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}
