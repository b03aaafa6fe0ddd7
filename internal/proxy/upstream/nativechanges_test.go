package upstream

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// TestChangeDuringFetchOfChanges: the answer to a FETCH lacks the changes that the server reports only at its end.
// That holds even if the server has sent their mod-sequence before.
func TestChangeDuringFetchOfChanges(t *testing.T) {
	const (
		arrival     = "* 4 FETCH (UID 10 MODSEQ (51) FLAGS ())\n"
		replacement = "* 3 FETCH (UID 10 MODSEQ (52) FLAGS ())\n"
		removal     = "* VANISHED (EARLIER) 2\n"
	)
	for name, c := range map[string]struct {
		modseq   int      // before the first FETCH
		answers  []string // to each FETCH
		rows     int
		vanished string
	}{
		"no change":                         {50, []string{""}, 0, ""},
		"new mail":                          {50, []string{"* 4 EXISTS\n* OK [HIGHESTMODSEQ 51] x\n", arrival}, 1, ""},
		"new mail after its mod-sequence":   {51, []string{"* 4 EXISTS\n* OK [HIGHESTMODSEQ 51] x\n", arrival}, 1, ""},
		"an expunge":                        {50, []string{"* VANISHED 2\n* OK [HIGHESTMODSEQ 51] x\n", removal}, 0, "2"},
		"an expunge after its mod-sequence": {51, []string{"* VANISHED 2\n* OK [HIGHESTMODSEQ 51] x\n", removal}, 0, "2"},
		"both":                              {50, []string{"* VANISHED 2\n* 3 EXISTS\n* OK [HIGHESTMODSEQ 52] x\n", removal + replacement}, 1, "2"},
	} {
		synctest.Test(t, func(t *testing.T) {
			testwait.LimitBubble(t)
			fetches := 0
			s := newScriptedServer(t, func(s *scriptedServer) {
				s.caps = "QRESYNC"
				s.reply = func(command string) string {
					switch {
					case strings.HasPrefix(command, "EXAMINE"):
						return examined(c.modseq, 10)
					case strings.HasPrefix(command, "UID FETCH"):
						fetches++
						return c.answers[min(fetches, len(c.answers))-1] + "$ OK\n"
					}
					return ""
				}
			})
			n, _ := s.numbered()
			var got *imapclient.Select
			err := n.box.session.Run(t.Context(), n.box.want(true).need(), func(backend *imapclient.Conn) error {
				err := backend.Do(t.Context(), &imapclient.Select{Mailbox: "INBOX", ReadOnly: true})
				if err == nil {
					got, err = n.fetchChanges(t.Context(), backend, 49)
				}
				return err
			})
			if got == nil {
				t.Fatalf("%s: no changes, and the error %v", name, err)
			}
			same(t, name+": rows", len(got.Changed), c.rows)
			same(t, name+": vanished", got.Vanished.String(), c.vanished)
			same(t, name+": commands", fetches, len(c.answers))
		})
	}
}
