package routed_test

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/memory"
	"github.com/starling-mail/starling/internal/mailstore/routed"
	"github.com/starling-mail/starling/internal/mailstore/storetest"
	"github.com/starling-mail/starling/mailbox"
)

// far is an Upstream with the accounts and mailboxes in ids.
type far struct {
	mailstore.Store
	ids     [][16]byte
	found   []mailbox.Event // result of the next Compare
	ended   []mailbox.AccountID
	watched []mailbox.ID
	calls   []string
	last    error // result of Close
}

func (f *far) HasAccount(a mailbox.AccountID) bool { return slices.Contains(f.ids, [16]byte(a)) }
func (f *far) HasMailbox(b mailbox.ID) bool        { return slices.Contains(f.ids, [16]byte(b)) }

func (f *far) Compare(context.Context) []mailbox.Event {
	f.calls = append(f.calls, "compare")
	found := f.found
	f.found = nil
	return found
}

func (f *far) EndLogin(a mailbox.AccountID) { f.ended = append(f.ended, a) }

func (f *far) Traits(mailbox.AccountID, mailbox.Credential) mailstore.Traits {
	return mailstore.Traits{Lacks: mailstore.SaveDates}
}

func (f *far) Watch(b mailbox.ID) func() {
	f.watched = append(f.watched, b)
	return func() { f.watched = nil }
}

func (f *far) Close() error {
	f.calls = append(f.calls, "close")
	return errors.Join(f.last, f.Store.Close())
}

// TestContract checks that the local store passes the contract tests when it is used through a
// Store.
func TestContract(t *testing.T) {
	storetest.Run(t, func(t *testing.T, o storetest.Options) mailstore.Store {
		w := memory.New(memory.Options{DefaultQuota: o.DefaultQuota, QuotaPolicy: o.QuotaPolicy, DefaultMailboxes: o.DefaultMailboxes, MaxMailboxes: o.MaxMailboxes, MaxKeywords: o.MaxKeywords, MaxCopy: o.MaxCopy,
			FeedRetention: o.FeedRetention, GroupRetention: o.GroupRetention, ExpungeRetention: o.ExpungeRetention, RemovedRetention: o.RemovedRetention})
		s := w.Open(memory.Node{Publish: o.Publish})
		t.Cleanup(func() {
			if err := s.Close(); err != nil {
				t.Error(err)
			}
		})
		return routed.New(s, &far{Store: routed.None{}})
	}, storetest.Simple()...)
}

// TestEachRequestHasItsStore calls each method that has an account or a mailbox as its argument,
// for both stores. Each call must reach the store that has the account or mailbox.
func TestEachRequestHasItsStore(t *testing.T) {
	away := memory.New(memory.Options{}).Open(memory.Node{})
	if err := away.Close(); err != nil { // so that its errors differ from those of None
		t.Fatal(err)
	}
	there, here := mailbox.NewAccountID(), mailbox.NewAccountID()
	s := routed.New(routed.None{}, &far{Store: away, ids: [][16]byte{there}})
	calls := 0
	for _, part := range []reflect.Type{reflect.TypeFor[mailstore.Mailboxes](), reflect.TypeFor[mailstore.Messages](), reflect.TypeFor[mailstore.Quotas]()} {
		for m := range part.Methods() {
			if m.Type.In(1) != reflect.TypeFor[mailbox.AccountID]() && m.Type.In(1) != reflect.TypeFor[mailbox.ID]() {
				continue
			}
			calls++
			for id, want := range map[[16]byte]mailbox.Kind{there: mailbox.Unavailable, here: mailbox.NonExistent} {
				args := []reflect.Value{reflect.ValueOf(t.Context()), reflect.ValueOf(id).Convert(m.Type.In(1))}
				for i := 2; i < m.Type.NumIn(); i++ {
					arg := reflect.Zero(m.Type.In(i))
					switch arg.Kind() {
					case reflect.Pointer:
						arg = reflect.New(arg.Type().Elem())
					case reflect.String:
						arg = reflect.ValueOf(fmt.Sprint("name", i)) // a valid name
					}
					args = append(args, arg)
				}
				out := reflect.ValueOf(s).MethodByName(m.Name).Call(args)
				err, _ := out[len(out)-1].Interface().(error)
				if mailbox.KindOf(err) != want {
					t.Errorf("%s (account of the upstream: %v): %v", m.Name, id == there, err)
				}
			}
		}
	}
	if calls < 15 {
		t.Errorf("only %d methods were tested", calls)
	}
}

// near is a local store whose accounts lack an ability.
type near struct{ routed.None }

func (near) Traits(mailbox.AccountID, mailbox.Credential) mailstore.Traits {
	return mailstore.Traits{Lacks: mailstore.Ages}
}

