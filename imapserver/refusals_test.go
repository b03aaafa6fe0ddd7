package imapserver_test

import (
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// TestRefusalsAreKept: refusals are logged with the session, and outlast their client.
func TestRefusalsAreKept(t *testing.T) {
	settings := imapserver.DefaultSettings()
	settings.MaxPerUser = 1
	h := newHost(t, settings)
	addr := h.listen(imapserver.ListenerOptions{})
	c := h.login(addr)
	session := h.server.Connections(imapserver.Selection{}, 0, 1)[0].LoginID
	h.greeted(addr).do("LOGIN alice wrong") // the Authenticator keeps this one
	h.greeted(addr).do("LOGIN alice secret")
	c.do("SELECT Missing")
	for i := range 3 {
		if got := h.server.TroubledConnections(); len(got) > 0 {
			t.Errorf("after %d bad commands: %+v", i, got)
		}
		c.do("FROBNICATE")
	}
	if got := h.server.TroubledConnections(); len(got) != 1 || got[0].BadCommands != 3 || got[0].NotReading {
		t.Errorf("%+v", got)
	}
	c.ok("LOGOUT")
	c.gone()

	var got []string
	for _, e := range h.server.RefusalsOf("alice") {
		got = append(got, strings.Join([]string{e.Session, e.Command, e.Status, e.Code}, " "))
	}
	want := session + " SELECT NO NONEXISTENT|" + session + " FROBNICATE BAD | LOGIN NO LIMIT"
	if strings.Join(got, "|") != want {
		t.Errorf("%q, want %q", got, want)
	}
	line := `"user":"alice","session":"` + session + `","command":"FROBNICATE","status":"BAD","text":"unknown command","message":"command refused"`
	if log := h.log.String(); strings.Count(log, line) != 1 {
		t.Error(log)
	}
}

// TestRefusalsHaveNoSecrets: neither the name of a command nor a server's quotation puts a secret
// into the log. The password of the login is "secret".
func TestRefusalsHaveNoSecrets(t *testing.T) {
	for name, c := range map[string]struct{ commands, answer, secret, logged string }{
		"extension":            {". XNEW", "Error in XNEW: no", "", `"command":"XNEW","mailbox":"INBOX","status":"BAD","text":"Error in XNEW: no"`},
		"password as command":  {". secret", "Error in SECRET: no", "secret", `"text":"Error in *** no"`},
		"password as argument": {". XNEW secret", `Unknown parameter: "SECRET".`, "secret", `"command":"XNEW"`},
		"no command's name":    {". hunter2", "Error in HUNTER2: no", "hunter2", `"command":"(unknown)"`},
		"after another login":  {". LOGIN bob {13}\r\ncorrect horse", "Error in HORSE: no", "horse", `"command":"(unknown)"`},
		"URL":                  {". URLFETCH x", "Bad imap://h/INBOX/;uid=1;urlauth=anonymous:internal:91354a", "91354a", `"text":"Bad ***"`},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				testwait.LimitBubble(t)
				store := &fakeUpstream{backend: &fakeBackend{passer: &passer{reply: mailstore.PassedReply{Type: "BAD", Text: c.answer}}}}
				conn := openUpstream(t, store)
				conn.Send(c.commands + "\r\n")
				synctest.Wait()
				log := strings.Join(store.log.take(), "\n")
				if !strings.Contains(log, c.logged) || c.secret != "" && strings.Contains(strings.ToLower(log), c.secret) {
					t.Error(log)
				}
			})
		})
	}

	h := newHost(t, imapserver.DefaultSettings())
	c := h.greeted(h.listen(imapserver.ListenerOptions{}))
	c.do("horse")
	if log := h.log.String(); !strings.Contains(log, `"command":"(unknown)"`) || strings.Contains(log, "HORSE") {
		t.Error("before the login:", log)
	}
}

// TestClientThatDoesNotRead is listed while it is connected, and remembered after the write timeout.
func TestClientThatDoesNotRead(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux tells the state of a socket")
	}
	t.Parallel()
	stopReading := func(writeTimeout time.Duration) *host {
		settings := imapserver.DefaultSettings()
		settings.WriteTimeout = writeTimeout
		h := newHost(t, settings)
		h.deliver(1, 1<<20)
		c := h.login(h.listen(imapserver.ListenerOptions{}))
		c.ok("SELECT INBOX")
		c.send(strings.Repeat("x FETCH 1 BODY.PEEK[]\r\n", 100))
		return h
	}
	h := stopReading(testTimeout)
	testwait.Until(t, "the client is listed", func() bool {
		list := h.server.TroubledConnections()
		return len(list) == 1 && list[0].NotReading
	})
	h.server.Disconnect(imapserver.Selection{})

	h = stopReading(time.Second)
	testwait.Until(t, "the client is disconnected", func() bool { return strings.Contains(h.log.String(), `"reason":"client does not read"`) })
	if got := h.server.RefusalsOf("alice"); len(got) != 1 || !strings.Contains(got[0].Text, "did not read") {
		t.Errorf("%+v", got)
	}
}
