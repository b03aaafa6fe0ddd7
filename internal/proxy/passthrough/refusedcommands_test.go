package passthrough

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/rs/zerolog"
)

// TestRefusedSubmission: the server's refusals of a command and of a message are kept.
func TestRefusedSubmission(t *testing.T) {
	f := newFake(t, "220 x\n", map[string]string{"EHLO": "250-x\n250 AUTH PLAIN\n", "AUTH": "235 in\n", "NOOP": "250 OK\n",
		"RCPT": "550-5.7.1 Relay access\n550 5.7.1 denied\n", "DATA": "354 go\n", "end": "452 4.3.1 full\n"})
	rt, dial := start(t, Submission, f)
	d := dial().greeted(Submission).logIn(Submission)
	user := rt.Sessions(func(*Session) bool { return true })[0].User
	d.say("RCPT TO:<x@example.net>", "550-5.7.1 Relay access\n550 5.7.1 denied")
	d.say("DATA", "354 go")
	d.say("end\n.", "452 4.3.1 full")
	d.say("hunter2", "502 5.5.1 This command is not available after the login")
	d.say("NOOP", "250 OK")
	var got []string
	for _, e := range rt.RefusalsOf(user) {
		got = append(got, fmt.Sprint(e.Command, " ", e.Status, " ", e.Text))
	}
	want := []string{"RCPT 550 5.7.1 Relay access 5.7.1 denied", "DATA 452 4.3.1 full", "(unknown) 502 5.5.1 This command is not available after the login"}
	if !slices.Equal(got, want) {
		t.Errorf("%q", got)
	}
}

// TestRefusedBeforeLogin: a stray line is logged, but not its text. A wrong password is left to
// Options.Login.
func TestRefusedBeforeLogin(t *testing.T) {
	for service, f := range servers(t) {
		var mu sync.Mutex
		var log strings.Builder
		_, dial := start(t, service, f, func(o *Options) {
			o.Log = zerolog.New(writerFunc(func(line []byte) (int, error) {
				mu.Lock()
				defer mu.Unlock()
				return log.Write(line)
			}))
		})
		d := dial().greeted(service)
		wrong := encode([]byte("\x00ada\x00wrong"))
		if service == ManageSieve {
			d.say(`AUTHENTICATE "PLAIN" "`+wrong+`"`, "")
		} else {
			d.say("AUTH PLAIN "+wrong, "")
		}
		d.say("hunter2 hunter2", "")
		d.logIn(service)
		mu.Lock()
		got := log.String()
		mu.Unlock()
		if strings.Count(got, "command refused") != 1 || !strings.Contains(got, `"command":"(unknown)"`) || strings.Contains(strings.ToLower(got), "hunter2") {
			t.Errorf("%s: %s", service, got)
		}
	}
}
