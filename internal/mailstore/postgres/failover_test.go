//go:build linux

package postgres

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/e2e/pgtest"
	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/mailbox"
)

// A pair is a primary and its asynchronous standby.
type pair struct {
	t            *testing.T
	old, standby *pgtest.Server
	blobs        blob.Store
}

func startPair(t *testing.T) *pair {
	t.Helper()
	p := &pair{t: t, old: start(t), blobs: blobs(t)}
	t.Cleanup(func() { p.old.Close() })
	p.standby = p.addStandby()
	return p
}

func (p *pair) addStandby() *pgtest.Server {
	p.t.Helper()
	standby, err := p.old.Standby("fsync=off")
	if err != nil {
		p.t.Fatal(err)
	}
	p.t.Cleanup(func() { standby.Close() })
	eventually(p.t, func() bool {
		return one[bool](p.t, standby.URL("postgres"), `SELECT EXISTS (SELECT FROM pg_stat_wal_receiver WHERE status = 'streaming')`)
	})
	return standby
}

// options returns the options of a node whose URL lists the servers.
func (p *pair) options(servers ...*pgtest.Server) Options {
	var hosts []string
	for _, s := range servers {
		hosts = append(hosts, s.Addr())
	}
	return Options{URL: strings.Replace(p.old.URL("postgres"), p.old.Addr(), strings.Join(hosts, ","), 1) + "&target_session_attrs=read-write",
		Blobs: p.blobs, Connections: 4, MaintainEvery: time.Hour, TraceFile: filepath.Join(p.t.TempDir(), "trace"),
		Log: zerolog.New(p.t.Output())}
}

func (p *pair) node() *Store { return open(p.t, p.options(p.old, p.standby)) }

// catchUp waits until the standby has all commits.
func (p *pair) catchUp(standby *pgtest.Server) {
	p.t.Helper()
	end := one[string](p.t, p.old.URL("postgres"), `SELECT pg_current_wal_lsn()::text`)
	eventually(p.t, func() bool {
		return one[bool](p.t, standby.URL("postgres"), `SELECT pg_last_wal_replay_lsn() >= '`+end+`'`)
	})
}

// detach keeps all later commits from the standby.
func (p *pair) detach() {
	p.t.Helper()
	p.catchUp(p.standby)
	exec(p.t, p.standby.URL("postgres"), `ALTER SYSTEM SET primary_conninfo = ''`)
	exec(p.t, p.standby.URL("postgres"), `SELECT pg_reload_conf()`)
	eventually(p.t, func() bool {
		return one[int](p.t, p.old.URL("postgres"), `SELECT count(*) FROM pg_stat_replication`) == 0
	})
}

func (p *pair) promote(standby *pgtest.Server) {
	p.t.Helper()
	exec(p.t, standby.URL("postgres"), `SELECT pg_promote()`)
}

func (p *pair) switchOver() {
	p.t.Helper()
	if err := p.old.Stop(); err != nil {
		p.t.Fatal(err)
	}
	p.promote(p.standby)
}

// halt ends a node's heartbeats and probes.
func halt(s *Store) {
	s.stop()
	s.tasks.Wait()
}

func timelineOf(s *Store) uint64 { return s.trace.latest().Rank.Timeline }

func messagesOn(t *testing.T, s *pgtest.Server) int {
	t.Helper()
	return one[int](t, s.URL("postgres"), `SELECT count(*) FROM messages`)
}

// refusesServer checks that a node does not start, and names the operator's remedy.
func refusesServer(t *testing.T, o Options) {
	t.Helper()
	s, err := Open(t.Context(), o)
	if err == nil {
		s.Close()
	}
	if mailbox.KindOf(err) != mailbox.Unavailable || !strings.Contains(err.Error(), "UPDATE store SET life = 'restored'") {
		t.Errorf("opening an outdated server: %v", err)
	}
}

