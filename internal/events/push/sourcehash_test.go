package push

import (
	"context"
	"testing"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/mailbox"
)

// TestSourceHash: only a device with the hash depends on the source, and an outage changes nothing.
func TestSourceHash(t *testing.T) {
	outage := &mailbox.Error{Kind: mailbox.Unavailable}
	for _, c := range []struct {
		state     auth.SourceState
		err       error
		allowed   bool
		devices   int
		suspended Suspension
	}{
		{state: auth.SourceSame, allowed: true, devices: 2},
		{state: auth.SourceChanged, devices: 1},
		{state: auth.SourceLacksUser, devices: 2, suspended: UserRemoved},
		{state: auth.SourceChanged, err: outage, devices: 2},
	} {
		inWorld(t, func(w *world) {
			o := w.o
			o.CompareSource = func(context.Context, string, string) (auth.SourceState, error) { return c.state, c.err }
			s := New(o)
			defer s.Close()
			w.ntfy("issued", "")
			own, err := s.Add(w.Context(), w.user, Device{Kind: Ntfy, Topic: "own", Folders: []string{"INBOX"}, SourceHash: "hash"})
			w.must(err)
			_, allowed, err := s.recipient(noticeKey{w.user.Account, own.ID}, &notice{})
			if allowed != c.allowed || err != c.err {
				w.Errorf("%+v: allowed is %t, %v", c, allowed, err)
			}
			list, err := s.List(w.Context(), w.user)
			w.must(err)
			if len(list) != c.devices || list[0].Suspended != "" || list[len(list)-1].Suspended != c.suspended || own.SourceHash != "" {
				w.Errorf("%+v: %+v", c, list)
			}
		})
	}
}
