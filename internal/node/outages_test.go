package node

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/mailstore/sqlite"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

const (
	byeUnavailable   = "* BYE [UNAVAILABLE]"
	loginUnavailable = "NO [UNAVAILABLE] Account is temporarily unavailable"
	stillWaiting     = "NO [UNAVAILABLE]"
	withoutStore     = "store.kind = 'none'\n"
)

// sessionAnswers are the beginnings of the answers to clients that have logged in before an outage.
type sessionAnswers struct {
	noop          string // to NOOP and CHECK on connections that have never used IDLE
	noopAfterIdle string
	done          string // to the end of an IDLE
}

var (
	allWork    = sessionAnswers{"OK", "OK", "OK"}
	allClosed  = sessionAnswers{connectionClosed, connectionClosed, connectionClosed}
	allGetBye  = sessionAnswers{byeUnavailable, byeUnavailable, byeUnavailable}
	allWait    = sessionAnswers{stillWaiting, stillWaiting, "OK"}
	idlersWait = sessionAnswers{connectionClosed, stillWaiting, "OK"}
)

// An outage is a row of TestOutages.
type outage struct {
	keys  func(*outageSite) string // nil: oneBackend
	begin func(*outageSite)

	greeting         string // once the node has noticed the outage; empty: OK
	login            string // of bob, who was greeted before the outage
	tracked, relayed sessionAnswers
}

func oneBackend(s *outageSite) string {
	return withoutStore + s.upstream("first", "*", s.first.addressKey())
}

func twoBackends(s *outageSite) string {
	return withoutStore + s.upstream("second", "*@other.example", s.second.addressKey()) +
		s.upstream("first", "*", s.first.addressKey())
}

// localUsers keeps the mail of ada and bob in the store, and their passwords in the source.
func localUsers(s *outageSite) string {
	source := fmt.Sprintf("auth.source = [{ name = 'web', kind = 'http', url = 'http://%s' }]", s.source.address)
	return source + s.upstream("first", "*@other.example", s.first.addressKey())
}

func stopFirst(s *outageSite) { s.first.stop() }

func stopBoth(s *outageSite) {
	s.first.stop()
	s.second.stop()
}

// answerLogins lets the first backend give this answer to all logins.
func answerLogins(answer string) func(*outageSite) {
	return func(s *outageSite) { s.first.restartWith("* OK [CAPABILITY IMAP4rev1] ready", answer) }
}

var outages = map[string]outage{
	"the only backend": {
		begin:    stopFirst,
		greeting: byeUnavailable, login: loginUnavailable, tracked: idlersWait, relayed: allClosed,
	},
	"both backends": {
		keys: twoBackends, begin: stopBoth,
		greeting: byeUnavailable, login: loginUnavailable, tracked: idlersWait, relayed: allClosed,
	},
	"one of two backends": {
		keys: twoBackends, begin: stopFirst,
		login: loginUnavailable, tracked: idlersWait, relayed: allClosed,
	},
	"one of two addresses": {
		keys: func(s *outageSite) string {
			return withoutStore + s.upstream("first", "*", fmt.Sprintf("address = '%s %s'", s.first.address, s.second.address))
		},
		begin: stopFirst, login: "OK", tracked: allWork, relayed: allClosed,
	},
	"a backend beside the store": {
		keys:  func(s *outageSite) string { return s.upstream("first", "*", s.first.addressKey()) },
		begin: stopFirst, login: loginUnavailable, tracked: idlersWait, relayed: allClosed,
	},
	"only new connections": {
		begin: func(s *outageSite) { s.first.refuse() },
		login: loginUnavailable, tracked: allWork, relayed: allWork,
	},
	"a full backend": {
		begin: func(s *outageSite) { s.first.restartWith("* BYE Too many connections", "") },
		login: "NO [", tracked: allWait, relayed: allClosed,
	},
	"deferred logins": {
		begin: answerLogins("TAG NO [UNAVAILABLE] The directory at 192.0.2.1 is down"),
		login: loginUnavailable, tracked: allWait, relayed: allClosed,
	},
	"throttled logins": {
		begin: answerLogins("TAG NO Request is throttled"),
		login: "NO [UNAVAILABLE] Request is throttled", tracked: sessionAnswers{"NO [", "NO [", "OK"}, relayed: allClosed,
	},
	"a post-login script": {
		begin: answerLogins("* NO [ALERT] Wrong password or too many connections"),
		login: "* NO [ALERT] Wrong password or too many connections; NO [UNAVAILABLE] Wrong password",

		tracked: allWait, relayed: allClosed,
	},
	"a notice and a close": {
		begin: answerLogins("* OK [ALERT] Maintenance"),
		login: loginUnavailable, tracked: allWait, relayed: allClosed,
	},
	"a pool": {
		keys: func(s *outageSite) string {
			return withoutStore + s.upstream("pool", "*", fmt.Sprintf("servers = [%q, %q]", s.first.address, s.second.address))
		},
		begin: func(s *outageSite) {
			stopBoth(s)
			testwait.Until(s.t, "the sessions end", func() bool { return s.imap.Stats().Selected == 0 })
		},
		login: loginUnavailable, tracked: allGetBye, relayed: allClosed,
	},
	"a login source": {
		keys:  localUsers,
		begin: func(s *outageSite) { s.source.stop() },
		login: loginUnavailable, tracked: allWork, relayed: allWork,
	},
	"the store": {
		keys:  localUsers,
		begin: func(s *outageSite) { s.must(s.local.(*sqlite.Store).Close()) },
		login: loginUnavailable, tracked: allWork, relayed: allWork, // the node knows all changes of an embedded store
	},
}