// TestDeposedPrimary promotes the standby while the primary goes on accepting writes. All nodes
// must leave the old primary by themselves, and return only when an operator says so.
func TestDeposedPrimary(t *testing.T) {
	t.Parallel()
	p := startPair(t)
	listed := p.node()
	// The address of this node moves to the new primary, as a DNS name does.
	moving, url := between(t, p.old.URL("postgres"))
	moved := open(t, Options{URL: url, Blobs: p.blobs, MaintainEvery: time.Hour})
	cutOff := open(t, p.options(p.old)) // it cannot reach the new primary
	_, inbox := addAccount(t, listed, "ada")
	p.detach()
	lost := add(t, listed, inbox, mail(1, 100))

	// Ready would not do: a new connection finds the mark up to a probe before the open ones are closed.
	connections := cutOff.primary.currentSockets()
	p.promote(p.standby)
	moving.redirect(p.standby.Addr())
	eventually(t, func() bool {
		return timelineOf(listed) == 2 && timelineOf(moved) == 2 && connections.ctx.Err() != nil
	})
	if cutOff.Ready(t.Context()) == nil {
		t.Error("a node is ready on the deposed primary")
	}
	var last imap.UID
	for _, s := range []*Store{listed, moved, p.node()} {
		if last = add(t, s, inbox, mail(2, 100)); last <= lost {
			t.Errorf("UID %d after the lost UID %d", last, lost)
		}
	}
	if _, err := try(cutOff, inbox, mail(3, 100)); mailbox.KindOf(err) != mailbox.Unavailable {
		t.Errorf("append to the deposed primary: %v", err)
	}
	if old, promoted := messagesOn(t, p.old), messagesOn(t, p.standby); old != 1 || promoted != 3 {
		t.Errorf("the old primary has %d messages, the new one %d", old, promoted)
	}

	// Without the new primary, a new node goes by the mark, and a restarted one by its file.
	if err := p.standby.Stop(); err != nil {
		t.Fatal(err)
	}
	refusesServer(t, p.options(p.old, p.standby))
	for _, s := range []*Store{listed, moved, cutOff} {
		s.Close()
	}
	exec(t, p.old.URL("postgres"), `UPDATE store SET deposed = ''`)
	refusesServer(t, listed.o)

	exec(t, p.old.URL("postgres"), `UPDATE store SET life = 'restored'`)
	if err := p.standby.Run(); err != nil { // the operator's word counts more than its timeline
		t.Fatal(err)
	}
	if uid := add(t, open(t, listed.o), inbox, mail(4, 100)); uid <= last || messagesOn(t, p.old) != 2 {
		t.Errorf("UID %d after %d; the chosen server has %d messages", uid, last, messagesOn(t, p.old))
	}
}

// TestTwoPromotions promotes a second standby to the same timeline. Nodes stay with the first one.
func TestTwoPromotions(t *testing.T) {
	t.Parallel()
	p := startPair(t)
	second := p.addStandby()
	s := open(t, p.options(second, p.old, p.standby))
	_, inbox := addAccount(t, s, "ada")
	p.switchOver()
	add(t, s, inbox, mail(1, 100))
	p.promote(second)
	s.pool.Reset()
	add(t, s, inbox, mail(2, 100))
	add(t, open(t, p.options(second, p.old, p.standby)), inbox, mail(3, 100))
	if n := messagesOn(t, p.standby); n != 3 {
		t.Errorf("the first promoted server has %d messages", n)
	}
}

// TestFrozenPrimary suspends the primary while all connections wait for it. After the promotion,
// no request may wait for its timeout.
func TestFrozenPrimary(t *testing.T) {
	t.Parallel()
	p := startPair(t)
	o := p.options(p.old, p.standby)
	o.Timeout = time.Hour
	s := open(t, o)
	_, inbox := addAccount(t, s, "ada")
	l := newLedger()
	l.resumes(t, s, inbox)
	p.catchUp(p.standby)
	thaw, err := pgtest.Freeze(p.old.Pid())
	if err != nil {
		t.Fatal(err)
	}
	defer thaw()
	var calls sync.WaitGroup
	calls.Go(func() { l.append(s, inbox) })
	for range 2 * o.Connections {
		calls.Go(func() {
			if _, err := s.Snapshot(t.Context(), inbox); err != nil {
				t.Error(err)
			}
		})
	}
	p.promote(p.standby)
	begun := time.Now()
	calls.Wait()
	l.resumes(t, s, inbox)
	t.Logf("writes resumed %v after the promotion", time.Since(begun))
	l.compare(t, s, inbox)
}

// TestSameTimeline replaces a silent server by one with the same disks, as managed services do.
func TestSameTimeline(t *testing.T) {
	t.Parallel()
	p := start(t)
	defer p.Close()
	silent, hidden := between(t, p.URL("postgres"))
	moving, url := between(t, hidden)
	s := open(t, Options{URL: url, Timeout: time.Hour})
	_, inbox := addAccount(t, s, "ada")
	defer silent.hold()()
	if err := errors.Join(p.Kill(), p.Run()); err != nil {
		t.Fatal(err)
	}
	var read sync.WaitGroup
	read.Go(func() {
		if _, err := s.Snapshot(t.Context(), inbox); err != nil {
			t.Error(err)
		}
	})
	moving.redirect(p.Addr())
	read.Wait()
}

