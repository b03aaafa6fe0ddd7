package passthrough

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/frontend/clientstage"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

func (rt *passthroughTest) attempts(at clientstage.Stage, outcome clientstage.Outcome) uint64 {
	for _, c := range rt.frontend.Stages().Counts() {
		if c.Stage == at {
			return c.Attempts[outcome]
		}
	}
	return 0
}

func TestCommandsAreRecorded(t *testing.T) {
	for service, test := range map[Service]struct{ command, ok, refused, failed string }{
		POP3:        {"RETR", "+OK", "-ERR no such message", "-ERR [SYS/TEMP] no storage"},
		ManageSieve: {"SETACTIVE", "OK", `NO "no such script"`, `NO (TRYLATER) "no storage"`},
		Submission:  {"RCPT", "250 OK", "554 5.7.1 Relay access denied", "451 4.3.0 lookup failure"},
	} {
		answers := map[clientstage.Outcome]string{clientstage.OK: test.ok, clientstage.Refused: test.refused, clientstage.Failed: test.failed}
		f := servers(t)[service]
		f.mu.Lock()
		for outcome, answer := range answers {
			f.replies[test.command+" "+outcome.String()] = answer + "\n"
		}
		f.mu.Unlock()
		rt, dial := start(t, service, f)
		d := dial().greeted(service).logIn(service)
		for outcome, answer := range answers {
			d.say(test.command+" "+outcome.String(), answer)
			testwait.Until(t, answer, func() bool { return rt.attempts(clientstage.Command, outcome) == 1 })
		}
	}
}

// TestUnansweredCommandFails: a server whose process crashes sends no refusal.
func TestUnansweredCommandFails(t *testing.T) {
	for service, command := range map[Service]string{POP3: "RETR", ManageSieve: "SETACTIVE", Submission: "RCPT"} {
		rt, dial := start(t, service, servers(t)[service])
		d := dial().greeted(service).logIn(service)
		d.say(command+" crash", "")
		d.ends("")
		testwait.Until(t, command, func() bool { return rt.attempts(clientstage.Command, clientstage.Failed) == 1 })
	}
}

func TestLoginsAreRecorded(t *testing.T) {
	rt, dial := start(t, POP3, servers(t)[POP3])
	d := dial().greeted(POP3)
	for _, test := range []struct {
		password, answer string
		want             clientstage.Outcome
	}{{"wrong", "-ERR", clientstage.Refused}, {"later", "-ERR", clientstage.Failed}, {"secret", "+OK in", clientstage.OK}} {
		d.say("USER ada\nPASS "+test.password, "")
		d.upTo(test.answer)
		if n := rt.attempts(clientstage.Login, test.want); n != 1 {
			t.Errorf("%s: %d attempts are %v", test.password, n, test.want)
		}
	}
}

// TestMissingTrustIsNamed: by Check, and in the error of a temporary refusal.
func TestMissingTrustIsNamed(t *testing.T) {
	for extension, trusted := range map[string]bool{"XCLIENT ADDR": true, "XCLIENT NAME": false, "DSN": false} {
		f := newFake(t, "220 x\n", map[string]string{
			"EHLO":    "250-x\n250-AUTH PLAIN\n250 " + extension + "\n",
			"XCLIENT": "550 no\n",
			"AUTH":    "454 4.7.0 Temporary authentication failure\n",
		})
		target := &Target{Address: f.address, Mechanism: "PLAIN", Initial: []byte("\x00ada\x00secret")}
		learnsAddress, err := Check(t.Context(), Submission, target, "mail.example.org", time.Minute)
		if learnsAddress != trusted || err == nil || !strings.Contains(err.Error(), "454") || errors.Is(err, errDistrusted) == trusted {
			t.Errorf("%s: %v, %v", extension, learnsAddress, err)
		}
	}
}

func TestAnswerResult(t *testing.T) {
	for answer, want := range map[string]clientstage.Outcome{
		"450 4.1.2 Recipient address rejected: Domain not found": clientstage.Refused,
		"450 Greylisted": clientstage.Refused,
		"451 4.7.1 Service unavailable - try again later": clientstage.Refused,
		"454 4.7.1 Relay access denied":                   clientstage.Refused,
		"452 4.2.2 Mailbox is full":                       clientstage.Refused,
		"452 4.5.3 Error: too many recipients":            clientstage.Refused,
		"552 5.3.4 Message size exceeds fixed limit":      clientstage.Refused,
		"451 4.3.5 Server configuration error":            clientstage.Failed,
		"452 4.3.1 Insufficient system storage":           clientstage.Failed,
		"421 4.4.0 Failed to connect to relay server":     clientstage.Failed,
		"421 4.4.2 mx Error: timeout exceeded":            clientstage.Refused,
		"451 Local error":                                 clientstage.Failed,
	} {
		if got := answerResult([]string{answer}).Outcome; got != want {
			t.Errorf("%s: got %v, want %v", answer, got, want)
		}
	}
}

