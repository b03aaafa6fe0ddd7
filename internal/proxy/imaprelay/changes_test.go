package imaprelay

import (
	"slices"
	"strings"
	"testing"
)

// TestHintNeedsChange runs sessions that begin in the mailbox A. Each step has a command, its untagged
// responses and perhaps its status, separated by "|". hinted are the mailboxes of the last step's hints.
func TestHintNeedsChange(t *testing.T) {
	const setDeleted = `STORE 1 +FLAGS.SILENT (\deleted)`
	long := strings.Repeat("x", maxLine-lineTail-len(`* 1 FETCH (FLAGS ( \Del`))
	for _, tt := range []struct {
		steps  []string
		hinted string
	}{
		{[]string{"EXPUNGE"}, ""},
		{[]string{"EXPUNGE|* 3 EXISTS"}, ""},
		{[]string{"EXPUNGE|* 1 EXPUNGE"}, "A"},
		{[]string{"EXPUNGE|* 1 EXPUNGE|NO"}, "A"},
		{[]string{"UID EXPUNGE 1:*"}, ""},
		{[]string{"UID EXPUNGE 1:*|* VANISHED 1"}, "A"},
		{[]string{"NOOP|* 1 EXPUNGE", "EXPUNGE"}, ""},

		{[]string{"FETCH 1 RFC822|* 1 FETCH (RFC822 {5}\r\n\\Seen)"}, ""},
		{[]string{"FETCH 1 RFC822|* 1 FETCH (RFC822 {1}\r\nx FLAGS (\\Seen))"}, "A"},
		{[]string{`UID FETCH 1 BODY[]|* 1 UIDFETCH (BODY[] "" FLAGS (\SEEN))`}, "A"},
		{[]string{`FETCH 1 (FLAGS BODY.PEEK[])|* 1 FETCH (FLAGS (\Seen))`}, ""},
		{[]string{"EXAMINE A", `FETCH 1 (FLAGS BODY[])|* 1 FETCH (FLAGS (\Seen))`}, ""},

		{[]string{`STORE 1 +FLAGS (\Seen)`}, ""},
		{[]string{`UID STORE 1 (UNCHANGEDSINCE 3) -flags (\Seen)`}, ""},
		{[]string{`STORE 1 -FLAGS (\Seen)|* 1 FETCH (FLAGS ())`}, "A"},
		{[]string{`STORE 1 +FLAGS.SILENT (flags)`}, "A"},
		{[]string{`STORE 1 +FLAGS.SILENT (x)|NO`}, ""},
		{[]string{`STORE 1 +X-GM-LABELS (x)`}, "A"},

		{[]string{"UID MOVE 9 B"}, ""},
		{[]string{"UID MOVE 9 B|* 1 EXPUNGE"}, "A B"},
		{[]string{"MOVE 9 B|* OK [COPYUID 1 9 1] moved"}, "A B"},
		{[]string{"COPY 9 B"}, "B"},
		{[]string{`DELETE ""`}, ""},
		{[]string{"UNSELECT", setDeleted}, ""},
		{[]string{"FETCH 1 BODY[]|* 1 FETCH (FLAGS (" + long + ` \Seen ` + long + "))"}, "A"},

		{[]string{"CLOSE"}, ""},
		{[]string{`SELECT A|* FLAGS (\Deleted)|* OK [PERMANENTFLAGS (\Deleted)] x`, "CLOSE"}, ""},
		{[]string{"FETCH 1 BODY.PEEK[]|* 1 FETCH (BODY[] {8}\r\n\\Deleted)", "CLOSE"}, ""},
		{[]string{`STORE 1 +FLAGS.SILENT (\Seen)`, "CLOSE"}, ""},
		{[]string{setDeleted, "CLOSE"}, "A"},
		{[]string{setDeleted, "CLOSE|NO"}, ""},
		{[]string{setDeleted, "UNSELECT"}, ""},
		{[]string{setDeleted, "APPEND B {1+}\r\nx", "SELECT B", "CLOSE"}, ""},
		{[]string{"SEARCH DELETED|* 3 EXISTS", "CLOSE"}, ""},
		{[]string{setDeleted, "EXAMINE A", "CLOSE"}, ""},
		{[]string{setDeleted, "SELECT B", "CLOSE"}, ""},
		{[]string{setDeleted, "SELECT B", "CLOSE", "SELECT A", "CLOSE"}, "A"},
		{[]string{setDeleted, "CLOSE", "SELECT A", "CLOSE"}, ""},
		{[]string{setDeleted, "COPY 1 B", "SELECT B", "CLOSE"}, "B"},
		{[]string{"COPY 1 B", "SELECT B", "CLOSE"}, ""},
		{[]string{"APPEND B (\\Deleted) {1+}\r\nx", "SELECT B", "CLOSE"}, "B"},
		{[]string{"APPEND B {8+}\r\n\\Deleted", "SELECT B", "CLOSE"}, ""},
		{[]string{`NOOP|* 1 FETCH (FLAGS (\Seen \Deleted))`, "CLOSE"}, "A"},
		{[]string{"NOOP|* 1 FETCH (FLAGS (" + long + ` \Deleted ` + long + "))", "CLOSE"}, "A"},
		{[]string{`SELECT B (QRESYNC (1 1))|* 1 FETCH (FLAGS (\Deleted))`, "CLOSE"}, "B"},
		{[]string{"SEARCH DELETED|* SEARCH 1", "CLOSE"}, "A"},
		{[]string{"SEARCH DELETED|* SEARCH", "CLOSE"}, ""},
		{[]string{"UID SEARCH UNDELETED NOT DELETED|* SEARCH 1", "CLOSE"}, ""},
	} {
		var m Machine
		var r recorder
		m.Begin(&r, &Login{})
		for _, step := range slices.Concat([]string{"SELECT A"}, tt.steps) {
			r.notes = nil
			step, refused := strings.CutSuffix(step, "|NO")
			lines := strings.Split(step, "|")
			if refused {
				lines = append(lines, "t NO failed")
			} else {
				lines = append(lines, "t OK done")
			}
			m.FromClient(nil, []byte("t "+lines[0]+"\r\n"))
			m.FromBackend(nil, []byte(strings.Join(lines[1:], "\r\n")+"\r\n"))
		}
		var hinted []string
		for _, note := range r.notes {
			if words := strings.Fields(note); words[0] == "changed" {
				hinted = append(hinted, words[1])
			}
		}
		if got := strings.Join(hinted, " "); got != tt.hinted {
			t.Errorf("%.90q: got hints for %q, want %q", tt.steps, got, tt.hinted)
		}
	}
}

func TestMarkedMailboxesAreLimited(t *testing.T) {
	var m Machine
	for i := range maxMarked + 1 {
		m.mark(strings.Repeat("x", i+1))
	}
	m.mark("")
	m.mark("xxx")
	if len(m.marked) != maxMarked || m.marked[0] != "xx" {
		t.Errorf("got %q, want the latest %d", m.marked, maxMarked)
	}
}