// TestSwitchOver stops the primary during many writes of two nodes, and promotes the standby. No
// write may fail, and nothing that clients or durable groups can see may change.
func TestSwitchOver(t *testing.T) {
	t.Parallel()
	p := startPair(t)
	o := p.options(p.old, p.standby)
	o.confirmWait = time.Minute // the machine may be busy
	nodes := []*Store{open(t, o), open(t, o)}
	p.node().Close() // nobody waits for a node that has stopped
	eventually(t, func() bool { return one[int](t, p.old.URL("postgres"), `SELECT count(*) FROM witnesses`) == len(nodes) })
	_, inbox := addAccount(t, nodes[0], "ada")
	cursor, err := nodes[0].FeedEnd(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	line := nodes[0].line.Load()
	l := newLedger()
	ctx, stop := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stop()
	for i := range 4 {
		writers.Go(func() {
			for ctx.Err() == nil {
				if err := l.append(nodes[i%2], inbox); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	eventually(t, func() bool { l.mu.Lock(); defer l.mu.Unlock(); return len(l.done) > 20 })
	p.switchOver()
	l.resumes(t, nodes[0], inbox)
	stop()
	writers.Wait()
	snap, err := nodes[1].Snapshot(t.Context(), inbox)
	if err != nil {
		t.Fatal(err)
	}
	if snap.Line != line || int(snap.Counts.UIDNext) != len(l.done)+1 || snap.Floor != 0 {
		t.Errorf("after %d messages in Line %d: %+v", len(l.done), line, snap)
	}
	if events, _, err := nodes[1].ReadFeed(t.Context(), cursor, 1<<20); err != nil || len(events) != len(l.done) {
		t.Errorf("%d events for %d messages: %v", len(events), len(l.done), err)
	}
	l.compare(t, nodes[0], inbox)
}

// A node that stops removes its row also if it has no connection left. Otherwise numbers would jump
// at a switch-over directly afterwards.
func TestLeaveWithoutConnection(t *testing.T) {
	t.Parallel()
	url := database(t)
	s := open(t, Options{URL: url})
	halt(s)
	s.pool.Reset()
	eventually(t, func() bool {
		s.leave()
		return one[int](t, url, `SELECT count(*) FROM witnesses`) == 0
	})
}

// TestUnprovenSwitchOver shuts the primary down in order, but the node that connects first cannot
// know that nothing was lost. Numbers must jump.
func TestUnprovenSwitchOver(t *testing.T) {
	t.Parallel()
	for name, prepare := range map[string]func(p *pair, s *Store, inbox mailbox.ID){
		"another node has a lost commit and dies": func(p *pair, _ *Store, inbox mailbox.ID) {
			other := p.node()
			halt(other)
			p.detach()
			add(p.t, other, inbox, mail(2, 100))
		},
		"a node has come and gone unknown to the standby": func(p *pair, s *Store, inbox mailbox.ID) {
			p.detach()
			other := p.node()
			add(p.t, other, inbox, mail(2, 100))
			other.Close()
			if err := s.heartbeat(p.t.Context()); err != nil {
				p.t.Fatal(err)
			}
		},
		"a lost commit is not the one with the highest number": func(p *pair, s *Store, inbox mailbox.ID) {
			_, other := addAccount(p.t, s, "bob")
			if err := s.write(p.t.Context(), &request{op: "test", boxes: []mailbox.ID{inbox}, reads: true, run: func(t *tx) error {
				t.extendIdleTimeout()
				b, err := t.box("test", inbox)
				if err != nil {
					return err
				}
				add(p.t, s, other, mail(2, 100))
				p.detach()
				t.conclude(b, t.next(b))
				return nil
			}}); err != nil {
				p.t.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := startPair(t)
			s := p.node()
			halt(s)
			_, inbox := addAccount(t, s, "ada")
			prepare(p, s, inbox)
			p.switchOver()
			var uid imap.UID
			eventually(t, func() bool {
				c, err := try(s, inbox, mail(3, 100))
				if err == nil {
					uid = c.Added[0].Start
				}
				return err == nil
			})
			if uid <= uidJump {
				t.Errorf("UID %d: there was no jump", uid)
			}
		})
	}
}
