package proxysim

import (
	"encoding/base64"
	"fmt"
	"math/rand/v2"
	"strings"
)

// The account of TestOverhead has an INBOX with a gap after each message, and some small folders.
const (
	inboxDoublings = 9
	inboxMessages  = 4 << inboxDoublings // half of those that it had
	folders        = 12
	// safeMessages is the number of messages that are left after any series of forms.
	safeMessages = inboxMessages / 2
)

// A form is one use of a command.
type form struct {
	before  []string // commands that prepare it
	command string
	after   []string // commands that restore the selected mailbox
	// alone runs it on a new connection, which has not logged in.
	alone bool
}

// A former makes random forms.
type former struct {
	*rand.Rand
	home  string // the mailbox that the client has selected between the forms
	names int    // of new mailboxes so far
}

func (f *former) folder() string { return fmt.Sprint("f", f.IntN(folders)) }

// anyMailbox may return the selected mailbox.
func (f *former) anyMailbox() string { return pick(f.Rand, f.folder(), f.folder(), f.home) }

func (f *former) newName() string {
	f.names++
	return fmt.Sprint("new", f.names)
}

// few returns a small set. Without messages, the backend would not get the command.
func (f *former) few() string {
	first := 1 + f.IntN(safeMessages-50)
	return pick(f.Rand, fmt.Sprintf("%d:%d", first, first+3+f.IntN(30)), fmt.Sprintf("%d:%d,%d", first, first+9, first+20))
}

// set returns a set of any size, which suits sequence numbers and UIDs.
func (f *former) set() string {
	return pick(f.Rand, "1:*", "2:*", "*", f.few(), fmt.Sprintf("%d:%d", 1+f.IntN(10), safeMessages))
}

func (f *former) items() string {
	return pick(f.Rand, "FLAGS", "(UID RFC822.SIZE)", "(FLAGS INTERNALDATE)", "(ENVELOPE BODYSTRUCTURE)", "BODY.PEEK[]",
		"BODY[]", "(UID FLAGS BODY[TEXT])", "(UID FLAGS BODY.PEEK[HEADER.FIELDS (Subject)])")
}

func (f *former) keys() string {
	return pick(f.Rand, "ALL", "UNSEEN", "UNDELETED", "SUBJECT report1", "1:* NOT DELETED BODY text",
		"OR FLAGGED SUBJECT report2", "UID "+f.set()+" LARGER 10", f.set()+" SEEN")
}

func (f *former) flags() string {
	return pick(f.Rand, "+", "-") + pick(f.Rand, "FLAGS ", "FLAGS.SILENT ") + pick(f.Rand, `(\Seen)`, `(\Flagged)`, "($Label1)")
}

// literal returns the date and the text of a message in one of four threads.
func literal(n int) string {
	text := fmt.Sprintf("Subject: report%d\r\nMessage-ID: <%d@example.org>\r\n\r\ntext\r\n", n%4, n)
	return fmt.Sprintf("\"01-Feb-2024 10:00:00 +0000\" {%d+}\r\n%s", len(text), text)
}

