package webhook

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/events/newmail"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/memory"
	"github.com/starling-mail/starling/mailbox"
)

// TestDescribeEach: each new message has its own event. After a refusal the Hook goes on with the same
// message under the same ID, even if the message is gone by then.
func TestDescribeEach(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, s, r := t.Context(), memory.New(memory.Options{}).Open(memory.Node{Publish: func([]mailbox.Event) {}}), newReceiver(t)
	u, err := s.AddUser(ctx, mailbox.User{Name: "ada"}, nil)
	must(err)
	box, err := s.Lookup(ctx, u.Account, "INBOX")
	must(err)
	var list []mailstore.Incoming
	for i := range 3 {
		d, err := s.Receive(ctx, strings.NewReader(fmt.Sprintf("Subject: s%d\r\n\r\n", i+1)), 100)
		must(err)
		defer d.Discard()
		list = append(list, mailstore.Incoming{Draft: d, Flags: mailbox.NewFlags(imap.FlagDeleted)})
	}
	added, err := s.Append(ctx, box.ID, list)
	must(err)
	e := mailbox.ChangeEvent(added.Change)
	h := New(Options{URL: r.URL, Timeout: time.Minute, Names: NewNames(s), Describe: true})
	defer h.Close()
	r.answers(func(w http.ResponseWriter, _ *http.Request) {
		if len(r.got) == 2 {
			w.WriteHeader(http.StatusTooManyRequests)
		}
	})
	if deliver(t, h, e) == nil {
		t.Fatal("the refusal is lost")
	}
	_, err = s.Expunge(ctx, box.ID, uids(2, 2))
	must(err)
	must(deliver(t, h, e))
	var got []string
	for _, e := range r.got {
		got = append(got, fmt.Sprint(e.Added, e.Flags, e.Message.Subject, " ", e.Message.Arrived, e.Message.Missing))
	}
	want := []string{`1[{1 [\Deleted]}]s1 false false`, `2[{2 [\Deleted]}]s2 false false`, `2[{2 [\Deleted]}] false true`, `3[{3 [\Deleted]}]s3 false false`}
	if !slices.Equal(got, want) || r.got[1].ID != r.got[2].ID || r.got[0].ID == r.got[1].ID {
		t.Errorf("%q, want %q", got, want)
	}
	must(h.o.Names.Reader().EachArrival(ctx, e, func(m newmail.Mail) error { return fmt.Errorf("%+v has arrived", m) }))
}

// reportOf returns the event by which a watch reports a message in ada's INBOX.
func reportOf(m newmail.Message) mailbox.Event {
	origin := newmail.Origin{User: "ada", Account: ada, Mailbox: newmail.Mailbox{ID: inbox, Name: "INBOX"}}
	return newmail.Report{Mail: &newmail.Mail{ID: "a1", Origin: origin, Message: m}}.Encode()
}

type allWatched struct{ newmail.Producer }

func (allWatched) Watched(context.Context, string, string, mailbox.Event) (bool, error) {
	return true, nil
}

// TestWatchedChange: new messages of a watched mailbox come only from the watch. The rest of a Change
// is still sent.
func TestWatchedChange(t *testing.T) {
	r := newReceiver(t)
	h := r.hook(t, Options{})
	h.o.Names.SetProducer(allWatched{})
	both := delivery(inbox, 2)
	both.Change.Expunged = uids(1, 1)
	report := reportOf(newmail.Message{UID: 2})
	if err := deliver(t, h, delivery(inbox, 1), both, report); err != nil {
		t.Fatal(err)
	}
	if len(r.got) != 2 || r.got[0].Added != "" || r.got[0].Flags != nil || r.got[0].Expunged != "1" || r.got[1].Added != "2" || r.got[1].Message != nil {
		t.Errorf("%+v", r.got)
	}
}

// TestOddYears: a date that JSON cannot hold does not cost the event.
func TestOddYears(t *testing.T) {
	for _, year := range []int{-1, 10000} {
		m := newmail.Message{UID: 1, Received: time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC)}
		if out := newEvent(reportOf(m)); out.Added != "1" {
			t.Errorf("%d: %+v", year, out)
		}
	}
}

// TestReportOfMovedMail: a watch also reports mail that has not arrived, which not all callers want.
func TestReportOfMovedMail(t *testing.T) {
	report := reportOf(newmail.Message{UID: 1})
	for _, onlyArrived := range []bool{false, true} {
		told := false
		reader := NewNames(nil).Reader()
		each := reader.Each
		if onlyArrived {
			each = reader.EachArrival
		}
		err := each(t.Context(), report, func(newmail.Mail) error { told = true; return nil })
		if err != nil || told == onlyArrived {
			t.Errorf("only arrived mail %t: told %t, %v", onlyArrived, told, err)
		}
	}
}

