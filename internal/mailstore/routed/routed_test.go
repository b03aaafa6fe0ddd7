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
	"github.com/starling-mail/starling/internal/testsupport/named"
	"github.com/starling-mail/starling/mailbox"
)

// far is an Upstream with the accounts and mailboxes in ids.
type far struct {
	mailstore.Store
	ids     [][16]byte
	ended   []mailbox.AccountID
	watched []mailbox.ID
	calls   []string
	last    error // result of Close
}

func (f *far) HasAccount(a mailbox.AccountID) bool { return slices.Contains(f.ids, [16]byte(a)) }
func (f *far) HasMailbox(b mailbox.ID) bool        { return slices.Contains(f.ids, [16]byte(b)) }

func (*far) ForMailbox(ctx context.Context, _ mailbox.ID) (context.Context, bool) { return ctx, false }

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

// whole adds the parts of the local store that a Store does not pass on.
type whole struct {
	mailstore.Served
	mailstore.Entries
	mailstore.EntryReader
	mailstore.Operation
	storetest.Maintainer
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
		return whole{routed.New(s, &far{Store: mailstore.Empty{}}), s, s, s, s}
	}, storetest.Simple()...)
}

// TestEachRequestHasItsStore calls each method that has an account or a mailbox as its argument,
// for both stores. Each call must reach the store that has the account or mailbox.
func TestEachRequestHasItsStore(t *testing.T) {
	away := memory.New(memory.Options{}).Open(memory.Node{})
	if err := away.Close(); err != nil { // so that its errors differ from those of Empty
		t.Fatal(err)
	}
	there, here := mailbox.NewAccountID(), mailbox.NewAccountID()
	s := routed.New(mailstore.Empty{}, &far{Store: away, ids: [][16]byte{there}})
	onlyLocal := []string{"Body", "SetQuota", "RecountQuota", "AllQuotas"} // a client's commands go to its backend instead
	calls := 0
	for _, part := range []reflect.Type{reflect.TypeFor[mailstore.Mailboxes](), reflect.TypeFor[mailstore.Messages](), reflect.TypeFor[mailstore.Quotas]()} {
		for m := range part.Methods() {
			if m.Type.NumIn() < 2 || m.Type.In(1) != reflect.TypeFor[mailbox.AccountID]() && m.Type.In(1) != reflect.TypeFor[mailbox.ID]() {
				continue
			}
			if slices.Contains(onlyLocal, m.Name) {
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
type near struct{ mailstore.Empty }

func (near) Traits(mailbox.AccountID, mailbox.Credential) mailstore.Traits {
	return mailstore.Traits{Lacks: mailstore.Ages}
}

// TestTraits checks that logins, watches and traits come from the store that has the account.
func TestTraits(t *testing.T) {
	there, here := mailbox.NewAccountID(), mailbox.NewAccountID()
	f := &far{Store: mailstore.Empty{}, ids: [][16]byte{there}, last: errors.New("far")}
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

// TestEmpty checks that the local store of a proxy is empty and refuses new data.
func TestEmpty(t *testing.T) {
	var s mailstore.Empty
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
	for _, err := range []error{s.UpdateUser(t.Context(), named.Account(t.Context(), s, "bob"), mailbox.UserChange{}), s.RemoveUser(t.Context(), named.Account(t.Context(), s, "bob"), nil)} {
		if mailbox.KindOf(err) != mailbox.NonExistent {
			t.Error(err)
		}
	}
}
