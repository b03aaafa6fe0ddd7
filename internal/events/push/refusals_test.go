package push

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/events/newmail"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// TestWithoutConfiguration: without [push] there is no Service, and Apple is optional.
func TestWithoutConfiguration(t *testing.T) {
	var none *Service
	if _, err := none.User(t.Context(), "ada"); mailbox.KindOf(err) != mailbox.Cannot || none.Certificate() != nil {
		t.Errorf("without a Service: %v", err)
	}
	inWorld(t, func(w *world) {
		o := w.o
		o.AppleCertificate = ""
		s := New(o)
		defer s.Close()
		w.must(s.Start())
	})
}

// TestUserDuringOutage: devices let a user be found who has left, but they hide no other error.
func TestUserDuringOutage(t *testing.T) {
	inWorld(t, func(w *world) {
		w.ntfy("t", "")
		outage := &mailbox.Error{Kind: mailbox.Unavailable}
		o := w.o
		o.User = func(context.Context, string) (mailbox.User, error) { return w.user, outage }
		s := New(o)
		defer s.Close()
		if _, err := s.User(w.Context(), "ada"); !errors.Is(err, outage) {
			w.Error(err)
		}
	})
}

func TestUserWhoCannotBeWatched(t *testing.T) {
	inWorld(t, func(w *world) {
		w.onUpstream()
		w.o.CanWatch = func(string) bool { return false }
		_, err := w.Add(w.Context(), w.user, Device{Kind: Ntfy, Topic: "t", Folders: []string{"INBOX"}})
		if err == nil || !strings.Contains(err.Error(), "cannot be watched") {
			w.Error(err)
		}
	})
}

// TestEndedDeviceGetsNoTest: its password was changed, so the phone may be lost.
func TestEndedDeviceGetsNoTest(t *testing.T) {
	inWorld(t, func(w *world) {
		w.register(deviceToken)
		list, err := w.List(w.Context(), w.user)
		w.must(err)
		w.user.Password = "new"
		if err := w.Test(w.Context(), w.user, list[0].ID); !errors.Is(err, errNoDevice) {
			w.Error(err)
		}
	})
}

// TestNoticeOfRemovedDevice: it is dropped, and no attempt is counted.
func TestNoticeOfRemovedDevice(t *testing.T) {
	inWorld(t, func(w *world) {
		d := w.ntfy("t", "")
		w.arrive("one")
		w.must(w.Remove(w.Context(), w.user, d.ID))
		w.after(time.Minute, "t")
		if left := w.entries.list(noticeEntry); len(left) > 0 {
			w.Errorf("the notice waits: %v", left)
		}
		if err := w.Remove(w.Context(), w.user, d.ID); !errors.Is(err, errNoDevice) {
			w.Errorf("second removal: %v", err)
		}
		w.count(new(Device), resultDelayed)
		if stats := w.Stats(); len(stats) > 0 {
			w.Error(stats)
		}
	})
}

// TestRefusedLoginWithoutPassword: only a refused password ends a device.
func TestRefusedLoginWithoutPassword(t *testing.T) {
	inWorld(t, func(w *world) {
		_, err := w.put(w.Context(), w.user, Device{Kind: Ntfy, Passwords: []uint64{w.externalFingerprint("ada", "")}})
		w.must(err)
		w.Refused(w.Context(), auth.Credentials{User: "ada"})
		if len(w.entries.list(devicesEntry)) != 1 {
			w.Error("the device is removed")
		}
	})
}

var errAsked = errors.New("the store was asked")

type readOnlyEntries struct{ mailstore.Entries }

func (readOnlyEntries) ChangeEntry(context.Context, string, mailbox.AccountID, string, mailstore.EntryChange) error {
	return errAsked
}

// idleNode returns a second node that is not started, with changed options.
func (w *world) idleNode(change func(*Options)) *Service {
	o := w.o
	change(&o)
	s := New(o)
	w.Cleanup(s.Close)
	return s
}

func TestNoWriteWithoutChange(t *testing.T) {
	inWorld(t, func(w *world) {
		w.ntfy("t", "")
		s := w.idleNode(func(o *Options) { o.Entries = readOnlyEntries{o.Entries} })
		w.must(s.Handle(w.Context(), w.reader(), w.user.Account, []mailbox.Event{mailbox.UserChanged(&w.user, true)}))
	})
}

