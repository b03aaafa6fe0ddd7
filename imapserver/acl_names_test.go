package imapserver_test

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/testsupport/emptystore"
	"github.com/starling-mail/starling/mailbox"
)

// namedArguments has arguments for each command that needs rights on the mailbox BOX.
var namedArguments = map[string]string{
	"SELECT":       "BOX",
	"EXAMINE":      "BOX",
	"DELETE":       "BOX",
	"RENAME":       `BOX "Other Users/bob/Open/New"`,
	"STATUS":       "BOX (MESSAGES)",
	"APPEND":       "BOX MESSAGE",
	"GETQUOTAROOT": "BOX",
	"GETMETADATA":  "BOX /shared/comment",
	"SETMETADATA":  `BOX (/shared/comment "x")`,
	"GETACL":       "BOX",
	"SETACL":       "BOX carol lr",
	"DELETEACL":    "BOX carol",
	"LISTRIGHTS":   "BOX carol",
	"ESEARCH":      "IN (mailboxes BOX) ALL",
	"COPY":         "1 BOX",
	"MOVE":         "1 BOX",
	"REPLACE":      "1 BOX MESSAGE",
}

// TestEveryCommandOnAMailboxWithoutRights: such a mailbox looks like one that does not exist (RFC 4314 §6).
func TestEveryCommandOnAMailboxWithoutRights(t *testing.T) {
	t.Parallel()
	for name, needed := range imapserver.RightsOnNamed() {
		t.Run(name, func(t *testing.T) {
			arguments, known := namedArguments[strings.TrimPrefix(name, "UID ")]
			if !known {
				t.Fatal("the command is missing in namedArguments")
			}
			dir := emptystore.Dir(t)
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, dir, imapserver.DefaultSettings(), 0, "bob", "carol")
				w.checkNamedRights(name+" "+arguments, needed)
			})
		})
	}
}

// checkNamedRights lets carol send a command, with more and more rights on bob's mailbox.
func (w *world) checkNamedRights(command string, needed mailbox.Rights) {
	try := func() string { return w.lastAnswers("C: SELECT INBOX", "C: "+command) }
	tryWith := func(rights mailbox.Rights) string {
		w.lastAnswers(`B: SETACL Plans carol "` + rights.String() + `"`)
		return try()
	}
	// Without any shared mailbox, bob's namespace would not exist for carol.
	w.lastAnswers("login B=bob C=carol", "B: CREATE Open", "B: SETACL Open carol lrk", "C: APPEND INBOX MESSAGE")
	absent := try()

	w.lastAnswers("B: CREATE Plans", "B: APPEND Plans MESSAGE")
	if got := try(); got != absent {
		w.t.Errorf("without rights:\n%swithout the mailbox:\n%s", got, absent)
	}
	if got := tryWith(mailbox.AllRights &^ needed); got != absent && !strings.Contains(got, ". NO [NOPERM]") {
		w.t.Errorf("with all rights except %s:\n%s", needed, got)
	}
	if got := tryWith(mailbox.AllRights); got == absent || strings.Contains(got, "[NOPERM]") {
		w.t.Errorf("with all rights:\n%s", got)
	}
}

// lastAnswers executes lines with the placeholders of namedArguments, and returns the answers to the last one.
func (w *world) lastAnswers(lines ...string) string {
	placeholders := strings.NewReplacer(" BOX", ` "Other Users/bob/Plans"`, " MESSAGE", " {8+}\r\nA: b\r\n\r\n")
	var answers strings.Builder
	for _, line := range lines {
		answers.Reset()
		w.do(placeholders.Replace(line))
		settle()
		w.answers(&answers)
	}
	return answers.String()
}
