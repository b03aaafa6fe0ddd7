package upstream

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/proxy/connpool/scheduler"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// selects changes f so that its method begin selects the mailbox with this name, as real syncers
// do.
func selects(f *countingSyncer, name string) *countingSyncer {
	f.beginOf = func(ctx context.Context, c *imapclient.Conn) error {
		s := imapclient.Select{Mailbox: name, ReadOnly: true}
		if err := c.Do(ctx, &s); err != nil {
			return err
		}
		if !s.NoUIDValidity && s.UIDValidity != 7 {
			return ErrUIDValidity
		}
		return nil
	}
	return f
}

// TestWatcherFaults checks each of these faults of a server. During the fault the watcher must not
// try too often. After the fault it must work again.
func TestWatcherFaults(t *testing.T) {
	for name, fault := range map[string]struct {
		command, reply string
	}{
		"garbage in EXAMINE":      {"EXAMINE", "* \x01\x02 (((\n"},
		"garbage in IDLE":         {"IDLE", "+ idling\n* 99999999999999999999 EXISTS\n"},
		"BYE in EXAMINE":          {"EXAMINE", "* BYE I am going\n"},
		"BYE in IDLE":             {"IDLE", "+ idling\n* BYE I am going\n"},
		"silence in EXAMINE":      {"EXAMINE", "* OK wait\n"},
		"no continuation of IDLE": {"IDLE", "* OK wait\n"},
		"NO to EXAMINE":           {"EXAMINE", "$ NO [UNAVAILABLE] later\n"},
		"in use":                  {"EXAMINE", "$ NO [INUSE] somebody else has it\n"},
		"the wrong tag":           {"EXAMINE", "x OK done\n"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				testwait.LimitBubble(t)
				ill := true
				s := newScriptedServer(t, func(s *scriptedServer) {
					s.reply = func(command string) string {
						if ill && strings.HasPrefix(command, fault.command) {
							return fault.reply
						}
						return ""
					}
				})
				f := selects(&countingSyncer{server: 100}, "INBOX")
				w, n := s.watch(f)
				synctest.Sleep(10 * time.Minute)
				if n := f.count(&f.begins); n < 3 || n > 160 {
					t.Errorf("%d attempts in ten minutes", n)
				}
				if strings.HasPrefix(fault.command, "EXAMINE") && (len(n.abilities) == 0 || slices.Contains(n.abilities, true)) {
					t.Errorf("able: %v", n.abilities)
				}
				if len(n.ended) > 0 {
					t.Errorf("the mailbox is reported as gone: %v", n.ended)
				}
				s.set(func() { ill = false })
				f.change()
				synctest.Sleep(2*s.o.BackoffMax + 2*time.Minute)
				same(t, "able at last", n.abilities[len(n.abilities)-1], true)
				if c, at, err := w.requestResync(t.Context(), nil); c != nil || at.modseq != 101 || err != nil {
					t.Errorf("resync: %v at %d, %v", c, at.modseq, err)
				}
				synctest.Sleep(scheduler.Settle)
				_, idle := s.count()
				same(t, "in IDLE", idle, 1)
			})
		})
	}
}

