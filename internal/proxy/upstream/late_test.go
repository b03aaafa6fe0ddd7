package upstream

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/testsupport/imaptest"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/internal/tracker"
	"github.com/starling-mail/starling/mailbox"
)

// A lateServer is a mailbox on a server that behaves like Dovecot. Each connection sees new flags
// of known messages immediately, but new messages only after EXAMINE or NOOP.
type lateServer struct {
	server *scriptedServer
	modseq int
	added  []int                  // mod-sequences of the arrival of messages 1, 2, ...
	flags  []int                  // mod-sequences of their flags
	shown  map[*imaptest.Conn]int // number of messages that a connection knows
	told   map[*imaptest.Conn]int // mod-sequence up to which a connection has been told of changes

	before string // another client makes a change before each command with this prefix
	left   int    // number of such changes left
}

// change adds a message, and then changes the flags of message 1.
func (l *lateServer) change() {
	l.modseq++
	l.added, l.flags = append(l.added, l.modseq), append(l.flags, l.modseq)
	l.modseq++
	l.flags[0] = l.modseq
}

func (l *lateServer) answer(command string) string {
	if l.left > 0 && strings.HasPrefix(command, l.before) {
		l.left--
		l.change()
	}
	c := l.server.speaker
	switch {
	case strings.HasPrefix(command, "EXAMINE"), command == "NOOP":
		shown, told := l.shown[c], l.told[c]
		l.shown[c], l.told[c] = len(l.added), l.modseq
		if command == "NOOP" {
			news := ""
			if l.shown[c] != shown {
				news = fmt.Sprintf("* %d EXISTS\n", l.shown[c])
			}
			return news + l.rows(c, 1, fmt.Sprint(told)) + "$ OK\n"
		}
		changed := ""
		if _, args, ok := strings.Cut(command, "QRESYNC (7 "); ok {
			changed = l.rows(c, 1, args)
		}
		return fmt.Sprintf("* %d EXISTS\n* OK [UIDVALIDITY 7] x\n* OK [UIDNEXT %d] x\n* OK [HIGHESTMODSEQ %d] x\n%s$ OK done\n",
			l.shown[c], l.shown[c]+1, l.modseq, changed)
	case strings.HasPrefix(command, "STATUS"):
		n := len(l.added)
		return fmt.Sprintf("* STATUS INBOX (MESSAGES %d UIDNEXT %d UIDVALIDITY 7 UNSEEN 0 HIGHESTMODSEQ %d)\n$ OK\n", n, n+1, l.modseq)
	case strings.HasPrefix(command, "UID SEARCH RETURN (ALL)"):
		return fmt.Sprintf("* ESEARCH UID ALL 1:%d\n$ OK\n", l.shown[c])
	case strings.HasPrefix(command, "UID FETCH"):
		_, since, _ := strings.Cut(command, "CHANGEDSINCE ")
		from := 1
		_, _ = fmt.Sscanf(command, "UID FETCH %d", &from)
		return l.rows(c, from, since) + "$ OK\n"
	}
	return ""
}

// rows returns FETCH responses for the messages that the connection sees, beginning at minUID. It
// omits messages whose flags have not changed after the mod-sequence at the start of text.
func (l *lateServer) rows(c *imaptest.Conn, minUID int, text string) (rows string) {
	since := 0
	_, _ = fmt.Sscan(strings.Trim(text, "()"), &since)
	for i, m := range l.flags[:l.shown[c]] {
		if m > since && i+1 >= minUID {
			rows += fmt.Sprintf("* %d FETCH (UID %d MODSEQ (%d) FLAGS (f%d))\n", i+1, i+1, m, m)
		}
	}
	return rows
}

// TestLateMessage lets a message arrive before any command of a node, followed by new flags of
// another message. All sessions must see the new message. In the end they must have the same flags
// as the server.
func TestLateMessage(t *testing.T) {
	native, own := "ESEARCH CONDSTORE QRESYNC ENABLE", "ESEARCH"
	for i, before := range []string{"EXAMINE", "UID FETCH", "UID SEARCH", "STATUS", "NOOP", "EXAMINE", "UID FETCH", "NOOP"} {
		caps := native
		if i > 4 {
			caps = own
		}
		for left := 1; left <= 12; left++ {
			synctest.Test(t, func(t *testing.T) {
				testwait.LimitBubble(t)
				l := &lateServer{modseq: 5, added: []int{1, 2, 3, 4, 5}, flags: []int{1, 2, 3, 4, 5}, shown: map[*imaptest.Conn]int{}, told: map[*imaptest.Conn]int{}}
				l.server = newLoginServer(t, caps, func(command string) string {
					if strings.HasPrefix(command, "ENABLE") {
						return "* ENABLED QRESYNC\n$ OK\n"
					}
					return l.answer(command)
				})
				s := openTestStore(t, options(l.server.o.Dialer))
				defer s.Close()
				s.login()
				trackers := tracker.New(tracker.Options{Store: s.Store, Bus: s.bus, Log: zerolog.Nop()})
				defer trackers.Close()
				id := s.traits().Backend.TrackedID(s.lookup(mailbox.Inbox).ID)
				for range 3 { // later sessions use the tracker's data from the first one
					l.server.set(func() { l.before, l.left = before, left })
					v, err := trackers.OpenAs(s.Context(), id, mailbox.AccountID{}, &liveSession{news: make(chan struct{}, 1)})
					if err != nil {
						t.Fatal(err)
					}
					defer v.Close()
					for range 4 {
						v.Select()
						if _, err := v.Flags(t.Context(), imap.UIDSet{{Start: 1, Stop: 1<<32 - 1}}, nil); err != nil {
							t.Fatal(err)
						}
					}
					l.server.set(func() { l.left = 0 })
					time.Sleep(time.Minute) // long enough for polls
					v.Select()
					rows, err := v.Flags(t.Context(), imap.UIDSet{{Start: 1, Stop: 1<<32 - 1}}, nil)
					var got, want []string
					for _, r := range rows {
						got = append(got, fmt.Sprint(r.UID, r.Flags.KeywordList()))
					}
					for i, m := range l.flags {
						want = append(want, fmt.Sprint(i+1, []string{fmt.Sprint("f", m)}))
					}
					if err != nil || !slices.Equal(got, want) {
						t.Errorf("%s: %d changes before %s:\ngot  %s, %v\nwant %s", caps, left, before, got, err, want)
					}
				}
			})
		}
	}
}
