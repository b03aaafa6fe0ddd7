package migration

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/testsupport/imaptest"
	"github.com/starling-mail/starling/internal/transfer/imapimport"
)

// A scriptedBackend answers OK, unless it has another answer for a command. "$" stands for the tag.
type scriptedBackend struct {
	caps    string
	answers map[string]string // by the name of the command

	mu    sync.Mutex
	heard string
}

func (b *scriptedBackend) connect(context.Context, string, string) (net.Conn, error) {
	c := imaptest.NewConn()
	c.Tap = func(data []byte) {
		for line := range strings.Lines(string(data)) {
			c.Send(b.hear(line))
		}
	}
	c.Send(b.greeting())
	return c, nil
}

func (b *scriptedBackend) greeting() string {
	return "* OK [CAPABILITY IMAP4rev1 " + b.caps + "] ready\r\n"
}

// hear returns the responses to a line.
func (b *scriptedBackend) hear(line string) string {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.heard += line
	words := strings.Fields(line)
	if len(words) == 0 { // the end of an empty message
		return ""
	}
	return strings.NewReplacer("$", words[0], "\n", "\r\n").Replace(b.answer(words[1]) + "\n")
}

func (b *scriptedBackend) count(text string) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return strings.Count(b.heard, text)
}

// answer returns the answer to a command. One for "2 COMMAND" replaces the usual one the second time.
func (b *scriptedBackend) answer(command string) string {
	numbered := fmt.Sprint(strings.Count(b.heard, " "+command+" "), " ", command)
	return cmp.Or(b.answers[numbered], b.answers[command], "$ OK [CAPABILITY IMAP4rev1 "+b.caps+"] done")
}

// account returns ada's account.
func (b *scriptedBackend) account() account {
	dialer := &imapclient.Dialer{Addr: "backend.invalid:143", Security: imapclient.Plain, Connect: b.connect}
	dialer.Limits = imapclient.DefaultLimits()
	dialer.Timeouts = imapclient.DefaultTimeouts()
	return account{
		remote:    &imapimport.Account{Server: &imapimport.Server{Dialer: dialer}, Auth: imapclient.Password(ada, password)},
		upstream:  &config.Upstream{Login: config.LoginMaster, MasterUser: master, MasterPassword: password},
		loginName: ada,
	}
}

func TestCheckIdentity(t *testing.T) {
	const refusal, wrongPassword = "$ NO [NOPERM] never", "$ NO [AUTHENTICATIONFAILED] no"
	for name, c := range map[string]struct {
		answers map[string]string
		creates int
		want    string
	}{
		"another account":              {nil, 1, ""},
		"the master has no own login":  {map[string]string{"LOGIN": wrongPassword, "AUTHENTICATE": wrongPassword}, 0, ""},
		"the master has no INBOX":      {map[string]string{"1 EXAMINE": refusal}, 0, ""},
		"no marker, and another INBOX": {map[string]string{"CREATE": refusal, "2 EXAMINE": "* OK [UIDVALIDITY 8] x\n$ OK done"}, 1, ""},
		"no marker, and no lasting UIDVALIDITY": {
			map[string]string{"CREATE": refusal, "2 EXAMINE": "* OK [UIDVALIDITY 8] x\n$ OK done", "3 EXAMINE": "* OK [UIDVALIDITY 9] x\n$ OK done"},
			1, "cannot prove",
		},
		"neither has an INBOX":          {map[string]string{"EXAMINE": refusal}, 0, "cannot prove"},
		"a busy server":                 {map[string]string{"CREATE": "$ NO [UNAVAILABLE] later"}, 1, "cannot prove"},
		"no marker, and the same INBOX": {map[string]string{"CREATE": refusal, "EXAMINE": "* OK [UIDVALIDITY 7] x\n$ OK done"}, 1, "cannot prove"},
	} {
		backend := &scriptedBackend{caps: "AUTH=PLAIN SASL-IR", answers: c.answers}
		wantError(t, name, newBareRun(t).checkIdentity(t.Context(), new(backend.account()), "source"), c.want)
		if got := backend.count(" CREATE "); got != c.creates {
			t.Errorf("%s: got %d markers, want %d", name, got, c.creates)
		}
	}
}

func TestIdentityIsCheckedOnceADay(t *testing.T) {
	backend := &scriptedBackend{caps: "NAMESPACE AUTH=PLAIN SASL-IR", answers: map[string]string{"NAMESPACE": `* NAMESPACE (("INBOX." ".")) NIL NIL` + "\n$ OK done"}}
	r := newBareRun(t)
	a := backend.account()
	wantChecks := func(when string, want int) {
		must(t, r.checkIdentity(t.Context(), &a, "source"))
		if got := backend.count(`CREATE "INBOX.starling-`); got != want {
			t.Errorf("%s: got %d checks, want %d", when, got, want)
		}
	}
	a.loginName = master
	wantChecks("for the master's own account", 0)
	a.loginName = ada
	wantChecks("at first", 1)
	wantChecks("again", 1)
	proofs, err := filepath.Glob(filepath.Join(r.Records, "*.identity"))
	must(t, err)
	must(t, os.Chtimes(proofs[0], time.Time{}, time.Now().Add(-24*time.Hour)))
	wantChecks("after a day", 2)
}

// TestSettleKept has one copy in the kept mailbox.
func TestSettleKept(t *testing.T) {
	for name, c := range map[string]struct {
		caps              string
		unlisted          int
		foreign           *LateMail
		deletes, expunges int
	}{
		"only copies":         {caps: "UIDPLUS", deletes: 1},
		"other mail":          {caps: "UIDPLUS", foreign: new(LateMail), expunges: 1},
		"an unlisted message": {caps: "UIDPLUS", unlisted: 1, expunges: 1},
		"no UIDPLUS":          {foreign: new(LateMail)},
	} {
		backend := &scriptedBackend{caps: c.caps}
		r := newBareRun(t)
		r.target = backend.account()
		r.result.Kept = c.foreign
		kept := imapimport.Mailbox{Name: keptName, Exists: 1 + c.unlisted, Messages: []imapimport.Message{{UID: 1}}}
		must(t, r.seen.add(kept))
		must(t, r.settleKept(t.Context(), inventory{kept: &kept}))
		if backend.count(" DELETE ") != c.deletes || backend.count(" EXPUNGE") != c.expunges {
			t.Errorf("%s: got the commands %q", name, backend.heard)
		}
	}
}
