package upstream

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// TestReportsSaveCommands: a watcher asks only for the data that the server's reports lack. The mailbox
// begins with three messages, UIDNEXT 10 and the mod-sequence 50.
func TestReportsSaveCommands(t *testing.T) {
	row := func(number, uid, modseq int) string {
		return fmt.Sprintf("* %d FETCH (UID %d MODSEQ (%d) FLAGS (\\Seen))\n", number, uid, modseq)
	}
	highest := func(modseq int) string { return fmt.Sprintf("* OK [HIGHESTMODSEQ %d] x\n", modseq) }
	const done = "$ OK\n"
	cases := map[string]struct {
		report   string
		fetches  []string // the answers in order
		examined string
		want     string // the published changes
		commands string
	}{
		"flags": {
			report: row(1, 1, 51) + row(2, 2, 52),
			want:   "50-52 added  flags 1:2 expunged  of 3",
		},
		"a repeated EXISTS": {report: "* 3 EXISTS\n"},
		"flags after a gap": {
			report:   row(2, 2, 52),
			fetches:  []string{row(1, 1, 51) + row(2, 2, 52) + done},
			want:     "50-52 added  flags 1:2 expunged  of 3",
			commands: "FETCH",
		},
		"more flags in one transaction than the syncer keeps": {
			report:   strings.Repeat(row(1, 1, 51), maxReportedRows) + row(2, 2, 51),
			fetches:  []string{row(1, 1, 51) + row(2, 2, 51) + done},
			want:     "50-51 added  flags 1:2 expunged  of 3",
			commands: "FETCH",
		},
		"flags without UID": {
			report:   "* 2 FETCH (MODSEQ (51) FLAGS (\\Seen))\n",
			fetches:  []string{row(2, 2, 51) + done},
			want:     "50-51 added  flags 2 expunged  of 3",
			commands: "FETCH",
		},
		"a new message": {
			report:   "* 4 EXISTS\n" + highest(51),
			fetches:  []string{row(4, 10, 51) + done},
			want:     "50-51 added 10 flags 10 expunged  of 4",
			commands: "FETCH",
		},
		"flags and an expunge in one transaction": {
			report:   row(1, 1, 51) + "* VANISHED 2\n" + highest(51),
			fetches:  []string{"* VANISHED (EARLIER) 2\n" + row(1, 1, 51) + done},
			want:     "50-51 added  flags 1 expunged 2 of 2",
			commands: "FETCH",
		},
		"a new message during the FETCH": {
			report: "* 4 EXISTS\n" + highest(51),
			fetches: []string{
				row(4, 10, 51) + "* 5 EXISTS\n" + highest(52) + done,
				row(4, 10, 51) + row(5, 11, 52) + done,
			},
			want:     "50-52 added 10:11 flags 10:11 expunged  of 5",
			commands: "FETCH FETCH",
		},
		"flags that are ahead of a hidden message": {
			report:   row(1, 1, 52),
			fetches:  []string{row(1, 1, 54) + done},
			examined: row(1, 1, 54) + row(4, 10, 53) + strings.Replace(examined(54, 11), "3 EXISTS", "4 EXISTS", 1),
			want:     "50-54 added 10 flags 1,10 expunged  of 4",
			commands: "FETCH EXAMINE",
		},
		"a new message without a mod-sequence": {
			report:   "* 4 EXISTS\n",
			examined: row(4, 10, 53) + strings.Replace(examined(53, 11), "3 EXISTS", "4 EXISTS", 1),
			want:     "50-53 added 10 flags 10 expunged  of 4",
			commands: "EXAMINE",
		},
		"a refused FETCH": {
			report:   row(1, 1, 52),
			fetches:  []string{"$ NO no\n"},
			examined: row(1, 1, 52) + examined(52, 10),
			want:     "50-52 added  flags 1 expunged  of 3",
			commands: "FETCH EXAMINE",
		},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				testwait.LimitBubble(t)
				answer := examined(50, 10)
				var commands []string
				s := newScriptedServer(t, func(s *scriptedServer) {
					s.caps = "ESEARCH QRESYNC IDLE"
					s.reply = func(command string) string {
						verb := strings.Fields(strings.TrimPrefix(command, "UID "))[0]
						if verb != "IDLE" && verb != "DONE" {
							commands = append(commands, verb)
						}
						if verb == "EXAMINE" {
							return answer
						}
						if verb != "FETCH" || len(c.fetches) == 0 {
							return ""
						}
						next := c.fetches[0]
						c.fetches = c.fetches[1:]
						return next
					}
				})
				n, h := s.numbered()
				n.box.session.noCounts = true
				w := s.startWatcher(h, n.box, n.newSyncer())
				defer func() {
					w.stop()
					<-w.done
				}()
				synctest.Sleep(300 * time.Millisecond)
				h.take()
				s.set(func() {
					answer = c.examined
					commands = nil
				})
				s.tell(strings.TrimSuffix(c.report, "\n"))
				synctest.Sleep(200 * time.Millisecond)
				same(t, "changes", describeChanges(h), c.want)
				s.set(func() { same(t, "commands", strings.Join(commands, " "), c.commands) })
			})
		})
	}
}

func describeChanges(h *recordingHost) string {
	h.mu.Lock()
	defer h.mu.Unlock()
	var texts []string
	for _, e := range h.published {
		c := e.Change
		var flagged mailbox.FlagChange
		for _, f := range c.Flags {
			flagged.UIDs.AddSet(f.UIDs)
		}
		texts = append(texts, fmt.Sprintf("%d-%d added %v flags %v expunged %v of %d",
			c.Prev, c.ModSeq, c.Added, flagged.UIDs, c.Expunged, c.Counts.Messages))
	}
	return strings.Join(texts, "; ")
}
