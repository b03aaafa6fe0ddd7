package newmail

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/memory"
	"github.com/starling-mail/starling/mailbox"
)

type fixedNames struct{}

func (fixedNames) UserName(context.Context, mailbox.AccountID) (string, error) { return "ada", nil }

func (fixedNames) Mailbox(_ context.Context, _ mailbox.AccountID, id mailbox.ID) (Mailbox, error) {
	return Mailbox{ID: id, Name: "INBOX"}, nil
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// mailsOf returns a line about each Mail of e.
func mailsOf(t *testing.T, r *Reader, e mailbox.Event) (string, error) {
	var lines []string
	err := r.Each(t.Context(), e, func(m Mail) error {
		lines = append(lines, fmt.Sprintf("%s %s %d %q missing=%t", m.User, m.Mailbox.Name, m.Message.UID, m.Message.Subject, m.Message.Missing))
		return nil
	})
	return strings.Join(lines, "; "), err
}

// TestLocalMail: each added message is a Mail, even if it is gone. Only deliveries are arrivals.
func TestLocalMail(t *testing.T) {
	ctx, store := t.Context(), memory.New(memory.Options{}).Open(memory.Node{Publish: func([]mailbox.Event) {}})
	defer store.Close()
	user, err := store.AddUser(ctx, mailbox.User{Name: "ada"}, nil)
	must(t, err)
	inbox, err := store.Lookup(ctx, user.Account, "INBOX")
	must(t, err)
	draft, err := store.Receive(ctx, strings.NewReader("Subject: hello\r\n\r\n"), 100)
	must(t, err)
	defer draft.Discard()
	added, err := store.Append(ctx, inbox.ID, []mailstore.Incoming{{Draft: draft}})
	must(t, err)
	change := *added.Change
	change.Added = imap.UIDSet{{Start: 1, Stop: 2}}

	r := &Reader{Store: store, Names: fixedNames{}, Upstreams: &fakeProducer{watched: true}}
	got, err := mailsOf(t, r, mailbox.ChangeEvent(&change))
	if want := `ada INBOX 1 "hello" missing=false; ada INBOX 2 "" missing=true`; err != nil || got != want {
		t.Errorf("%s, %v; want %s", got, err, want)
	}
	for delivered, want := range map[bool]int{false: 0, true: 2} {
		change.Delivered = delivered
		arrivals, err := r.Arrivals(ctx, mailbox.ChangeEvent(&change))
		if err != nil || len(arrivals) != want {
			t.Errorf("delivered %t: %d arrivals, %v", delivered, len(arrivals), err)
		}
	}
}

type remoteStore struct{ mailstore.Store }

func (remoteStore) Traits(mailbox.AccountID, mailbox.Credential) mailstore.Traits {
	return mailstore.Traits{Backend: struct{ mailstore.Backend }{}}
}

type fakeProducer struct {
	watched bool
	err     error
}

func (p *fakeProducer) Watched(context.Context, string, string, mailbox.Event) (bool, error) {
	return p.watched, nil
}

func (p *fakeProducer) Describe(context.Context, mailbox.Event, mailstore.Info, imap.UIDSet) (map[imap.UID]Message, error) {
	return map[imap.UID]Message{7: {UID: 7, Arrived: true}}, p.err
}

// TestUpstreamMail: a message comes from the watch's report or from the Change, never from both.
func TestUpstreamMail(t *testing.T) {
	const want = `ada INBOX 7 "" missing=false`
	producer := &fakeProducer{watched: true}
	r := &Reader{Store: remoteStore{}, Names: fixedNames{}, Upstreams: producer}
	change := mailbox.ChangeEvent(&mailbox.Change{Mailbox: mailbox.NewID(), Added: imap.UIDSetNum(7)})
	origin := Origin{User: "ada", Mailbox: Mailbox{Name: "INBOX"}}
	for _, c := range []struct {
		event mailbox.Event
		want  string
	}{
		{change, ""},
		{Report{Mail: &Mail{Origin: origin, Message: Message{UID: 7}}}.Encode(), want},
		{Report{Status: &Status{Origin: origin, Kind: WatchReset}}.Encode(), ""},
		{mailbox.Event{Kind: mailbox.EventWatched, Report: "{"}, ""},
	} {
		got, err := mailsOf(t, r, c.event)
		if err != nil || got != c.want {
			t.Errorf("%+v: %s, %v", c.event, got, err)
		}
	}

	producer.watched = false
	arrivals, err := r.Arrivals(t.Context(), change)
	if err != nil || len(arrivals) != 1 {
		t.Errorf("without a watch: %+v, %v", arrivals, err)
	}
	producer.err = &mailbox.Error{Kind: mailbox.Unavailable}
	got, err := mailsOf(t, r, change)
	if got != "" || !errors.Is(err, producer.err) {
		t.Errorf("during an outage: %s, %v", got, err)
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(Report{Mail: &Mail{Flags: mailbox.NewFlags(imap.FlagSeen), Counts: &mailbox.Counts{}}}.Encode().Report)
	f.Add(Report{Status: &Status{Kind: WatchFailed, Error: "no"}}.Encode().Report)
	f.Add(`{"kind":"messages","message":{},"flags":[]}`)
	f.Fuzz(func(t *testing.T, text string) {
		r, ok := Decode(mailbox.Event{Kind: mailbox.EventWatched, Report: text})
		if ok && (r.Mail == nil) == (r.Status == nil) {
			t.Errorf("%+v", r)
		}
	})
}
