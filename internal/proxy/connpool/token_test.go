package connpool_test

import (
	"context"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/testsupport/imaptest"
	"github.com/starling-mail/starling/mailbox"
)

// An exchange is a source of tokens that last an hour, a server that answers the first command after
// the expiry with BYE, and a client.
type exchange struct {
	mu      sync.Mutex
	token   imapclient.Token
	failure error  // of the source
	answer  string // to logins; empty: OK
	logins  int
	cut     []string       // the commands that have met an expiry
	revoked *mailbox.Error // as told to the client
}

func (e *exchange) locked(f func()) {
	e.mu.Lock()
	defer e.mu.Unlock()
	f()
}

func (e *exchange) Revoked(why *mailbox.Error) { e.locked(func() { e.revoked = why }) }

func (e *exchange) Token(context.Context) (imapclient.Token, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	now := time.Now()
	if e.failure == nil && !now.Before(e.token.RenewAt) {
		e.token = imapclient.Token{Value: "t", RenewAt: now.Add(50 * time.Minute), Expiry: now.Add(time.Hour)}
	}
	if e.failure != nil && !now.Before(e.token.Expiry) {
		return imapclient.Token{}, e.failure
	}
	return e.token, nil
}

func (e *exchange) Use(ctx context.Context, logIn func(imapclient.Token) (bool, error)) error {
	token, err := e.Token(ctx)
	if err != nil {
		return err
	}
	refused, err := logIn(token)
	if refused {
		return &mailbox.Error{Kind: mailbox.NoPerm, Text: "refused"}
	}
	return err
}

func (e *exchange) connect(context.Context, string, string) (net.Conn, error) {
	nc := imaptest.NewConn()
	var expiry time.Time
	nc.Tap = func(b []byte) {
		e.mu.Lock()
		defer e.mu.Unlock()
		tag, command, _ := strings.Cut(strings.TrimSpace(string(b)), " ")
		switch {
		case strings.HasPrefix(command, "AUTHENTICATE OAUTHBEARER ") && e.answer != "":
			nc.Send(strings.Replace(e.answer, "$", tag, 1) + "\r\n")
		case strings.HasPrefix(command, "AUTHENTICATE OAUTHBEARER "):
			e.logins++
			expiry = e.token.Expiry
			nc.Send(tag + " OK [CAPABILITY IMAP4rev1] in\r\n")
		case time.Now().Before(expiry):
			nc.Send(tag + " OK done\r\n")
		default:
			e.cut = append(e.cut, command)
			nc.Send("* BYE Session invalidated - AccessTokenExpired\r\n")
			nc.HangUp()
		}
	}
	nc.Send("* OK [CAPABILITY IMAP4rev1 SASL-IR AUTH=OAUTHBEARER] hi\r\n")
	return nc, nil
}

// withExchange runs f with an account that has one client.
func withExchange(t *testing.T, f func(t *testing.T, e *exchange, a connpool.Session, write func() error)) {
	synctest.Test(t, func(t *testing.T) {
		e := new(exchange)
		o := connpool.DefaultOptions(&imapclient.Dialer{Addr: "mail.example.org:143", Security: imapclient.Plain,
			Limits: imapclient.DefaultLimits(), Timeouts: imapclient.DefaultTimeouts(), Connect: e.connect})
		o.CheckAfter, o.IdleTime = 24*time.Hour, 0
		s := connpool.New(o)
		defer s.Close()
		login := connpool.Login{Auth: imapclient.Renewing("ada", e)}
		a, err := s.Login(t.Context(), "ada", login)
		if err != nil {
			t.Fatal(err)
		}
		session := connpool.Session{Credential: a.CredentialOf(login)}
		session.Credential.Hold(e)
		f(t, e, session, func() error {
			return runOnce(t.Context(), session, &imapclient.Create{Mailbox: "x"})
		})
	})
}

func TestConnectionsAreReplacedBeforeExpiry(t *testing.T) {
	withExchange(t, func(t *testing.T, e *exchange, a connpool.Session, write func() error) {
		begun := time.Now()
		watcher := getWatcher(t, a)
		<-watcher.Preempted()
		if time.Since(begun).Truncate(time.Minute) != 50*time.Minute {
			t.Errorf("preempted after %v", time.Since(begun))
		}
		watcher.Release()
		for range 3 * 60 {
			time.Sleep(time.Minute)
			if err := write(); err != nil {
				t.Fatal(err)
			}
		}
		e.locked(func() {
			if len(e.cut) > 0 || e.logins != 5 || e.revoked != nil {
				t.Errorf("cut %q, %d logins, revoked: %v", e.cut, e.logins, e.revoked)
			}
		})
	})
}

func TestClientOutlivesOutageOfTokens(t *testing.T) {
	withExchange(t, func(t *testing.T, e *exchange, _ connpool.Session, write func() error) {
		e.locked(func() { e.failure = &mailbox.Error{Kind: mailbox.Unavailable} })
		time.Sleep(59 * time.Minute)
		if err := write(); err != nil {
			t.Errorf("before the expiry: %v", err)
		}
		time.Sleep(2 * time.Minute)
		if err := write(); mailbox.KindOf(err) != mailbox.Unavailable {
			t.Errorf("after the expiry: %v", err)
		}
		e.locked(func() { e.failure, e.answer = nil, "* BYE Session invalidated - AccessTokenExpired" })
		if err := write(); mailbox.KindOf(err) != mailbox.Unavailable {
			t.Errorf("after a BYE at the login: %v", err)
		}
		e.locked(func() { e.answer = "" })
		time.Sleep(time.Minute)
		err := write()
		e.locked(func() {
			if err != nil || len(e.cut) != 1 || e.cut[0] != "NOOP" || e.revoked != nil {
				t.Errorf("%v, cut %q, revoked: %v", err, e.cut, e.revoked)
			}
		})
	})
}

func TestClientEndsWithItsTokens(t *testing.T) {
	for want, change := range map[string]func(*exchange){
		"revoked": func(e *exchange) { e.failure = &mailbox.Error{Kind: mailbox.NoPerm, Text: "revoked"} },
		"refused": func(e *exchange) { e.answer = "$ NO AUTHENTICATE failed." },
	} {
		withExchange(t, func(t *testing.T, e *exchange, _ connpool.Session, _ func() error) {
			e.locked(func() { change(e) })
			time.Sleep(61 * time.Minute)
			e.locked(func() {
				if e.revoked == nil || e.revoked.Text != want {
					t.Errorf("%v, want %s", e.revoked, want)
				}
			})
		})
	}
}
