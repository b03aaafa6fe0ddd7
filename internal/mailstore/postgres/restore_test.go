package postgres

import (
	"errors"
	"path/filepath"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/e2e/pgtest"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// restore replaces the server's data by its backup.
func restore(t *testing.T, p *pgtest.Server) {
	t.Helper()
	for _, step := range []func() error{p.Stop, p.Restore, p.Run} {
		if err := step(); err != nil {
			t.Fatal(err)
		}
	}
}

// TestRestoredBaseBackup restores an old base backup, which has the same identity and timeline as
// the server. One node still knows the lost state: it has kept running, or has recorded the state
// in Options.TraceFile. Either this node stored the lost mail itself, or it only read the feed. In
// all cases, no UID that clients know may be used again, and all nodes must work as usual
// afterwards.
func TestRestoredBaseBackup(t *testing.T) {
	p := start(t)
	defer p.Close()
	for name, c := range map[string]struct {
		running, reads bool
	}{
		"running writer": {running: true},
		"running reader": {running: true, reads: true},
		"stopped writer": {},
		"stopped reader": {reads: true},
	} {
		t.Run(name, func(t *testing.T) {
			create(t, p, t.Name(), "template0")
			shared := blobs(t)
			o := Options{URL: p.URL(t.Name()), Blobs: shared, MaintainEvery: time.Hour}
			writer := open(t, o)
			_, inbox := addAccount(t, writer, "ada")
			add(t, writer, inbox, mail(1, 500))
			o.TraceFile = filepath.Join(t.TempDir(), "trace")
			node := writer
			if c.reads {
				node = open(t, o)
			}
			if err := p.Backup(); err != nil {
				t.Fatal(err)
			}
			if !c.running && !c.reads {
				node = open(t, o)
			}
			last := add(t, node, inbox, mail(2, 500))
			if c.reads {
				last = add(t, writer, inbox, mail(3, 500))
				if _, err := node.FeedEnd(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
			told, err := node.Snapshot(t.Context(), inbox)
			if err != nil {
				t.Fatal(err)
			}
			cursor, err := node.FeedEnd(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			if !c.running {
				if err := node.Close(); err != nil {
					t.Fatal(err)
				}
			}
			restore(t, p)
			if !c.running {
				node = open(t, o)
			}

			next := add(t, node, inbox, mail(4, 500))
			if next <= last {
				t.Errorf("next UID is %d, clients know %d", next, last)
			}
			is, err := node.Snapshot(t.Context(), inbox)
			if err != nil {
				t.Fatal(err)
			}
			if is.ModSeq <= told.ModSeq || is.Floor <= told.ModSeq || is.UIDValidity != told.UIDValidity {
				t.Errorf("after the restore the mailbox is %+v, before it was %+v", is, told)
			}
			if _, ok, err := node.ChangesSince(t.Context(), inbox, told.ModSeq); ok || err != nil {
				t.Errorf("changes since a lost ModSeq: %v, %v", ok, err)
			}
			if _, _, err := node.ReadFeed(t.Context(), cursor, 10); mailbox.KindOf(err) != mailbox.NonExistent {
				t.Errorf("the feed from a lost cursor: %v", err)
			}
			var page mailstore.Page
			if err := node.Page(t.Context(), inbox, imap.UIDSet{{Start: 1, Stop: maxUID}}, mailstore.FieldFlags, 100, &page); err != nil {
				t.Fatal(err)
			}
			if len(page.Rows) != 2 || page.Rows[0].ModSeq <= told.ModSeq {
				t.Errorf("messages %+v, clients know modseq %d", page.Rows, told.ModSeq)
			}
			// The UIDs must not jump again for other connections, for other nodes, or after a
			// restart of the server.
			if err := p.Stop(); err != nil {
				t.Fatal(err)
			}
			if err := p.Run(); err != nil {
				t.Fatal(err)
			}
			for _, s := range []*Store{node, open(t, Options{URL: o.URL, Blobs: shared}), writer} {
				if s == writer && !c.running && !c.reads {
					continue // it is closed
				}
				if uid := add(t, s, inbox, mail(5, 500)); uid != next+1 {
					t.Errorf("UID %d after %d", uid, next)
				}
				next++
			}
		})
	}
}

// TestNodeWithoutTrace: UIDs jump once if the server may be a restored copy, and never if a node has
// used it since its start.
func TestNodeWithoutTrace(t *testing.T) {
	p := start(t)
	defer p.Close()
	create(t, p, t.Name(), "template0")
	o := Options{URL: p.URL(t.Name()), Blobs: blobs(t), NoMaintenance: true}
	var inbox mailbox.ID
	withNewNode := func(work func(*Store)) (uidNext imap.UID) {
		t.Helper()
		s := open(t, o)
		work(s)
		snapshot, err := s.Snapshot(t.Context(), inbox)
		if err := errors.Join(err, s.Close()); err != nil {
			t.Fatal(err)
		}
		return snapshot.Counts.UIDNext
	}
	idle := func(*Store) {}
	withNewNode(func(s *Store) { _, inbox = addAccount(t, s, "ada") })
	if err := p.Backup(); err != nil {
		t.Fatal(err)
	}
	if next := withNewNode(func(s *Store) { add(t, s, inbox, mail(1, 500)) }); next != 2 {
		t.Errorf("UIDNEXT is %d without a restart of the server", next)
	}
	restore(t, p)
	for start := range 3 {
		if next := withNewNode(idle); next != 1+uidJump {
			t.Errorf("UIDNEXT is %d at start %d after the restore, want one jump", next, start)
		}
	}
}
