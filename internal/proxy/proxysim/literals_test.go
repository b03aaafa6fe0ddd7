package proxysim

import (
	"regexp"
	"strings"
	"testing"
)

// TestKindOfLiteral: Dovecot changes each LF in a plain literal to CRLF, also in a binary attachment, and
// Cyrus refuses it. So the backend must get the kind of literal that the client has chosen.
func TestKindOfLiteral(t *testing.T) {
	const literal = "{17+}\r\nSubject: x\r\n\r\na\nb"
	announcement := regexp.MustCompile(`~?\{\d+`)
	for command, want := range map[string]string{
		"APPEND Work " + literal:                                            "{17",
		"APPEND Work ~" + literal:                                           "~{17",
		"APPEND Work UTF8 (~" + literal + ")":                               "{17",
		"APPEND Work ~" + literal + " " + literal:                           "~{17",
		"APPEND Work " + literal + " ~" + literal:                           "{17",
		"APPEND Work CATENATE (TEXT " + literal + " TEXT " + literal + ")":  "{34",
		"APPEND Work CATENATE (TEXT ~" + literal + " TEXT " + literal + ")": "~{34",
		"APPEND Work CATENATE (TEXT " + literal + " TEXT ~" + literal + ")": "~{34",
		"UID REPLACE 2 Work " + literal:                                     "{17",
		"UID REPLACE 2 Work ~" + literal:                                    "~{17",
	} {
		session := []string{"LOGIN ada secret0", "ENABLE UTF8=ACCEPT", "SELECT INBOX", command}
		sent := recordCommands(t, scenario{}, session, true)[len(session)-1]
		if got := announcement.FindString(strings.Join(sent, "\n")); got != want {
			t.Errorf("%q: the backend gets %q, want the first literal as %s}", command, sent, want)
		}
	}
}