// TestTraits checks that logins, watches and traits come from the store that has the account.
func TestTraits(t *testing.T) {
	there, here := mailbox.NewAccountID(), mailbox.NewAccountID()
	f := &far{Store: routed.None{}, ids: [][16]byte{there}, last: errors.New("far")}
	s := routed.New(near{}, f)
	if tr := s.Traits(there, nil); tr.Lacks != mailstore.SaveDates|mailstore.Sharing {
		t.Errorf("%+v", tr)
	}
	if tr := s.Traits(here, nil); tr != (mailstore.Traits{Lacks: mailstore.Ages}) {
		t.Errorf("%+v", tr)
	}
	s.EndLogin(here)
	s.EndLogin(there)
	if !slices.Equal(f.ended, []mailbox.AccountID{there}) {
		t.Errorf("ended: %v", f.ended)
	}
	if s.Watch(mailbox.ID(here)) != nil {
		t.Error("a local mailbox needs no watch")
	}
	stop := s.Watch(mailbox.ID(there))
	if !slices.Equal(f.watched, []mailbox.ID{mailbox.ID(there)}) {
		t.Errorf("watched: %v", f.watched)
	}
	if stop(); f.watched != nil {
		t.Error("the watch does not end")
	}
	if err := s.Ready(t.Context()); err != nil {
		t.Error(err)
	}
	if err := s.Close(); !errors.Is(err, f.last) {
		t.Errorf("Close lost the upstream's error: %v", err)
	}
}

// TestFeed checks that ReadFeed returns the events of the local feed, then those found by Compare,
// and never more events at a time than its limit.
func TestFeed(t *testing.T) {
	w := memory.New(memory.Options{})
	local := w.Open(memory.Node{Publish: func([]mailbox.Event) {}})
	f := &far{Store: routed.None{}}
	s := routed.New(local, f)
	begin, err := s.FeedEnd(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"ada", "bob", "carol"} {
		u, err := local.AddUser(t.Context(), mailbox.User{Name: name}, nil)
		if err != nil {
			t.Fatal(err)
		}
		if err := local.Subscribe(t.Context(), u.Account, "News", true); err != nil {
			t.Fatal(err)
		}
	}
	all, end, err := local.ReadFeed(t.Context(), begin, 1000)
	if err != nil || len(all) < 3 {
		t.Fatal(len(all), err)
	}
	for limit := 1; limit < len(all)+7; limit++ {
		for range 5 {
			f.found = append(f.found, mailbox.ChangeEvent(&mailbox.Change{Mailbox: mailbox.NewID(), Truncated: true}))
		}
		want := slices.Concat(all, f.found)
		var got []mailbox.Event
		cursor := begin
		for more := true; more; {
			events, next, err := s.ReadFeed(t.Context(), cursor, limit)
			if err != nil || len(events) > limit || len(got) < len(all)-limit && len(f.found) == 0 {
				t.Fatalf("limit %d: %d events, %v", limit, len(events), err)
			}
			got, cursor, more = append(got, events...), next, len(events) == limit
		}
		if cursor != end || !reflect.DeepEqual(got, want) {
			t.Errorf("limit %d: %d events, want %d", limit, len(got), len(want))
		}
	}
	f.calls = nil
	if _, _, err := s.ReadFeed(t.Context(), "another life", 10); mailbox.KindOf(err) != mailbox.NonExistent || f.calls != nil {
		t.Errorf("%v, compared: %v", err, f.calls)
	}
}

// ailing is a store whose feed cannot be read.
type ailing struct{ mailstore.Store }

func (ailing) ReadFeed(context.Context, mailstore.Cursor, int) ([]mailbox.Event, mailstore.Cursor, error) {
	return nil, "", &mailbox.Error{Kind: mailbox.Unavailable}
}

// TestFeedFails checks that events of Compare are returned even if the local feed cannot be read.
func TestFeedFails(t *testing.T) {
	f := &far{Store: routed.None{}, found: []mailbox.Event{{Name: "a"}, {Name: "b"}}}
	s := routed.New(ailing{routed.None{}}, f)
	for _, want := range []string{"a", "b"} {
		events, _, err := s.ReadFeed(t.Context(), "", 1)
		if mailbox.KindOf(err) != mailbox.Unavailable || len(events) != 1 || events[0].Name != want {
			t.Errorf("%+v, %v", events, err)
		}
	}
}

// TestNone checks that None is empty and refuses new data.
func TestNone(t *testing.T) {
	var s routed.None
	if err := errors.Join(s.Ready(t.Context()), s.Close()); err != nil {
		t.Error(err)
	}
	c, err := s.FeedEnd(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if events, next, err := s.ReadFeed(t.Context(), c, 10); len(events) > 0 || next != c || err != nil {
		t.Error(events, next, err)
	}
	if _, _, err := s.ReadFeed(t.Context(), "sqlite's", 10); mailbox.KindOf(err) != mailbox.NonExistent {
		t.Error(err)
	}
	if list, err := s.UserList(t.Context()); len(list) > 0 || err != nil {
		t.Error(list, err)
	}
	if _, err := s.User(t.Context(), "bob"); mailbox.KindOf(err) != mailbox.NonExistent {
		t.Error(err)
	}
	if _, err := s.AddUser(t.Context(), mailbox.User{Name: "bob"}, nil); mailbox.KindOf(err) != mailbox.Cannot {
		t.Error(err)
	}
	if _, err := s.Receive(t.Context(), strings.NewReader("x"), 1); mailbox.KindOf(err) != mailbox.Cannot {
		t.Error(err)
	}
	for _, err := range []error{s.UpdateUser(t.Context(), "bob", mailbox.UserChange{}), s.RemoveUser(t.Context(), "bob")} {
		if mailbox.KindOf(err) != mailbox.NonExistent {
			t.Error(err)
		}
	}
}
