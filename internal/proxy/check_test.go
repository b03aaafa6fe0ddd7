package proxy

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/starling-mail/starling/internal/proxy/health"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

func (p *testProxy) backends() string {
	var list []string
	for _, b := range p.Backends() {
		list = append(list, fmt.Sprint(b.Address(), " pool=", b.Pool, " ", len(b.checks)))
	}
	slices.Sort(list)
	return strings.Join(list, "; ")
}

func TestBackends(t *testing.T) {
	for keys, want := range map[string]string{
		"address = '127.0.0.1:1'\nlmtp = ':2'":                    "127.0.0.1:1 pool=false 1; 127.0.0.1:2 pool=false 1",
		"servers = ['127.0.0.1:1', '127.0.0.2:1']\nlmtp = ':2'":   "127.0.0.1:1 pool=true 2; 127.0.0.2:1 pool=true 2",
		"servers = ['127.0.0.1:1']\nsubmission = '127.0.0.3:587'": "127.0.0.1:1 pool=true 1; 127.0.0.3:587 pool=false 1",
	} {
		p := start(t, "tls = 'none'\n"+keys, nil)
		p.Health().Server("mail", "from before a reload")
		if got := p.backends(); got != want {
			t.Errorf("%s: %s, want %s", keys, got, want)
		}
	}
}

// TestCheckWithoutClients: all services of a single server are probed.
func TestCheckWithoutClients(t *testing.T) {
	p := start(t, "address = '127.0.0.1:1'\ntls = 'none'\nlmtp = ':2'", nil)
	for _, state := range []string{"suspect", "unreachable"} {
		p.CheckBackends(false)
		if imap, lmtp := p.states("127.0.0.1:1"), p.states("127.0.0.1:2"); imap != "imap "+state || lmtp != "lmtp "+state {
			t.Errorf("%q and %q, want %s", imap, lmtp, state)
		}
	}
}

// TestCheckOfPool: operators see the results, but the director does not.
func TestCheckOfPool(t *testing.T) {
	p := start(t, "servers = ['127.0.0.1:1']\ntls = 'none'\nlmtp = ':2'", nil)
	for i, all := range []bool{false, true} {
		p.CheckBackends(all)
		failed := p.Backends()[0].Symptoms().Checks
		if len(failed) != i+1 || failed[i].Service != health.LMTP || p.states("127.0.0.1:1") != "" {
			t.Errorf("%+v, %q", failed, p.states("127.0.0.1:1"))
		}
	}
}

// TestCheckOfNamedServers: a probe can only clear the failure of a server that a lookup has named.
func TestCheckOfNamedServers(t *testing.T) {
	back := scriptedIMAP(t, refusing("X", ""))
	p := start(t, "tls = 'none'", passwdFile(t, ""))
	for _, address := range []string{back, "127.0.0.1:1"} {
		p.Health().Server("mail", address).Connected(health.IMAP, health.Result{Outcome: health.Refused, Err: syscall.ECONNREFUSED})
	}
	p.CheckBackends(true)
	if p.states(back) != "" || p.states("127.0.0.1:1") != "imap suspect" {
		t.Errorf("%q and %q", p.states(back), p.states("127.0.0.1:1"))
	}
}

func TestSymptomsAreObserved(t *testing.T) {
	var answer atomic.Pointer[string]
	server := scriptedIMAP(t, func(string) string { return *answer.Load() })
	p := start(t, fmt.Sprintf("address = '%s'\ntls = 'none'\n", server)+
		"login = 'master'\nmaster_user = 'boss'\nmaster_password = 'x'\nmaster_style = 'separator'", nil)
	o, err := p.StoreOptions(p.o.Config())
	must(t, err)
	logIn := func(name, response string) health.Symptoms {
		answer.Store(&response)
		c, err := o.Servers[0].Dialer.Dial(t.Context())
		must(t, err)
		defer c.Close()
		if c.Login(t.Context(), imapclient.Password(name, "x")) == nil {
			must(t, c.Do(t.Context(), &imapclient.Noop{}))
		}
		return p.Backends()[0].Symptoms()
	}
	const wrong, limit = "NO [AUTHENTICATIONFAILED] no", "NO [LIMIT] Maximum number of connections exceeded"
	if s := logIn("ada", wrong); s.MasterRefused.Err != nil || s.Limited.Err != nil {
		t.Errorf("after a wrong password: %+v", s)
	}
	if s := logIn("ada*boss", limit); s.MasterRefused.Err != nil || s.Limited.Err == nil {
		t.Errorf("at the limit: %+v", s)
	}
	if s := logIn("ada*boss", wrong); !slices.Equal(s.MasterRefused.Accounts, []string{"ada@example.org"}) {
		t.Errorf("after a refusal of the master: %+v", s)
	}
	if s := logIn("ada*boss", ""); s.MasterRefused.Err != nil || s.Limited.Err != nil {
		t.Errorf("after a success: %+v", s)
	}
	if n := p.Backends()[0].Responses().Count(); n != 1 {
		t.Errorf("%d response times for one command", n)
	}
}

func TestIsMaster(t *testing.T) {
	u := start(t, "address = '127.0.0.1:1'\nlogin = 'master'\nmaster_user = 'boss'\nmaster_password = 'x'", nil).o.Config().Upstreams[0]
	if !isMaster(&u, "ada", "boss") || isMaster(&u, "ada", "") || isMaster(&u, "ada", "bob") {
		t.Error("the authentication identity does not decide")
	}
	u = start(t, "address = '127.0.0.1:1'", nil).o.Config().Upstreams[0]
	if isMaster(&u, "ada", "") {
		t.Error("a master user without one")
	}
}

// TestErrorsOutlastOtherSuccesses: on a server with a full disk, all reading works.
func TestErrorsOutlastOtherSuccesses(t *testing.T) {
	server := scriptedIMAP(t, refusing("STATUS", "NO [UNAVAILABLE] Internal error occurred."))
	p := start(t, fmt.Sprintf("address = '%s'\ntls = 'none'", server), nil)
	o, err := p.StoreOptions(p.o.Config())
	must(t, err)
	c, err := o.Servers[0].Dialer.Dial(t.Context())
	must(t, err)
	defer c.Close()
	must(t, c.Login(t.Context(), imapclient.Password("ada", "x")))
	c.Do(t.Context(), &imapclient.Status{Mailbox: "INBOX"})
	must(t, c.Do(t.Context(), &imapclient.Noop{}))
	p.Backends()[0].Served(health.Commands, "bob", health.Result{Outcome: health.OK})
	if got := p.Backends()[0].Symptoms().Errors; !slices.Equal(got.Accounts, []string{"ada@example.org"}) {
		t.Errorf("errors %+v, want those of ada@example.org", got)
	}
}