// runOutageSite starts a backend with the users ada and bob, a source with their password, and the node.
func runOutageSite(t *testing.T, mode string, keys func(*outageSite) string) *outageSite {
	backend := runSite(t, "")
	for _, name := range []string{"ada", "bob"} {
		administer(backend, admin.NewUser{Name: name, Password: "correct-horse"})
	}
	source := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		question, _ := io.ReadAll(r.Body)
		if !strings.Contains(string(question), "correct-horse") {
			w.WriteHeader(http.StatusUnauthorized)
		}
		io.WriteString(w, `{"success": true}`)
	}))
	t.Cleanup(source.Close)
	s := &outageSite{
		testSite: newTestSite(t),
		mode:     mode,
		first:    openFrontPort(t, backend.Addresses()[config.ProtocolIMAP]),
		second:   openFrontPort(t, backend.Addresses()[config.ProtocolIMAP]),
		source:   openFrontPort(t, source.Listener.Addr().String()),
	}
	s.start(s.configure(keys(s)), Options{})
	return s
}

func (s *outageSite) want(subject, got, beginning string) {
	s.t.Helper()
	if !strings.HasPrefix(got, beginning) {
		s.t.Errorf("%s: got %q, want %q", subject, got, beginning)
	}
}

// TestOutages tries the greeting, a login, NOOP and IDLE in each kind of outage.
func TestOutages(t *testing.T) {
	t.Parallel()
	for name, o := range outages {
		for mode, want := range map[string]sessionAnswers{config.ModeTrack: o.tracked, config.ModeRelay: o.relayed} {
			t.Run(name+"/"+mode, func(t *testing.T) {
				t.Parallel()
				o.test(t, mode, want)
			})
		}
	}
}

func (o outage) test(t *testing.T, mode string, want sessionAnswers) {
	if o.keys == nil {
		o.keys = oneBackend
	}
	s := runOutageSite(t, mode, o.keys)
	polling, checking, pausing, idling := s.selecting(), s.selecting(), s.selecting(), s.selecting()
	s.must(pausing.Idle("a"))
	s.want("DONE before the outage", pausing.send("DONE"), "OK")
	s.must(idling.Idle("a"))
	early := s.connect()

	o.begin(s)
	s.want("NOOP", polling.ask("NOOP"), want.noop)
	s.want("CHECK", checking.ask("CHECK"), want.noop)
	s.want("NOOP after IDLE", pausing.ask("NOOP"), want.noopAfterIdle)
	s.want("DONE", idling.send("DONE"), want.done)

	// A client that was greeted gets an answer, in any outage. These logins also show the node which backends are down.
	s.want("login", early.ask("LOGIN bob correct-horse"), o.login)
	s.want("NOOP after the login", early.ask("NOOP"), "OK")
	s.connect().ask("LOGIN nobody@other.example wrong")
	if o.greeting == byeUnavailable { // a relayed session ends a moment after its client's connection
		testwait.Until(t, "the greeting is BYE", func() bool { return strings.HasPrefix(s.connect().greeting, o.greeting) })
		return
	}
	s.want("greeting", s.connect().greeting, "* OK")
}

// TestRefusedGreetings: the node reports them as the backend's outage, and serves the first client after it.
func TestRefusedGreetings(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{config.ModeTrack, config.ModeRelay} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			s := runOutageSite(t, mode, oneBackend)
			s.first.stop()
			s.want("the first login", s.connect().ask("LOGIN ada correct-horse"), loginUnavailable)
			if !s.lines.hasLine("command failed", "LOGIN", "connection refused") {
				t.Error("the log lacks the cause of the failed login")
			}

			const clients = 3
			for range clients {
				c := s.connect()
				s.want("greeting", c.greeting, byeUnavailable)
				s.want("after the greeting", c.ask("NOOP"), connectionClosed)
			}
			if got := s.imap.Stats().Refused; got != clients {
				t.Errorf("%d connections count as refused, want %d", got, clients)
			}
			if got := s.lines.count("no backend can be reached"); got == 0 {
				t.Error("the log lacks the refused connections")
			}
			problems := problemsOf(t, s.Server)
			if !strings.Contains(problems, "backend_unreachable") || strings.Contains(problems, "clients_refused") {
				t.Errorf("got the problems %q, want only the backend's", problems)
			}

			s.first.restore()
			s.selecting()
		})
	}
}