// TestPrivateSeenOfNewMessage: one user's \Seen does not replace the flags of a new message.
func TestPrivateSeenOfNewMessage(t *testing.T) {
	s := memory.New(memory.Options{}).Open(memory.Node{Publish: func([]mailbox.Event) {}})
	defer s.Close()
	u, err := s.AddUser(t.Context(), mailbox.User{Name: "ada"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	box, err := s.Lookup(t.Context(), u.Account, "INBOX")
	if err != nil {
		t.Fatal(err)
	}
	e := mailbox.ChangeEvent(&mailbox.Change{Account: u.Account, Mailbox: box.ID, Added: uids(1, 1), Flags: []mailbox.FlagChange{
		{UIDs: uids(1, 1), Flags: mailbox.NewFlags(imap.FlagFlagged)},
		{UIDs: uids(1, 1), Flags: mailbox.NewFlags(imap.FlagSeen), User: ada},
	}})
	got := ""
	err = NewNames(s).Reader().Each(t.Context(), e, func(m newmail.Mail) error { got += fmt.Sprint(MailEvent(m).Flags); return nil })
	if want := `[{1 [\Flagged]}]`; err != nil || got != want {
		t.Errorf("%s, %v; want %s", got, err, want)
	}
}

// TestQueuedForm: a watch's finding is queued as the payload itself, because nodes of earlier versions
// send it as it is.
func TestQueuedForm(t *testing.T) {
	at := time.Date(2026, 12, 24, 17, 0, 0, 0, time.UTC)
	origin := newmail.Origin{User: "ada", Account: ada, Mailbox: newmail.Mailbox{ID: inbox, Name: "Junk", UIDValidity: 3}}
	mail := newmail.Mail{ID: "a1", Time: at, Origin: origin, Message: newmail.Message{UID: 7, Arrived: true, Received: at, Size: 9},
		Flags: mailbox.NewFlags(imap.FlagSeen, "$Work"), Counts: &mailbox.Counts{Messages: 2, Unseen: 1, Size: 20, UIDNext: 8}}
	mail.Mailbox.SpecialUse = []imap.MailboxAttr{imap.MailboxAttrJunk}
	head := func(kind string) string {
		return fmt.Sprintf(`{"version":1,"id":"a1","time":"2026-12-24T17:00:00Z","kind":%q,"user":"ada","account_id":"%s","mailbox":"Junk","mailbox_id":"%s","uidvalidity":3,`, kind, ada, inbox)
	}
	for want, report := range map[string]newmail.Report{
		head("messages") + `"added":"7","flags":[{"uids":"7","flags":["\\Seen","$Work"]}],"counts":{"messages":2,"unseen":1,"size":20,"uidnext":8},` +
			`"message":{"uid":7,"arrived":true,"received":"2026-12-24T17:00:00Z","size":9,"subject":"","preview":""},"special_use":["\\Junk"]}`: {Mail: &mail},
		head(KindWatchFailed) + `"error":"no"}`: {Status: &newmail.Status{ID: "a1", Time: at, Kind: newmail.WatchFailed, Origin: origin, Error: "no"}},
	} {
		queued := report.Encode()
		payload, err := json.Marshal(newEvent(queued))
		if err != nil || queued.Report != want || string(payload) != want {
			t.Errorf("%v\nqueued  %s\npayload %s\nwant    %s", err, queued.Report, payload, want)
		}
	}
}

// unwatchedBackend has no watches. It notes the names about which it is asked.
type unwatchedBackend struct {
	newmail.Producer
	names []string
}

func (b *unwatchedBackend) Watched(_ context.Context, _, name string, _ mailbox.Event) (bool, error) {
	b.names = append(b.names, name)
	return false, nil
}

// TestNameOfChangedMailbox: the name that came with a change serves only if the current one is unknown. A watch
// must not get it, because it may mean another mailbox by now.
func TestNameOfChangedMailbox(t *testing.T) {
	for box, current := range map[mailbox.ID]string{inbox: "INBOX", {9}: ""} {
		r := newReceiver(t)
		h := r.hook(t, Options{})
		backend := new(unwatchedBackend)
		h.o.Names.SetProducer(backend)
		e := delivery(box, 1)
		e.Name = "Earlier"
		if err := deliver(t, h, e); err != nil {
			t.Fatal(err)
		}
		if want := cmp.Or(current, e.Name); len(r.got) != 1 || r.got[0].Mailbox != want {
			t.Errorf("got %+v, want the mailbox %s", r.got, want)
		}
		if !slices.Equal(backend.names, []string{current}) {
			t.Errorf("the watches are asked about %q, want %q", backend.names, current)
		}
	}
}

// TestNameOfMissingMessage: a message that cannot be described any more still has the name of its mailbox.
func TestNameOfMissingMessage(t *testing.T) {
	empty := memory.New(memory.Options{}).Open(memory.Node{})
	e := delivery(inbox, 1)
	e.Name = "Work"
	var got []Event
	err := NewNames(empty).Reader().Each(t.Context(), e, func(m newmail.Mail) error {
		got = append(got, MailEvent(m))
		return nil
	})
	if err != nil || len(got) != 1 || got[0].Mailbox != e.Name || !got[0].Message.Missing {
		t.Errorf("got %+v and %v", got, err)
	}
}