// form returns a use of the command with this name. It reports whether it knows the name.
func (f *former) form(name string) (form, bool) {
	with := func(arguments ...string) (form, bool) {
		return form{command: strings.Join(append([]string{name}, arguments...), " ")}, true
	}
	const login = "LOGIN ada secret0"
	selectHome := []string{"SELECT " + f.home}
	markSome := []string{"UID STORE " + f.few() + ` +FLAGS.SILENT (\Deleted)`}

	switch strings.TrimPrefix(name, "UID ") {
	case "CAPABILITY", "NOOP", "CHECK", "NAMESPACE", "LANGUAGE", "IDLE":
		return with()
	case "LOGIN":
		return form{command: login, alone: true}, true
	case "AUTHENTICATE":
		return form{command: "AUTHENTICATE XOAUTH2 " + base64.StdEncoding.EncodeToString([]byte(phone.text)), alone: true}, true
	case "STARTTLS":
		return form{command: name, alone: true}, true
	case "LOGOUT", "UNAUTHENTICATE":
		return form{before: []string{login}, command: name, alone: true}, true
	case "COMPRESS":
		return form{before: []string{login}, command: "COMPRESS DEFLATE", alone: true}, true
	case "ENABLE":
		return form{before: []string{login}, command: "ENABLE " + pick(f.Rand, "CONDSTORE", "UTF8=ACCEPT"), alone: true}, true
	case "ID":
		return with("NIL")
	case "NOTIFY":
		return form{before: []string{login}, command: "NOTIFY NONE", alone: true}, true
	case "XAPPLEPUSHSERVICE":
		return form{before: []string{login}, command: name + " aps-version 2", alone: true}, true
	case "CANCELUPDATE":
		return with(`"t1"`)

	case "SELECT", "EXAMINE":
		return form{command: name + " " + f.folder(), after: selectHome}, true
	case "UNSELECT":
		return form{command: name, after: selectHome}, true
	case "CLOSE":
		return form{before: markSome, command: name, after: selectHome}, true
	case "CREATE":
		return with(f.newName())
	case "DELETE":
		doomed := f.newName()
		return form{before: []string{"CREATE " + doomed}, command: "DELETE " + doomed}, true
	case "RENAME":
		old := f.newName()
		return form{before: []string{"CREATE " + old}, command: "RENAME " + old + " " + f.newName()}, true
	case "SUBSCRIBE", "UNSUBSCRIBE", "GETQUOTAROOT", "GETACL", "MYRIGHTS":
		return with(f.anyMailbox())
	case "LIST":
		return with(`""`, pick(f.Rand, "*", "%", f.folder(), "* RETURN (SUBSCRIBED CHILDREN)", "* RETURN (STATUS (MESSAGES UNSEEN))"))
	case "LSUB":
		return with(`""`, "*")
	case "STATUS":
		return with(f.anyMailbox(), pick(f.Rand, "(MESSAGES UNSEEN)", "(UIDNEXT MESSAGES UNSEEN RECENT)", "(UIDVALIDITY SIZE)"))
	case "APPEND":
		return with(f.anyMailbox(), literal(f.IntN(100)))
	case "GETQUOTA":
		return with(`""`)
	case "SETQUOTA":
		return with(`"" (STORAGE 1000000)`)
	case "GETMETADATA":
		return with(f.anyMailbox(), "/private/comment")
	case "SETMETADATA":
		return with(f.anyMailbox(), `(/private/comment "text")`)
	case "SETACL":
		return with(f.folder(), "anyone lr")
	case "DELETEACL", "LISTRIGHTS":
		return with(f.folder(), "anyone")
	case "GENURLAUTH":
		return with(`"imap://ada@example.org/f0/;UID=1;URLAUTH=anonymous" INTERNAL`)
	case "URLFETCH":
		return with(`"imap://ada@example.org/f0/;UID=1"`)
	case "RESETKEY":
		return with()

	case "FETCH":
		return with(f.set(), f.items())
	case "STORE":
		return with(f.set(), f.flags())
	case "SEARCH":
		return with(pick(f.Rand, "", "RETURN (COUNT) ") + f.keys())
	case "ESEARCH":
		return with(f.keys())
	case "SORT":
		return with(pick(f.Rand, "(REVERSE DATE)", "(SUBJECT)", "(ARRIVAL)"), "UTF-8", f.keys())
	case "THREAD":
		return with(pick(f.Rand, "REFERENCES", "ORDEREDSUBJECT"), "UTF-8", f.keys())
	case "COPY":
		return with(f.set(), "Archive")
	case "MOVE":
		return with(f.few(), "Archive")
	case "REPLACE":
		return with("*", f.folder(), literal(f.IntN(100)))
	case "EXPUNGE":
		if name == "UID EXPUNGE" {
			name += " " + f.set()
		}
		return form{before: markSome, command: name}, true
	}
	return form{}, false
}