// TestWatcherEnds checks that a watcher reports a deleted or replaced mailbox once, answers waiting
// calls of resync, and ends.
func TestWatcherEnds(t *testing.T) {
	for name, c := range map[string]struct {
		examine, list string
		want          mailbox.EventKind
	}{
		"deleted":                {"$ NO [NONEXISTENT] no such mailbox\n", "", mailbox.EventDeleted},
		"forbidden":              {"$ NO [NOPERM] not for you\n", "", mailbox.EventDeleted},
		"NO, and not listed":     {"$ NO sorry\n", "* LIST () \"/\" other\n$ OK\n", mailbox.EventDeleted},
		"NO, and not selectable": {"$ NO sorry\n", "* LIST (\\NOSELECT) \"/\" Work\n$ OK\n", mailbox.EventDeleted},
		"NO, but listed":         {"$ NO sorry\n", "* LIST () \"/\" Work\n$ OK\n", 0},
		"INBOX is not listed":    {"$ NO sorry\n", "$ OK\n", 0},
		"NO, and no list":        {"$ NO sorry\n", "$ NO sorry\n", 0},
		"another UIDVALIDITY":    {"* OK [UIDVALIDITY 8] valid\n$ OK\n", "", mailbox.EventUIDValidityChanged},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				testwait.LimitBubble(t)
				gone := false
				s := newScriptedServer(t, func(s *scriptedServer) {
					s.reply = func(command string) string {
						switch {
						case gone && strings.HasPrefix(command, "EXAMINE"):
							return c.examine
						case strings.HasPrefix(command, "LIST"):
							return c.list
						}
						return ""
					}
				})
				watched := "Work"
				if strings.HasPrefix(name, mailbox.Inbox) {
					watched = mailbox.Inbox
				}
				w, n := s.watchNamed(watched, selects(&countingSyncer{server: 100}, watched))
				synctest.Wait()
				s.set(func() {
					gone = true
					for _, nc := range s.conns {
						nc.HangUp()
					}
				})
				synctest.Wait()
				_, _, err := w.requestResync(t.Context(), nil)
				if err == nil {
					t.Error("a resync at a mailbox that is gone has succeeded")
				}
				synctest.Wait()
				if c.want == 0 {
					same(t, "ended", n.ended, []mailbox.EventKind(nil))
					return
				}
				same(t, "ended", n.ended, []mailbox.EventKind{c.want})
				<-w.done
			})
		})
	}
}

// TestWatcherStops checks how soon a watcher ends after its method stop was called: immediately in
// IDLE and during a back-off, and within 5 seconds if the server does not answer DONE or EXAMINE.
func TestWatcherStops(t *testing.T) {
	for name, c := range map[string]struct {
		command, reply string
		at             time.Duration // time of the stop
		most           time.Duration
		kept           int // idle connections left
	}{
		"in IDLE":                {at: time.Minute, kept: 1},
		"DONE is not answered":   {command: "DONE", reply: "* OK wait\n", at: time.Minute, most: 5 * time.Second},
		"EXAMINE takes for ever": {command: "EXAMINE", reply: "* OK wait\n", at: 2 * time.Second, most: 5 * time.Second, kept: 1},
		"during a back-off":      {command: "EXAMINE", reply: "$ NO [INUSE]\n", at: time.Minute, kept: 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				testwait.LimitBubble(t)
				s := newScriptedServer(t, func(s *scriptedServer) {
					s.reply = func(command string) string {
						if c.command != "" && strings.HasPrefix(command, c.command) {
							return c.reply
						}
						return ""
					}
				})
				w, n := s.watch(selects(&countingSyncer{server: 100}, "INBOX"))
				synctest.Sleep(c.at)
				looked := make(chan error, 1)
				begun := time.Now()
				go func() {
					_, _, err := w.requestResync(t.Context(), nil)
					looked <- err
				}()
				if c.command != "" {
					synctest.Wait() // without this wait a resync in IDLE may or may not be answered
				}
				w.stop()
				if err := <-looked; c.command != "" && err == nil {
					t.Error("a resync was served")
				}
				<-w.done
				if d := time.Since(begun); d > c.most {
					t.Errorf("stopped after %v", d)
				}
				open, idle := s.count()
				same(t, "connections", []int{open, idle}, []int{c.kept, 0})
				same(t, "gone", n.ended, []mailbox.EventKind(nil))
				same(t, "watching", s.server.Stats().Watching, 0)
			})
		})
	}
}