func TestDemandForTLSIsNoUsersMistake(t *testing.T) {
	for answer, want := range map[string]bool{"530 5.7.0 Must issue a STARTTLS command first": true, "550 5.1.1 Unknown user": false} {
		if got := answerResult([]string{answer}).Severe; got != want {
			t.Errorf("%s: severe is %t", answer, got)
		}
	}
}

func TestLoginResultOfRefusals(t *testing.T) {
	for answer, want := range map[string]clientstage.Outcome{
		"-ERR [IN-USE] Mailbox is locked by another POP3 session.": clientstage.Refused,
		"-ERR [LOGIN-DELAY] Wait":                                  clientstage.Refused,
		"450 4.7.1 Error: too many AUTH commands":                  clientstage.Refused,
		"451 4.7.1 Service unavailable":                            clientstage.Refused,
		"454 4.7.0 Temporary authentication failure":               clientstage.Failed,
		"-ERR [SYS/TEMP] Internal error":                           clientstage.Failed,
		"-ERR [SYS/TEMP] Maximum number of connections exceeded":   clientstage.Failed,
		`BYE "Internal error"`:                                     clientstage.Failed,
	} {
		err := &mailbox.Error{Kind: mailbox.Unavailable, Err: refusedError{response{lines: []string{answer}}}}
		if got := LoginResult(err, auth.Credentials{}).Outcome; got != want {
			t.Errorf("%s: got %v, want %v", answer, got, want)
		}
	}
}

// TestUploadsOfScripts: the server owes no answer before the client has sent the whole command.
func TestUploadsOfScripts(t *testing.T) {
	const first, rest = "PUTSCRIPT \"a\" {7+}\r\nke", "ep;\r\n\r\n"
	for name, test := range map[string]struct {
		upload func(*link)
		waits  bool
	}{
		"unfinished": {func(l *link) { l.beginCommand([]byte(first)) }, false},
		"finished": {func(l *link) {
			l.beginCommand([]byte(first))
			l.beginCommand([]byte(rest))
		}, true},
		"refused early": {func(l *link) {
			l.beginCommand([]byte(first))
			l.endCommand([]byte("NO (QUOTA/MAXSIZE) \"too large\"\r\n"))
			l.beginCommand([]byte(rest))
		}, false},
	} {
		c := &client{srv: New(Options{}), o: &ListenerOptions{Service: ManageSieve}}
		l := &link{Session: &Session{Service: ManageSieve, User: "ada", client: c}}
		test.upload(l)
		if waits := l.pending.Load() != nil; waits != test.waits {
			t.Errorf("%s: the command waits for its answer: %t", name, waits)
		}
	}
}

// namesOf returns the commands that a commandReader finds in input that arrives in pieces of a size.
func namesOf(input string, pieceSize int) (names []string) {
	var r commandReader
	for piece := range slices.Chunk([]byte(input), pieceSize) {
		for len(piece) > 0 {
			var name string
			name, piece = r.read(piece, true)
			if name != "" {
				names = append(names, name)
			}
		}
	}
	return names
}

const sieveCommands = "putscript {1+}\r\na {12}\r\nLOGOUT {3}\r\n\r\nLISTSCRIPTS\r\nSETACTIVE \"{1}\"\n"

func TestCommandReader(t *testing.T) {
	if got := namesOf(sieveCommands, 1); !slices.Equal(got, []string{"PUTSCRIPT", "LISTSCRIPTS", "SETACTIVE"}) {
		t.Errorf("got %q", got)
	}
}

// FuzzCommandReader: the pieces do not matter.
func FuzzCommandReader(f *testing.F) {
	f.Add(sieveCommands, uint8(2))
	f.Add(strings.Repeat("x", 100)+" {99999999999+}\r\n{}\n", uint8(30))
	f.Fuzz(func(t *testing.T, input string, size uint8) {
		whole, inPieces := namesOf(input, len(input)+1), namesOf(input, int(size)+1)
		if !slices.Equal(whole, inPieces) {
			t.Errorf("%q at once, and %q in pieces", whole, inPieces)
		}
	})
}
