package postgres

import (
	"bytes"
	"context"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/e2e/pgtest"
	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/internal/tracker"
	"github.com/starling-mail/starling/mailbox"
)

// silent is a watcher that ignores changes.
type silent struct{}

func (silent) Changed() {}

// watched opens a View of a mailbox and selects it.
func watched(t *testing.T, set *tracker.Set, box mailbox.ID) *tracker.View {
	t.Helper()
	v, err := set.OpenAs(t.Context(), box, mailbox.AccountID{}, silent{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(v.Close)
	v.Select()
	return v
}

// away ends all connections to a database and refuses new ones.
func away(t *testing.T, p *pgtest.Server, database string) {
	t.Helper()
	exec(t, p.URL("postgres"), `ALTER DATABASE "`+database+`" ALLOW_CONNECTIONS false`)
	exec(t, p.URL("postgres"), `SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE datname = '`+database+`'`)
}

// TestRestore replaces the database of two running nodes by an older dump. Changes since the dump
// are lost, but no UID or ModSeq that clients know may be used again. Sessions of a mailbox that
// has lost changes get BYE, and the trackers count this. Sessions of other mailboxes continue with
// the right numbers.
func TestRestore(t *testing.T) {
	url := database(t)
	name := url[strings.LastIndexByte(url, '/')+1 : strings.IndexByte(url, '?')]
	bus := eventbus.New(eventbus.Options{})
	defer bus.Close(context.Background())
	shared := blobs(t)
	s := open(t, Options{URL: url, Blobs: shared, Publish: bus.Publish})
	other := open(t, Options{URL: url, Blobs: shared})
	a, inbox := addAccount(t, s, "ada")
	calm, err := s.Create(t.Context(), a, "calm", nil)
	if err != nil {
		t.Fatal(err)
	}
	for n := range 5 {
		add(t, s, inbox, mail(n, 500))
		add(t, s, calm.ID, mail(n, 500))
	}
	set := tracker.New(tracker.Options{Store: s, Bus: bus})
	defer set.Close()
	dump, err := server.Tool("pg_dump", name).Output()
	if err != nil {
		t.Fatal(err)
	}

	// The dump does not have these changes.
	if _, err := s.Expunge(t.Context(), inbox, imap.UIDSet{{Start: 1, Stop: 5}}); err != nil {
		t.Fatal(err)
	}
	last := add(t, s, inbox, mail(6, 500))
	if _, err := s.UpdateFlags(t.Context(), inbox, imap.UIDSet{{Start: 2, Stop: 3}}, mailstore.FlagUpdate{Op: imap.StoreFlagsAdd, Flags: mailbox.NewFlags(imap.FlagFlagged)}); err != nil {
		t.Fatal(err)
	}
	lost, kept := watched(t, set, inbox), watched(t, set, calm.ID)
	told, err := s.Snapshot(t.Context(), inbox)
	if err != nil {
		t.Fatal(err)
	}
	cursor, err := s.FeedEnd(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	create(t, server.Server, name+"-restored", "template0")
	load := server.Tool("psql", "-q", "-v", "ON_ERROR_STOP=1", name+"-restored")
	load.Stdin = bytes.NewReader(dump)
	if out, err := load.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	away(t, server.Server, name)
	exec(t, server.URL("postgres"), `ALTER DATABASE "`+name+`" RENAME TO "`+name+`-lost"`)
	if _, err := try(s, inbox, mail(7, 500)); mailbox.KindOf(err) != mailbox.Unavailable {
		t.Errorf("append without a database: %v", err)
	}
	exec(t, server.URL("postgres"), `ALTER DATABASE "`+name+`-restored" RENAME TO "`+name+`"`)

	// The other node writes first. It knows only the old row of the mailbox.
	uid := add(t, other, inbox, mail(8, 500))
	if uid <= last+1000 {
		t.Errorf("next UID after the restore is %d, clients know %d", uid, last)
	}
	is, err := s.Snapshot(t.Context(), inbox)
	if err != nil {
		t.Fatal(err)
	}
	if is.ModSeq <= told.ModSeq || is.Line == told.Line || is.UIDValidity != told.UIDValidity || is.Floor <= told.ModSeq {
		t.Errorf("after the restore the mailbox is %+v, before it was %+v", is, told)
	}
	// Changes since a lost state are not available.
	if _, ok, err := s.ChangesSince(t.Context(), inbox, told.ModSeq); ok || err != nil {
		t.Errorf("changes since a lost ModSeq: %v, %v", ok, err)
	}
	if _, _, err := s.ReadFeed(t.Context(), cursor, 10); mailbox.KindOf(err) != mailbox.NonExistent {
		t.Errorf("the feed from a lost cursor: %v", err)
	}
	var p mailstore.Page
	if err := s.Page(t.Context(), inbox, imap.UIDSet{{Start: 1, Stop: maxUID}}, mailstore.FieldFlags, 100, &p); err != nil {
		t.Fatal(err)
	}
	for _, r := range p.Rows {
		if r.ModSeq <= told.ModSeq || r.Flags.System != 0 {
			t.Errorf("message %d has modseq %d, clients know %d", r.UID, r.ModSeq, told.ModSeq)
		}
	}
	before := told.ModSeq
	flagged, err := s.UpdateFlags(t.Context(), inbox, imap.UIDSet{{Start: 1, Stop: 1}},
		mailstore.FlagUpdate{Op: imap.StoreFlagsAdd, Flags: mailbox.NewFlags(imap.FlagSeen), UnchangedSince: &before})
	if err != nil || flagged.Change != nil || len(flagged.Modified) != 1 {
		t.Errorf("conditional change with a lost ModSeq: %+v, %v", flagged, err)
	}

	// The feed makes the nodes compare open mailboxes with the store.
	add(t, s, calm.ID, mail(9, 500))
	add(t, s, inbox, mail(9, 500))
	var u tracker.Update
	eventually(t, func() bool { return lost.Flush(t.Context(), true, 100, &u) == nil && u.Gone != nil })
	if k := mailbox.KindOf(u.Gone); k != mailbox.Corrupt {
		t.Errorf("the session whose mailbox has lost something: %v", u.Gone)
	}
	eventually(t, func() bool { return kept.Flush(t.Context(), true, 100, &u) == nil && u.Exists == 6 })
	if u.Gone != nil || len(u.Expunged) > 0 {
		t.Errorf("the session whose mailbox has lost nothing: %+v", u)
	}
	if n, ok := kept.Number(3); !ok || n != 3 {
		t.Errorf("message 3 has number %d", n)
	}
	if n := set.Stats().SetBack; n != 1 {
		t.Errorf("%d mailboxes have lost changes, want 1", n)
	}
	if list := check(t, other, true); len(list) > 0 {
		t.Errorf("after the restore: %+v", list)
	}

	// This restore leaves no sign in the database. But the mailbox now has a lower ModSeq than the
	// session, so the session must end.
	v := watched(t, set, calm.ID)
	exec(t, url, `UPDATE mailboxes SET modseq = modseq - 1, uidnext = uidnext - 1 WHERE name = 'calm'`)
	bus.Publish([]mailbox.Event{{Kind: mailbox.EventChanged, Account: a, Mailbox: calm.ID, Change: &mailbox.Change{Mailbox: calm.ID, Account: a, Line: is.Line, Truncated: true, Prev: v.ModSeq(), ModSeq: v.ModSeq() + 1}}})
	eventually(t, func() bool { return v.Flush(t.Context(), true, 100, &u) == nil && u.Gone != nil })
	if n := set.Stats().SetBack; n != 2 {
		t.Errorf("%d mailboxes have lost changes, want 2", n)
	}
}

// TestDeclaredRestore declares a restore by hand. The UIDs must jump ahead when the next node
// connects, but only once.
func TestDeclaredRestore(t *testing.T) {
	o := Options{URL: database(t), Blobs: blobs(t), MaintainEvery: time.Hour}
	s := open(t, o)
	_, inbox := addAccount(t, s, "ada")
	last := add(t, s, inbox, mail(1, 100))
	exec(t, o.URL, `UPDATE store SET life = 'restored'`)
	uid := add(t, open(t, o), inbox, mail(2, 100))
	if uid != last+1+uidJump {
		t.Errorf("UID %d after %d", uid, last)
	}
	if next := add(t, open(t, o), inbox, mail(3, 100)); next != uid+1 {
		t.Errorf("UID %d after %d", next, uid)
	}
}

// TestFailOver kills the primary during many writes, and promotes the synchronous standby. The
// nodes must find the new primary by themselves. No acknowledged message may be lost.
func TestFailOver(t *testing.T) {
	primary := start(t, "synchronous_standby_names=*")
	defer primary.Close()
	const local = "&synchronous_commit=local" // does not wait for the standby, which starts later
	exec(t, primary.URL("postgres")+local, `CREATE DATABASE mail`)
	standby, err := primary.Standby()
	if err != nil {
		t.Fatal(err)
	}
	defer standby.Close()
	u, err := url.Parse(primary.URL("mail"))
	if err != nil {
		t.Fatal(err)
	}
	u.Host += "," + standby.Addr()
	u.RawQuery += "&target_session_attrs=read-write"
	s := open(t, Options{URL: u.String(), ResolveTimeout: 5 * time.Second})
	_, inbox := addAccount(t, s, "ada")
	l := newLedger()
	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			for ctx.Err() == nil {
				if l.append(s, inbox) != nil {
					testwait.Pace(ctx, 5*time.Millisecond)
				}
			}
		})
	}
	eventually(t, func() bool { l.mu.Lock(); defer l.mu.Unlock(); return len(l.done) > 100 })
	if err := primary.Kill(); err != nil {
		t.Fatal(err)
	}
	exec(t, standby.URL("postgres"), `SELECT pg_promote()`)
	l.resumes(t, s, inbox)
	stop()
	wg.Wait()
	l.compare(t, s, inbox)
	if list := check(t, s, true); len(list) > 0 {
		t.Errorf("after the fail-over: %+v", list)
	}
}