// failingUsers is a store that cannot find its users.
type failingUsers struct{ Store }

func (failingUsers) User(context.Context, string) (mailbox.User, error) {
	return mailbox.User{}, errAsked
}

// TestPasswordChangeDuringOutage: the event must be repeated, or the devices would outlast it.
func TestPasswordChangeDuringOutage(t *testing.T) {
	inWorld(t, func(w *world) {
		w.ntfy("t", "")
		s := w.idleNode(func(o *Options) { o.Store = failingUsers{o.Store} })
		err := s.Handle(w.Context(), w.reader(), w.user.Account, []mailbox.Event{mailbox.UserChanged(&w.user, true)})
		if !errors.Is(err, errAsked) {
			w.Error(err)
		}
	})
}

// TestUserWithoutDevices: most users have none, and cost no request to the store or a source.
func TestUserWithoutDevices(t *testing.T) {
	inWorld(t, func(w *world) {
		s := w.idleNode(func(o *Options) {
			o.Store = failingUsers{o.Store}
			o.Access = func(context.Context, string) error {
				w.Error("the source was asked")
				return nil
			}
		})
		w.must(s.Handle(w.Context(), w.reader(), w.user.Account, []mailbox.Event{mailbox.UserChanged(&w.user, true)}))
		_, err := s.List(w.Context(), w.user)
		w.must(err)
	})
}

type unreadableMail struct{ newmail.Store }

func (unreadableMail) Page(context.Context, mailbox.ID, imap.UIDSet, mailstore.Fields, int, *mailstore.Page) error {
	return errAsked
}

func TestMailOfOtherMailboxIsNotRead(t *testing.T) {
	inWorld(t, func(w *world) {
		w.follow("t", "Work")
		inbox, err := w.store.Lookup(w.Context(), w.user.Account, "INBOX")
		w.must(err)
		reader := w.reader()
		reader.Store = unreadableMail{reader.Store}
		e := mailbox.ChangeEvent(&mailbox.Change{Mailbox: inbox.ID, Added: imap.UIDSetNum(1), Delivered: true})
		e.Account = w.user.Account
		w.must(w.Handle(w.Context(), reader, w.user.Account, []mailbox.Event{e}))
	})
}

func TestOnlyFailuresAreLogged(t *testing.T) {
	var log strings.Builder
	s := New(Options{Log: zerolog.New(&log)})
	s.logFailure(nil, "success")
	s.logFailure(errAsked, "failure")
	s.Close()
	s.logFailure(context.Canceled, "shutdown")
	if got := log.String(); strings.Count(got, "\n") != 1 || !strings.Contains(got, "failure") {
		t.Error(got)
	}
}

func TestInboxThatWasNotRead(t *testing.T) {
	if id := inboxOf(mailstore.Info{Account: mailbox.AccountID{1}}); id != (inboxID{}) {
		t.Errorf("%+v", id)
	}
}

func TestIncompleteDescriptions(t *testing.T) {
	var m newmail.Message
	m.Subject = "Hi"
	if got := describe(&m, showPreview); got != "Hi" {
		t.Errorf("without a sender and a preview: %q", got)
	}
	m.Missing = true
	if got := describe(&m, showPreview); got != "" {
		t.Errorf("a missing message: %q", got)
	}
}

// TestDevicesWithoutToken: the refusal of one says nothing about the others on its server.
func TestDevicesWithoutToken(t *testing.T) {
	var gates tokenGates
	d := &Device{Kind: Ntfy}
	_ = gates.send(t.Context(), d, func() error { return &refusal{status: http.StatusUnauthorized} })
	if err := gates.send(t.Context(), d, func() error { return nil }); err != nil {
		t.Error(err)
	}
}

// TestRefusalExpiresInUse: a refusal is also forgotten while other requests keep its gate.
func TestRefusalExpiresInUse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var gates tokenGates
		d := &Device{Kind: Ntfy, Token: "shared"}
		defer gates.leave(gates.enter(serverToken{d.Server, d.Token}))
		_ = gates.send(t.Context(), d, func() error { return &refusal{status: http.StatusUnauthorized} })
		time.Sleep(2 * refusalMemory)
		if err := gates.send(t.Context(), d, func() error { return nil }); err != nil {
			t.Error(err)
		}
	})
}
