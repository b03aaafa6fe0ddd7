package upstream

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
)

// TestEffectFollowsKnownModSeq: the answer to STORE becomes a Change only if no other change can lie
// between it and the known state.
func TestEffectFollowsKnownModSeq(t *testing.T) {
	for name, c := range map[string]struct {
		uid    imap.UID
		modseq mailbox.ModSeq
		want   bool
	}{
		"next":            {3, 11, true},
		"after a gap":     {3, 12, false},
		"unknown message": {5, 11, false},
		"other message":   {1, 11, false},
	} {
		w := flagWriter{native: true, known: 10, next: 5, uids: uidRange(3, 9), rows: []conn.Row{{UID: c.uid, ModSeq: c.modseq, HasFlags: true}}}
		e, _ := w.effect(&box{})
		same(t, name, e != nil, c.want)
	}
	n := &nativeSource{counted: 9}
	known, _ := n.adopt(&effect{Change: mailbox.Change{Prev: 10, ModSeq: 11}})
	same(t, "the leader lacks a change", known, false)
}

// TestEffectIsCountedOnce: if a client's STORE comes between an EXAMINE and its STATUS, the counts
// already contain its effect.
func TestEffectIsCountedOnce(t *testing.T) {
	readers := map[string]func(ctx context.Context, s *scriptedServer, n *nativeSource) error{
		"snapshot": func(ctx context.Context, _ *scriptedServer, n *nativeSource) error {
			_, err := n.snapshot(ctx)
			return err
		},
		"changes": func(ctx context.Context, _ *scriptedServer, n *nativeSource) error {
			_, _, err := n.changesSince(ctx, 40)
			return err
		},
		"watcher": func(ctx context.Context, s *scriptedServer, n *nativeSource) error {
			lease, err := s.user.Get(ctx, n.box.want(true))
			if err != nil {
				return err
			}
			defer lease.Release()
			_, err = n.newSyncer().begin(ctx, lease.Conn)
			return err
		},
	}
	cases := []struct {
		name        string
		status      string
		wantApplied bool
	}{
		{"before STORE", "* STATUS INBOX (MESSAGES 3 UIDNEXT 4 UNSEEN 1 HIGHESTMODSEQ 50)\n$ OK\n", true},
		{"after STORE", "* STATUS INBOX (MESSAGES 3 UIDNEXT 4 UNSEEN 2 HIGHESTMODSEQ 51)\n$ OK\n", false},
		{"refused", "$ NO busy\n", false},
	}
	for reader, read := range readers {
		for _, c := range cases {
			t.Run(reader+" with STATUS "+c.name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					s := answering(t, map[string]string{
						"EXAMINE":                     examined(50, 4),
						"UID SEARCH RETURN (ALL) ALL": "* ESEARCH UID ALL 1:3\n$ OK\n",
						"STATUS":                      c.status,
					})
					n, _ := s.numbered()
					if err := read(t.Context(), s, n); err != nil {
						t.Fatal(err)
					}
					change, _ := n.applyEffect(&effect{Change: mailbox.Change{Prev: 50, ModSeq: 51}, unseen: 1})
					same(t, "applied", change != nil, c.wantApplied)
					if change != nil {
						same(t, "unseen", change.Counts.Unseen, 2)
					}
				})
			})
		}
	}
}
