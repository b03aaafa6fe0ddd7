package passthrough

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/frontend"
	"github.com/starling-mail/starling/internal/frontend/ending"
)

// An echoSession answers each line with the name of its user and the line.
type echoSession struct{ user string }

func (s echoSession) Serve(ctx context.Context, conn io.ReadWriter) error {
	r := bufio.NewReader(conn)
	for {
		line, err := r.ReadString('\n')
		if err != nil {
			return err
		}
		if strings.HasPrefix(line, "revoked") {
			return frontend.Changed
		}
		if _, err := io.WriteString(conn, "+OK "+s.user+" "+line); err != nil {
			return err
		}
		switch strings.TrimSpace(line) {
		case "QUIT":
			return nil
		case "wait":
			<-ctx.Done()
			return ctx.Err()
		}
	}
}

// startLocal serves POP3 by a LocalService, which cannot open the account of "broken". The login of
// "token" expires at once.
func startLocal(t *testing.T, autologout time.Duration) (*passthroughTest, func() *dialogue) {
	service := &LocalService{Capabilities: []string{"UIDL"}, Autologout: autologout}
	service.Open = func(_ context.Context, login auth.Login, _ netip.Addr) (LocalSession, error) {
		if login.Name == "broken" {
			return nil, errors.New("the store is down")
		}
		return echoSession{login.Name}, nil
	}
	return start(t, POP3, nil, func(o *Options) {
		o.Servers = func(Service) []*Target { return []*Target{{Local: service}} }
		o.Login = func(ctx context.Context, _ Service, _ netip.Addr, c auth.Credentials, connect ConnectFunc) (*Target, error) {
			target := &Target{Local: service, Login: auth.Login{Name: c.User}}
			if c.User == "token" {
				target.Login.Expires = time.Now()
			}
			return target, connect(ctx, target)
		}
	})
}

const (
	localGreeting = "+OK mail.example.org ready"
	localLogin    = "USER ann\nPASS secret"
	localLoggedIn = localGreeting + "\n+OK\n+OK Logged in"
)

func (d *dialogue) expectEnd() {
	d.Helper()
	rest, err := io.ReadAll(d.r)
	if len(rest) > 0 || err != nil {
		d.Errorf("before the end: %q, %v", rest, err)
	}
}

func TestLocalSession(t *testing.T) {
	_, dial := startLocal(t, time.Hour)
	d := dial()
	d.say("CAPA", localGreeting+"\n+OK\nCAPA\nRESP-CODES\nAUTH-RESP-CODE\nUSER\nSASL PLAIN LOGIN XOAUTH2\nUIDL\n.")
	d.say("USER broken\nPASS secret", "+OK\n-ERR [SYS/TEMP] The login is not possible now: try again later")
	d.say(localLogin+"\nSTAT\nQUIT", "+OK\n+OK Logged in\n+OK ann STAT\n+OK ann QUIT")
	d.expectEnd()
}

func TestLocalSessionEnds(t *testing.T) {
	all := func(*Session) bool { return true }
	goodbye := func(why frontend.Reason) string { return "-ERR [SYS/TEMP] " + string(why) }

	t.Run("by itself", func(t *testing.T) {
		_, dial := startLocal(t, time.Hour)
		d := dial()
		d.say(localLogin+"\nrevoked", localLoggedIn+"\n"+goodbye(frontend.Changed))
		d.expectEnd()
	})
	t.Run("by autologout", func(t *testing.T) {
		_, dial := startLocal(t, time.Millisecond)
		dial().say(localLogin, localLoggedIn+"\n"+goodbye(frontend.Timeout))
	})
	t.Run("not with its token", func(t *testing.T) {
		_, dial := startLocal(t, time.Hour)
		dial().say("USER token\nPASS secret\nDELE 1\nQUIT", localLoggedIn+"\n+OK token DELE 1\n+OK token QUIT")
	})
	for _, command := range []string{"STAT", "wait"} {
		t.Run("by a kick after "+command, func(t *testing.T) {
			server, dial := startLocal(t, time.Hour)
			d := dial()
			d.say(localLogin+"\n"+command, localLoggedIn+"\n+OK ann "+command)
			if ended := server.End(all); ended != 1 {
				t.Errorf("%d sessions have ended", ended)
			}
			d.say("", goodbye(frontend.Kicked))
		})
	}
	t.Run("by a plan, which waits for deletions", func(t *testing.T) {
		server, dial := startLocal(t, time.Hour)
		idle, deleting := dial(), dial()
		idle.say(localLogin+"\nSTAT", localLoggedIn+"\n+OK ann STAT")
		deleting.say(localLogin+"\nDELE 1", localLoggedIn+"\n+OK ann DELE 1")
		server.LogOut(all)
		idle.say("", goodbye(ending.Moved))
		deleting.say("DELE 2\nQUIT", "+OK ann DELE 2\n+OK ann QUIT")
	})
}

func TestOnlyPOP3OutlivesItsToken(t *testing.T) {
	for service, want := range map[Service]frontend.Reason{POP3: frontend.Timeout, ManageSieve: tokenExpired} {
		l := &link{
			Session: &Session{Service: service, Login: auth.Login{Expires: time.Now().Add(time.Minute)}},
			server:  &server{Target: &Target{Local: &LocalService{Autologout: time.Hour}}},
		}
		patience, why := localConn{l}.patience()
		if why != want || (patience == time.Hour) != (service == POP3) {
			t.Errorf("%v waits for %v, and ends with %q", service, patience, why)
		}
	}
}
