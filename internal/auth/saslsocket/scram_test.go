package saslsocket

import (
	"context"
	"encoding/base64"
	"strings"
	"testing"

	"github.com/xdg-go/scram"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/mailbox"
)

// oneUser is a directory with one user.
type oneUser struct{ user mailbox.User }

func (o oneUser) User(_ context.Context, name string) (mailbox.User, error) {
	if name != o.user.Name {
		return mailbox.User{}, &mailbox.Error{Kind: mailbox.NonExistent, Op: "user"}
	}
	return o.user, nil
}

// TestSCRAM relays an exchange as a mail server does. The mail server cannot relay channel binding,
// so clients that could use it are not refused.
func TestSCRAM(t *testing.T) {
	hasher, err := auth.NewHasher(auth.HashOptions{SCRAM: 4096})
	if err != nil {
		t.Fatal(err)
	}
	hash, err := hasher.Hash(t.Context(), secret)
	if err != nil {
		t.Fatal(err)
	}
	names, err := auth.NewNormalizer(auth.NameOptions{})
	if err != nil {
		t.Fatal(err)
	}
	s := start(t, func(o *Options) {
		o.Auth = auth.New(auth.Options{Users: oneUser{mailbox.User{Name: "ada", Password: hash}}, Names: names, Hasher: hasher, Throttle: auth.ThrottleOptions{Disabled: true}})
	})
	c := s.dial(t)
	c.want("VERSION", "1", "1")
	c.want("MECH", "PLAIN", "plaintext")
	c.want("MECH", "LOGIN", "plaintext")
	c.want("MECH", "SCRAM-SHA-256", "mutual-auth")
	c.send("VERSION", "1", "1")
	for c.line() != "DONE" {
	}
	for password, want := range map[string]string{secret: "OK\t1\tuser=ada", "wrong": "FAIL\t1\tuser=ada\treason=wrong user name or password"} {
		user, err := scram.SHA256.NewClient("ada", password, "")
		if err != nil {
			t.Fatal(err)
		}
		conversation := user.NewConversationAdvertisingChannelBinding()
		answer, err := conversation.Step("")
		if err != nil {
			t.Fatal(err)
		}
		c.send("AUTH", "1", "SCRAM-SHA-256", "service=smtp", "resp="+b64(answer))
		line := c.line()
		for ; strings.HasPrefix(line, "CONT\t1\t"); line = c.line() {
			challenge, err := base64.StdEncoding.DecodeString(strings.TrimPrefix(line, "CONT\t1\t"))
			if err != nil {
				t.Fatal(err)
			}
			if answer, err = conversation.Step(string(challenge)); err != nil {
				t.Fatal(err)
			}
			c.send("CONT", "1", b64(answer))
		}
		if line != want {
			t.Errorf("got %q, want %q", line, want)
		}
	}
	if log := s.log.String(); strings.Count(log, `"message":"login verified"`) != 1 {
		t.Errorf("the log should have one login:\n%s", log)
	}
}
