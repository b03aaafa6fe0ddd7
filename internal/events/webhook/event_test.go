package webhook

import (
	"cmp"
	"context"
	"encoding/json"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

var (
	ada   = mailbox.AccountID{0xad}
	bob   = mailbox.AccountID{0xb0}
	inbox = mailbox.ID{1}
	happy = time.Date(2026, 12, 24, 18, 0, 0, 5000, time.FixedZone("", 3600))
)

// A fakeStore has users and mailboxes only, and counts the requests for them.
type fakeStore struct {
	mailstore.Store
	users         []mailbox.User
	boxes         []mailstore.Info
	lists, users2 int
	err           error
	during        func() // called within List
}

func (s *fakeStore) UserByAccount(_ context.Context, account mailbox.AccountID) (mailbox.User, error) {
	s.users2++
	for _, u := range s.users {
		if u.Account == account {
			return u, s.err
		}
	}
	return mailbox.User{}, cmp.Or(s.err, error(&mailbox.Error{Kind: mailbox.NonExistent, Op: "test"}))
}

func (s *fakeStore) List(_ context.Context, account mailbox.AccountID) (list []mailstore.Info, err error) {
	s.lists++
	for _, b := range s.boxes {
		if b.Account == account {
			list = append(list, b)
		}
	}
	if s.during != nil {
		s.during()
	}
	return list, s.err
}

func newFakeStore() *fakeStore {
	return &fakeStore{
		users: []mailbox.User{{Name: "ada@example.org", Account: ada}, {Name: "bob", Account: bob}},
		boxes: []mailstore.Info{{ID: inbox, Account: ada, Name: "INBOX", UIDValidity: 7}, {Account: ada, Name: "only subscribed"}, {ID: mailbox.ID{2}, Account: bob, Name: "INBOX", UIDValidity: 8}},
	}
}

func uids(start, stop imap.UID) imap.UIDSet { return imap.UIDSet{{Start: start, Stop: stop}} }

// delivery returns the event of a new message with this UID in box.
func delivery(box mailbox.ID, uid imap.UID) mailbox.Event {
	return mailbox.Event{Kind: mailbox.EventChanged, Account: ada, Mailbox: box, Seq: int64(uid), At: happy, Change: &mailbox.Change{
		Mailbox: box, Account: ada, Line: 1, Prev: mailbox.ModSeq(uid), ModSeq: mailbox.ModSeq(uid + 1), Added: uids(uid, uid),
		Flags: []mailbox.FlagChange{{UIDs: uids(uid, uid)}}, Counts: mailbox.Counts{Messages: 3, Unseen: 2, Size: 999, UIDNext: uid + 1},
	}}
}

// TestEvent compares the JSON of each kind of event with that in docs/reference/webhooks.md.
func TestEvent(t *testing.T) {
	begin := `{"version":1,"id":"ID","time":"2026-12-24T17:00:00.000005Z",`
	user := `"user":"ada@example.org","account_id":"ad000000000000000000000000000000"`
	box := `,"mailbox":"INBOX","mailbox_id":"01000000000000000000000000000000","uidvalidity":7`
	flagged := delivery(inbox, 5)
	flagged.Change.Added = nil
	flagged.Change.Flags = []mailbox.FlagChange{{UIDs: uids(1, 5), Flags: mailbox.NewFlags(imap.FlagSeen, "<b>\x00")}, {UIDs: uids(2, 2), User: bob}}
	expunged := delivery(inbox, 5)
	expunged.Change.Added, expunged.Change.Flags, expunged.Change.Expunged = nil, nil, imap.UIDSet{{Start: 1, Stop: 2}, {Start: 4, Stop: 4}}
	cut := delivery(inbox, 5)
	cut.Change.Added, cut.Change.Flags, cut.Change.Truncated = nil, nil, true
	counts := `,"since":5,"modseq":6,"counts":{"messages":3,"unseen":2,"size":999,"uidnext":6}}`
	for _, c := range []struct {
		e       mailbox.Event
		want    string
		effects []string
	}{
		{delivery(inbox, 5), begin + `"kind":"messages",` + user + box + `,"added":"5","flags":[{"uids":"5","flags":[]}]` + counts, []string{KindAdded}},
		{flagged, begin + `"kind":"messages",` + user + box + `,"flags":[{"uids":"1:5","flags":["\\Seen","\u003cb\u003e\u0000"]}]` + counts, []string{KindFlags}},
		{expunged, begin + `"kind":"messages",` + user + box + `,"expunged":"1:2,4"` + counts, []string{KindExpunged}},
		{cut, begin + `"kind":"messages",` + user + box + `,"truncated":true` + counts, []string{KindAdded, KindExpunged, KindFlags}},
		{mailbox.Event{Kind: mailbox.EventRenamed, Account: ada, Mailbox: inbox, Name: "b", OldName: "a", At: happy},
			begin + `"kind":"mailbox.renamed",` + user + `,"mailbox":"b","old_name":"a","mailbox_id":"01000000000000000000000000000000","uidvalidity":7}`, []string{"mailbox.renamed"}},
		{mailbox.Event{Kind: mailbox.EventDeleted, Account: ada, Mailbox: mailbox.ID{9}, Name: "x", At: happy},
			begin + `"kind":"mailbox.deleted",` + user + `,"mailbox":"x","mailbox_id":"09000000000000000000000000000000"}`, []string{"mailbox.deleted"}},
		{mailbox.Event{Kind: mailbox.EventSubscribed, Account: ada, Name: "news", At: happy}, begin + `"kind":"mailbox.subscribed",` + user + `,"mailbox":"news"}`, []string{"mailbox.subscribed"}},
		{mailbox.Event{Kind: mailbox.EventMetadataChanged, Account: ada, Mailbox: inbox, Name: "INBOX", OldName: "/private/comment", At: happy},
			begin + `"kind":"mailbox.metadata",` + user + box + "}", []string{"mailbox.metadata"}},
		{mailbox.Event{Kind: mailbox.EventQuotaChanged, Account: ada, At: happy}, begin + `"kind":"account.quota",` + user + `}`, []string{"account.quota"}},
		{mailbox.Event{Kind: mailbox.EventQuotaWarning, Account: ada, At: happy, Warning: &mailbox.QuotaWarning{Resource: "STORAGE", Percent: 80, Usage: 81, Limit: 100}},
			begin + `"kind":"account.quota_warning",` + user + `,"quota":{"resource":"STORAGE","percent":80,"usage":81,"limit":100}}`, []string{"account.quota_warning"}},
		{mailbox.Event{Kind: mailbox.EventCredentialsChanged, Account: mailbox.AccountID{1}, Name: "new", At: happy},
			begin + `"kind":"account.credentials","user":"new","account_id":"01000000000000000000000000000000"}`, []string{"account.credentials"}},
		{mailbox.Event{Kind: 200, Account: ada}, "", nil},
	} {
		if got := effects(c.e); !reflect.DeepEqual(got, c.effects) {
			t.Errorf("%+v: effects %v, want %v", c.e, got, c.effects)
		}
		if c.want == "" {
			continue
		}
		out, err := NewNames(newFakeStore()).Event(t.Context(), c.e)
		if err != nil {
			t.Fatal(err)
		}
		if len(out.ID) != 32 {
			t.Errorf("id %q", out.ID)
		}
		out.ID = "ID"
		if got, err := json.Marshal(out); err != nil || string(got) != c.want {
			t.Errorf("%v\n got %s\nwant %s", err, got, c.want)
		}
	}
}

// TestID: a repeated event has the same ID, and different events have different IDs.
func TestID(t *testing.T) {
	again := delivery(inbox, 5)
	again.Seq, again.At = 99, time.Now() // read from another copy of the feed
	if idOf(again) != idOf(delivery(inbox, 5)) {
		t.Error("a repeated Change has another ID")
	}
	renamed := mailbox.Event{Kind: mailbox.EventRenamed, Account: ada, Mailbox: inbox, Name: "b", OldName: "a", Seq: 1, At: happy}
	later := renamed
	later.Seq = 2
	restored := renamed
	restored.At = happy.Add(time.Hour)
	seen := make(map[string]int)
	for i, e := range []mailbox.Event{renamed, later, restored, delivery(inbox, 5), delivery(inbox, 6), delivery(mailbox.ID{2}, 5)} {
		if first, ok := seen[idOf(e)]; ok {
			t.Errorf("events %d and %d have one ID", first, i)
		}
		seen[idOf(e)] = i
	}
}

// TestProgress: the start of following a mailbox is no news of added messages, and has no counts.
func TestProgress(t *testing.T) {
	e := mailbox.ChangeEvent(&mailbox.Change{Mailbox: inbox, ModSeq: 5, Truncated: true})
	if out := newEvent(e); !out.Truncated || out.Counts != nil || !slices.Equal(effects(e), []string{KindExpunged, KindFlags}) {
		t.Errorf("%+v: %q", out, effects(e))
	}
}

func (*fakeStore) ForMailbox(ctx context.Context, _ mailbox.AccountID, _ mailbox.ID) (context.Context, bool) {
	return ctx, true
}
