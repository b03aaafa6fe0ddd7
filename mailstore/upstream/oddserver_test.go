package upstream

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/starling-mail/starling/imapserver/imaptest"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
)

// oddServer runs f with a Store in front of a server with the mailboxes INBOX and Other. reply
// returns its unusual answers.
func oddServer(t *testing.T, caps string, reply func(command string) string, change func(*ServerOptions), f func(s *testStore, st *scriptedServer)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		st := newLoginServer(t, caps, reply)
		o := options(st.o.Dialer)
		if change != nil {
			change(&o)
		}
		s := openTestStore(t, o)
		defer s.Close()
		f(s, st)
	})
}

// newLoginServer returns a scriptedServer for a Store that logs in itself.
func newLoginServer(t *testing.T, caps string, reply func(command string) string) *scriptedServer {
	st := &scriptedServer{t: t, caps: caps, idles: map[*imaptest.Conn]string{}}
	st.o.Dialer = &conn.Dialer{Addr: "mail.example.org:143", Security: conn.Plain, Limits: conn.DefaultLimits(),
		Timeouts: conn.DefaultTimeouts(), Connect: st.connect}
	st.reply = func(command string) string {
		if reply != nil {
			if text := reply(command); text != "" {
				return text
			}
		}
		switch verb, rest, _ := strings.Cut(command, " "); verb {
		case "SELECT", "EXAMINE":
			return "* 3 EXISTS\n* OK [UIDVALIDITY 7] valid\n$ OK done\n"
		case "STATUS":
			name, _, _ := strings.Cut(rest, " ")
			return "* STATUS " + name + " (MESSAGES 3 UIDNEXT 10 UIDVALIDITY 7 UNSEEN 1)\n$ OK done\n"
		case "LIST":
			return "* LIST () \"/\" INBOX\n$ OK done\n"
		}
		return ""
	}
	return st
}

// came returns the commands received since the last call.
func (s *scriptedServer) came() (lines []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	lines, s.lines = s.lines, nil
	return lines
}
