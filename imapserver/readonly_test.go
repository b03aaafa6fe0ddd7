package imapserver

import (
	"slices"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/mailbox"
)

// TestReadOnlyCommands: whoever adds a command must decide whether a read-only client may run it.
func TestReadOnlyCommands(t *testing.T) {
	restricted := strings.Split("STARTTLS,LOGIN,AUTHENTICATE,CREATE,DELETE,RENAME,SUBSCRIBE,UNSUBSCRIBE,APPEND,"+
		"GENURLAUTH,URLFETCH,RESETKEY,SETQUOTA,SETMETADATA,GETACL,SETACL,DELETEACL,LISTRIGHTS,MYRIGHTS,"+
		"EXPUNGE,UID EXPUNGE,STORE,UID STORE,COPY,UID COPY,MOVE,UID MOVE,REPLACE,UID REPLACE,"+applePushService, ",")
	harmless := []string{"SELECT", "CLOSE", "UNSELECT"} // for a mailbox that is open as by EXAMINE
	var reader, writer conn
	reader.user.appPassword = &mailbox.AppPassword{Protocols: []string{auth.ProtocolIMAPRead}}
	writer.user.appPassword = &mailbox.AppPassword{Protocols: []string{auth.ProtocolIMAP}}
	for name, spec := range commands {
		if reader.restricts(name) != slices.Contains(restricted, name) {
			t.Errorf("%s must be either in readOnlyCommands, or in this test's list", name)
		}
		if spec.writes && !reader.restricts(name) && !slices.Contains(harmless, name) {
			t.Errorf("%s writes, but is allowed", name)
		}
		if writer.restricts(name) {
			t.Errorf("%s is restricted for an ordinary app password", name)
		}
	}
	if !reader.restricts("XFUTURE") {
		t.Error("an unknown command is allowed")
	}
}

func TestLimitedRights(t *testing.T) {
	for response, want := range map[string]string{
		"* MYRIGHTS INBOX lrwstipekxacd\r\n":        "* MYRIGHTS INBOX \"lr\"\r\n",
		"* myrights \"a b\" \"rwl\"\r\n":            "* myrights \"a b\" \"rl\"\r\n",
		"* MYRIGHTS {3}\r\na b li\r\n":              "* MYRIGHTS {3}\r\na b \"l\"\r\n",
		"* OK waiting\r\n* MYRIGHTS Drop \"p\"\r\n": "* MYRIGHTS Drop \"\"\r\n",
		"": "",
	} {
		responses := rightsResponses{text: []byte(response)}
		if got := string(responses.appendLimited(nil)); got != want {
			t.Errorf("%q: got %q, want %q", response, got, want)
		}
	}
}
