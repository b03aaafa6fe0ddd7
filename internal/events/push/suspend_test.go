package push

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/e2e/phone"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// outside has the answers of the user's source and backend.
type outside struct {
	mu     sync.Mutex
	source error
	inbox  mailstore.Info
	fault  error // of the backend
	logins int
}

func (o *outside) set(change func(*outside)) {
	o.mu.Lock()
	defer o.mu.Unlock()
	change(o)
}

func (o *outside) access(context.Context, string) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.source
}

func (o *outside) folder(context.Context, string, string) (mailstore.Info, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.logins++
	return o.inbox, o.fault
}

func (w *world) sourceSays(kind mailbox.Kind) {
	w.outside.set(func(o *outside) { o.source = &mailbox.Error{Kind: kind} })
}

func (w *world) sourceAllows() { w.outside.set(func(o *outside) { o.source = nil }) }

func (w *world) setInbox(upstream byte, validity uint32, next imap.UID) {
	w.outside.set(func(o *outside) {
		o.inbox = mailstore.Info{Account: mailbox.AccountID{upstream}, UIDValidity: validity, Counts: mailbox.Counts{UIDNext: next}}
	})
}

// onUpstream moves the user to a backend.
func (w *world) onUpstream() {
	w.Close()
	o := w.o
	w.user = mailbox.UpstreamUser(w.user.Name, w.user.Account)
	o.User = func(context.Context, string) (mailbox.User, error) { return w.user, nil }
	o.CanWatch = func(string) bool { return true }
	o.Watch = func(string, []string) {}
	o.Folder = w.outside.folder
	w.Service = w.node(o)
	synctest.Wait()
}

// watched reports the newest mail of the user's present account.
func (w *world) watched(folder string) {
	m := w.mail(folder, "")
	w.outside.set(func(o *outside) {
		m.Account, m.Mailbox.UIDValidity, m.Message.UID = o.inbox.Account, o.inbox.UIDValidity, uint32(o.inbox.Counts.UIDNext)
		o.inbox.Counts.UIDNext++
	})
	w.report(m)
}

// shows checks the state of the first device in the list.
func (w *world) shows(want Suspension) {
	w.Helper()
	list, err := w.List(w.Context(), w.user)
	if err != nil || len(list) == 0 || list[0].Suspended != want {
		w.Fatalf("%+v, %v; want the state %q", list, err, want)
	}
}

func TestLockedInSource(t *testing.T) {
	inWorld(t, func(w *world) {
		w.ntfy("t", "")
		w.sourceSays(mailbox.NoPerm)
		w.arrive("secret")
		w.after(time.Minute, "t")
		w.shows(Locked)
		w.sourceAllows()
		w.after(time.Hour, "t")
		w.shows("")
		w.arrive("one")
		w.after(time.Second, "t", "New mail")
	})
}

func TestSourceOutageDelays(t *testing.T) {
	inWorld(t, func(w *world) {
		w.ntfy("t", "")
		w.sourceSays(mailbox.Unavailable)
		w.arrive("one")
		w.after(time.Minute, "t")
		w.sourceAllows()
		w.after(time.Minute, "t", "New mail")
	})
}

// TestRemovedFromSource: the next owner of the name gets the same account, but not its devices.
func TestRemovedFromSource(t *testing.T) {
	for _, withMail := range []bool{true, false} {
		inWorld(t, func(w *world) {
			d := w.ntfy("t", "")
			w.sourceSays(mailbox.NonExistent)
			if withMail {
				w.arrive("secret")
				w.after(time.Minute, "t")
			} else {
				w.after(reviewEvery, "t")
			}
			if err := w.Resume(w.Context(), w.user); mailbox.KindOf(err) != mailbox.Cannot {
				w.Errorf("resuming the devices of a missing user: %v", err)
			}
			w.sourceAllows()
			w.must(w.Test(w.Context(), w.user, d.ID))
			w.arrive("secret")
			w.after(time.Minute, "t", "Test")
			w.shows(UserRemoved)
			w.must(w.Resume(w.Context(), w.user))
			w.arrive("one")
			w.after(time.Second, "t", "Test", "New mail")
		})
	}
}

func TestReplacedAccount(t *testing.T) {
	for _, tt := range []struct {
		folder   string
		validity uint32
		next     imap.UID
	}{{"INBOX", 8, 90}, {"Work", 8, 90}, {"INBOX", 7, 1}, {"Work", 7, 1}} {
		inWorld(t, func(w *world) {
			w.onUpstream()
			w.setInbox(1, 7, 50)
			w.follow("t", tt.folder)
			w.watched(tt.folder)
			w.after(time.Second, "t", "New mail")

			w.setInbox(1, tt.validity, tt.next)
			w.watched(tt.folder)
			w.after(time.Minute, "t", "New mail")
			w.setInbox(1, tt.validity, 100) // the new account has caught up
			w.watched(tt.folder)
			w.after(time.Minute, "t", "New mail")
			w.shows(AccountReplaced)

			w.follow("new", tt.folder)
			w.watched(tt.folder)
			w.after(time.Second, "new", "New mail")
			w.after(time.Minute, "t", "New mail")

			w.must(w.Resume(w.Context(), w.user))
			w.watched(tt.folder)
			w.after(time.Second, "t", "New mail", "New mail")
		})
	}
}

