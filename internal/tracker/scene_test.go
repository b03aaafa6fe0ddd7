package tracker

import (
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
)

// A scene is a world with one client. The client knows the messages 1 to 3, which have no flags.
type scene struct {
	*testing.T
	*world
	c *client
	v *View
	t *tracker
}

// inScenes runs each function in a scene of its own.
func inScenes(t *testing.T, scenes map[string]func(s *scene)) {
	for name, f := range scenes {
		t.Run(name, func(t *testing.T) { inScene(t, f) })
	}
}

func inScene(t *testing.T, f func(s *scene)) {
	inWorld(t, func(t *testing.T, w *world) {
		w.store.add(3, 0)
		c := openClient(t, w.set, w.store)
		w.network = nil
		clear(w.store.reads)
		f(&scene{T: t, world: w, c: c, v: c.view, t: c.view.t})
	})
}

// send delivers a Change.
func (s *scene) send(c *mailbox.Change) *mailbox.Change {
	s.bus.Publish([]mailbox.Event{mailbox.ChangeEvent(c)})
	return c
}

// flag changes the flags of messages, and delivers the Change.
func (s *scene) flag(flag imap.Flag, uids ...imap.UID) *mailbox.Change {
	return s.send(s.store.flag(uids, flag))
}

// flush returns the first Update that the client would get.
func (s *scene) flush() (u Update) {
	s.Helper()
	s.must(s.v.Flush(s.Context(), true, 100, &u))
	return u
}

// catchUp checks that the client learns the store's state.
func (s *scene) catchUp() {
	s.Helper()
	s.c.flush(s, true, 100)
	s.c.same(s)
}

func (s *scene) flags(uids ...imap.UID) ([]FlagRow, error) {
	return s.v.Flags(s.Context(), imap.UIDSetNum(uids...), nil)
}

// once calls f before or after the next read of this kind.
func (s *scene) once(when, op string, f func()) {
	hook := func(read string) {
		if read == op {
			s.store.hook(nil, nil)
			f()
		}
	}
	if when == "before" {
		s.store.hook(hook, nil)
	} else {
		s.store.hook(nil, hook)
	}
}

// locked calls f with the tracker's lock.
func (s *scene) locked(f func()) {
	s.t.mu.Lock()
	defer s.t.mu.Unlock()
	f()
}

func (s *scene) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *scene) want(subject string, got, want any) {
	s.Helper()
	if got != want {
		s.Errorf("%s: got %v, want %v", subject, got, want)
	}
}

func (s *scene) wantReads(op string, want int) {
	s.Helper()
	s.want("calls of "+op, s.store.count(op), want)
}

// uidsFrom returns the UIDs from first to last.
func uidsFrom(first, last imap.UID) []imap.UID {
	uids, _ := imap.UIDSet{{Start: first, Stop: last}}.Nums()
	return uids
}

var errDown = &mailbox.Error{Kind: mailbox.Unavailable, Text: "down"}