// TestLateDone checks a server that answers DONE only after 40 seconds. A call of resync may time
// out, but the change must be published later, on the same connection.
func TestLateDone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		s := newScriptedServer(t, func(s *scriptedServer) {
			s.reply = func(command string) string {
				if command != "DONE" {
					return ""
				}
				nc, tag := s.conns[0], s.idleTag
				time.AfterFunc(40*time.Second, func() { nc.Send("* 6 EXISTS\r\n" + tag + " OK late\r\n") })
				return "* OK wait\n"
			}
		})
		f := &countingSyncer{server: 100}
		w, n := s.watch(f)
		synctest.Sleep(time.Second)
		n.take()
		f.change()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, _, err := w.requestResync(ctx, nil); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("resync: %v", err)
		}
		synctest.Sleep(time.Minute)
		same(t, "published", n.take(), []string{"100-101"})
		same(t, "connections made", s.dials, 1)
	})
}

// TestPolling checks that a server without IDLE is polled less and less often while nothing
// happens, and often again after a change.
func TestPolling(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		exists := ""
		s := newScriptedServer(t, func(s *scriptedServer) {
			s.caps = "UIDPLUS"
			s.reply = func(command string) string {
				if command == "NOOP" && exists != "" {
					defer func() { exists = "" }()
					return exists + "$ OK\n"
				}
				return ""
			}
		})
		f := &countingSyncer{server: 100}
		_, n := s.watch(f)
		synctest.Sleep(time.Hour)
		same(t, "at first", n.take(), []string{"hint 100"})
		if got := s.heard("NOOP"); got < 100 || got > 150 {
			t.Errorf("asked %d times in an hour, want some 120", got)
		}
		f.change()
		s.set(func() { exists = "* 5 EXISTS\n" })
		told := n.take()
		for begun := time.Now(); len(told) == 0 && time.Since(begun) < 2*s.o.PollMax; told = n.take() {
			synctest.Sleep(time.Second)
		}
		same(t, "published", told, []string{"100-101"})
		s.heard("")
		synctest.Sleep(15 * time.Second)
		if got := s.heard("NOOP"); got < 3 || got > 7 {
			t.Errorf("asked %d times in 15 seconds after news, want some 4", got)
		}
		if n := f.count(&f.full); n < 11 || n > 12 {
			t.Errorf("%d full comparisons in an hour, want one every five minutes", n)
		}
	})
}

// TestIdleRefused checks that a server that refuses IDLE is polled. If a server ends IDLE
// immediately, the watcher must pause before the next IDLE.
func TestIdleRefused(t *testing.T) {
	for name, answer := range map[string]string{"refused": "$ NO not now\n", "ended immediately": "+ idling\n$ OK enough\n"} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				testwait.LimitBubble(t)
				s := newScriptedServer(t, func(s *scriptedServer) {
					s.o.CompareInterval = 0
					s.reply = func(command string) string {
						if command == "IDLE" {
							return answer
						}
						return ""
					}
				})
				f := &countingSyncer{server: 100}
				w, _ := s.watch(f)
				synctest.Sleep(time.Minute)
				if n := s.heard("IDLE"); n < 1 || n > 31 {
					t.Errorf("IDLE %d times in a minute", n)
				}
				f.change()
				if c, _, err := w.requestResync(t.Context(), nil); err != nil || c == nil {
					t.Errorf("resync: %v, %v", c, err)
				}
			})
		})
	}
}

// A failingSyncer fails in one refresh.
type failingSyncer struct {
	countingSyncer
	failNext atomic.Bool
}

func (f *failingSyncer) refresh(ctx context.Context, c *imapclient.Conn, scope refreshScope, written imap.UIDSet) (*mailbox.Change, error) {
	if f.failNext.Swap(false) {
		return nil, errors.New("the resync has failed")
	}
	return f.countingSyncer.refresh(ctx, c, scope, written)
}

// TestFailedResyncKeepsItsCallers: the next attempt answers them.
func TestFailedResyncKeepsItsCallers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		s := newScriptedServer(t, nil)
		f := &failingSyncer{server: 100}
		w, _ := s.watch(f)
		synctest.Sleep(time.Second)
		f.change()
		f.failNext.Store(true)
		ctx, cancel := context.WithTimeout(t.Context(), confirmTimeout)
		defer cancel()
		_, at, err := w.requestResync(ctx, nil)
		same(t, "resync", []any{at.modseq, err, f.failNext.Load()}, []any{101, nil, false})
	})
}