// TestSameAccount: neither an outage nor a move suspends a device, and mail in INBOX needs no
// login.
func TestSameAccount(t *testing.T) {
	inWorld(t, func(w *world) {
		w.onUpstream()
		w.setInbox(1, 7, 50)
		w.follow("t", "INBOX", "Work")
		w.outside.set(func(o *outside) { o.fault = errors.New("login refused") })
		w.watched("INBOX")
		w.after(time.Second, "t", "New mail")
		w.watched("Work")
		w.watched("INBOX")
		w.after(time.Minute, "t", "New mail")
		w.outside.set(func(o *outside) { o.fault = nil })
		w.after(time.Minute, "t", "New mail", "2 new mails")

		w.setInbox(2, 9, 1)
		w.watched("INBOX")
		w.after(time.Second, "t", "New mail", "2 new mails", "New mail")
		w.setInbox(2, 10, 1)
		w.shows(AccountReplaced)
	})
}

// TestUnidentifiedDevice: a device from an earlier version belongs to the account at the next
// start.
func TestUnidentifiedDevice(t *testing.T) {
	inWorld(t, func(w *world) {
		w.ntfy("t", "")
		w.setInbox(1, 7, 50)
		w.onUpstream()
		w.setInbox(1, 8, 1)
		w.watched("INBOX")
		w.after(time.Minute, "t")
	})
}

// TestAppleRegistersAgain: only the first registration, and one that ends a suspension, cost a
// login.
func TestAppleRegistersAgain(t *testing.T) {
	inWorld(t, func(w *world) {
		w.onUpstream()
		w.setInbox(1, 7, 50)
		w.register(deviceToken)
		w.register(deviceToken)
		if w.outside.logins != 1 {
			w.Errorf("%d logins", w.outside.logins)
		}
		w.setInbox(1, 8, 1)
		w.watched("INBOX")
		w.after(time.Minute, deviceToken)
		w.register(deviceToken)
		w.watched("INBOX")
		w.after(time.Second, deviceToken, "1")
	})
}

func TestRefusedToken(t *testing.T) {
	for _, status := range []int{http.StatusUnauthorized, http.StatusForbidden} {
		inWorld(t, func(w *world) {
			d := w.ntfy("t", "")
			w.phones.Answer("t", phone.Refuse(status, ""))
			asked := func(want int) {
				w.Helper()
				for range 3 {
					w.arrive("one")
					w.after(time.Minute, "t")
				}
				if got := w.phones.Asked("t"); got != want {
					w.Fatalf("%d requests, want %d", got, want)
				}
				w.shows(TokenRefused)
			}
			asked(1)
			w.must(w.editDevices(w.Context(), w.user.Account, func(d *Device) { d.SuspendedAt = d.SuspendedAt.Add(-refusalPause) }))
			asked(2)
			for range 100 {
				if w.Test(w.Context(), w.user, d.ID) == nil {
					w.Fatal("the test was accepted")
				}
			}
			asked(2 + retestBurst)

			w.phones.Answer("t", nil)
			w.must(w.Test(w.Context(), w.user, d.ID))
			w.shows("")
		})
	}
}

// TestNewTokenDuringARefusal: the refusal of the old token does not suspend the device with the new
// one.
func TestNewTokenDuringARefusal(t *testing.T) {
	inWorld(t, func(w *world) {
		w.ntfy("t", "")
		w.phones.Answer("t", func(out http.ResponseWriter, _ *http.Request) {
			_, err := w.Add(w.Context(), w.user, Device{Kind: Ntfy, Topic: "t", Token: "new", Folders: []string{"INBOX"}})
			w.must(err)
			out.WriteHeader(http.StatusUnauthorized)
		})
		w.arrive("one")
		w.after(time.Minute, "t")
		w.shows("")
	})
}

// TestRefusalKeepsOtherSuspensions: a refusal ends by itself, so it must not replace a lasting
// reason.
func TestRefusalKeepsOtherSuspensions(t *testing.T) {
	inWorld(t, func(w *world) {
		d := w.ntfy("t", "")
		w.sourceSays(mailbox.NonExistent)
		w.shows(UserRemoved)
		w.sourceAllows()
		w.phones.Answer("t", phone.Refuse(http.StatusForbidden, ""))
		if w.Test(w.Context(), w.user, d.ID) == nil {
			w.Error("the test was accepted")
		}
		w.shows(UserRemoved)
	})
}

// TestOperatorsFaults: answers that concern the server or the certificate suspend no device.
func TestOperatorsFaults(t *testing.T) {
	inWorld(t, func(w *world) {
		w.register(deviceToken)
		w.ntfy("t", "")
		w.phones.Answer(deviceToken, phone.Refuse(http.StatusForbidden, "BadCertificate"))
		w.phones.Answer("t", phone.Refuse(http.StatusNotFound, ""))
		for range 2 {
			w.arrive("one")
			w.after(time.Minute, "t")
		}
		if apple, ntfy := w.phones.Asked(deviceToken), w.phones.Asked("t"); apple != 2 || ntfy != 2 {
			w.Errorf("%d and %d requests", apple, ntfy)
		}
	})
}
