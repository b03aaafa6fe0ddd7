package newmail

import (
	"context"
	"errors"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

func TestDecodeRefuses(t *testing.T) {
	valid := Report{Status: &Status{Kind: WatchReset}}.Encode().Report
	for name, e := range map[string]mailbox.Event{
		"another kind of event":   {Report: valid},
		"damaged JSON":            {Kind: mailbox.EventWatched, Report: "{"},
		"a record without a kind": {Kind: mailbox.EventWatched, Report: "{}"},
	} {
		if r, ok := Decode(e); ok {
			t.Errorf("%s: %+v", name, r)
		}
	}
}

func TestOriginOfAccountEvent(t *testing.T) {
	r := &Reader{Names: fixedNames{}}
	origin, err := r.Origin(t.Context(), mailbox.Event{Account: mailbox.AccountID{1}})
	if err != nil || origin.User != "ada" || origin.Mailbox.Name != "" {
		t.Errorf("%+v, %v", origin, err)
	}
}

// damagedStore is a local store whose only message cannot be decoded.
type damagedStore struct{ mailstore.Store }

func (damagedStore) Traits(mailbox.AccountID, mailbox.Credential) mailstore.Traits {
	return mailstore.Traits{}
}

func (damagedStore) Page(_ context.Context, _ mailbox.ID, _ imap.UIDSet, _ mailstore.Fields, _ int, p *mailstore.Page) error {
	var row mailstore.Row
	row.UID = 7
	row.Structure = []byte("damaged")
	p.Rows = []mailstore.Row{row}
	return nil
}

func added(uid imap.UID) mailbox.Event {
	return mailbox.ChangeEvent(&mailbox.Change{Mailbox: mailbox.NewID(), Added: imap.UIDSetNum(uid)})
}

func TestDamagedMessage(t *testing.T) {
	got, err := mailsOf(t, &Reader{Store: damagedStore{}, Names: fixedNames{}}, added(7))
	if want := `ada INBOX 7 "" missing=true`; err != nil || got != want {
		t.Errorf("%s, %v; want %s", got, err, want)
	}
}

type unreachableNames struct{ Names }

func (unreachableNames) UserName(context.Context, mailbox.AccountID) (string, error) {
	return "", errors.New("the store was asked")
}

// TestEventsWithoutArrivals: changes of flags and local imports cost no request to the store.
func TestEventsWithoutArrivals(t *testing.T) {
	r := &Reader{Store: damagedStore{}, Names: unreachableNames{}}
	if _, err := mailsOf(t, r, mailbox.ChangeEvent(&mailbox.Change{})); err != nil {
		t.Errorf("nothing added: %v", err)
	}
	if _, err := r.Arrivals(t.Context(), added(7)); err != nil {
		t.Errorf("an import: %v", err)
	}
}

// TestMovedOnUpstream: a message that the producer does not call an arrival is none.
func TestMovedOnUpstream(t *testing.T) {
	r := &Reader{Store: remoteStore{}, Names: fixedNames{}, Upstreams: &fakeProducer{}}
	if arrivals, err := r.Arrivals(t.Context(), added(8)); err != nil || len(arrivals) != 0 {
		t.Errorf("%+v, %v", arrivals, err)
	}
}
