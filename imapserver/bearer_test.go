package imapserver_test

import (
	"context"
	"encoding/base64"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/testsupport/fakes"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// tokenAuth accepts the token "good" for any user, for one hour. For all other tokens it returns
// the error in its field err.
type tokenAuth struct {
	fakes.PlainLogins
	store *fakeUpstream
	err   error
}

func (tokenAuth) Mechanisms() []string { return append(auth.Mechanisms(), auth.OAuthBearer) }

func (a tokenAuth) Authenticate(ctx context.Context, _ netip.Addr, c auth.Credentials) (auth.Login, error) {
	if c.Token != "good" {
		return auth.Login{}, a.err
	}
	login, err := fakes.LoginOf(a.store.User(ctx, c.User))
	login.Expires = time.Now().Add(time.Hour)
	return login, err
}

// TestOAuthBearer tests logins with the SASL mechanism OAUTHBEARER (RFC 7628 §3.2).
func TestOAuthBearer(t *testing.T) {
	b64 := func(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) }
	good, other := b64("n,a=alice,\x01auth=Bearer good\x01\x01"), b64("n,a=alice,\x01auth=Bearer other\x01\x01")
	asks := "+ " + b64(`{"status":"invalid_token"}`) + "\r\n"
	for name, c := range map[string]struct {
		err  error
		says []string
		want string // everything the server sends, without capabilities
	}{
		"initial":  {nil, []string{". AUTHENTICATE OAUTHBEARER " + good}, ". OK [] Logged in\r\n"},
		"asked":    {nil, []string{". AUTHENTICATE OAUTHBEARER", good}, "+ \r\n. OK [] Logged in\r\n"},
		"wrong":    {auth.ErrCredentials, []string{". AUTHENTICATE OAUTHBEARER " + other, "AQ=="}, asks + ". NO [AUTHENTICATIONFAILED] wrong user name or password\r\n"},
		"given up": {auth.ErrCredentials, []string{". AUTHENTICATE OAUTHBEARER " + other, "*"}, asks + ". BAD authentication cancelled\r\n"},
		"audience": {&auth.TokenError{Reason: "token-audience", Status: "invalid_token", Scope: "mail", Configuration: "https://id.example.org/x"},
			[]string{". AUTHENTICATE OAUTHBEARER " + other, "AQ=="},
			"+ " + b64(`{"status":"invalid_token","scope":"mail","openid-configuration":"https://id.example.org/x"}`) + "\r\n. NO [AUTHENTICATIONFAILED] the token was refused\r\n"},
		"expired":     {auth.ErrExpired, []string{". AUTHENTICATE OAUTHBEARER " + other}, ". NO [EXPIRED] the password has expired\r\n"},
		"throttled":   {auth.ErrThrottled, []string{". AUTHENTICATE OAUTHBEARER " + other}, ". NO [LIMIT] too many failed logins, try again later\r\n"},
		"unavailable": {&mailbox.Error{Kind: mailbox.Unavailable, Op: "login"}, []string{". AUTHENTICATE OAUTHBEARER " + other}, ". NO [UNAVAILABLE] Account is temporarily unavailable\r\n"},
		"in use":      {&mailbox.Error{Kind: mailbox.InUse, Op: "login"}, []string{". AUTHENTICATE OAUTHBEARER " + other}, ". NO [INUSE] in use\r\n"},
		"malformed":   {nil, []string{". AUTHENTICATE OAUTHBEARER " + b64("alice")}, ". BAD malformed response\r\n"},
		"not offered": {nil, []string{". AUTHENTICATE XOAUTH2 " + good}, ". NO [CANNOT] unknown mechanism\r\n"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				testwait.LimitBubble(t)
				store := &fakeUpstream{}
				store.auth = tokenAuth{store: store, err: c.err}
				conn := serveUpstream(t, store, imapserver.DefaultSettings()).Connect()
				synctest.Wait()
				if got := conn.Received(); !strings.Contains(got, " AUTH=PLAIN AUTH=LOGIN AUTH=OAUTHBEARER]") {
					t.Error(got)
				}
				for _, line := range c.says {
					conn.Send(line + "\r\n")
					synctest.Wait()
				}
				got := conn.Received()
				if before, rest, ok := strings.Cut(got, "[CAPABILITY "); ok {
					_, behind, _ := strings.Cut(rest, "]")
					got = before + "[]" + behind
				}
				if got != c.want {
					t.Errorf("got %q, want %q", got, c.want)
				}
			})
		})
	}
}

// TestTokenEnds: when a client's token expires, its connection ends at that moment, whether it is
// parked, waits in IDLE or sends commands.
func TestTokenEnds(t *testing.T) {
	for name, says := range map[string]string{"parked": "", "idle": "i IDLE\r\n"} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				testwait.LimitBubble(t)
				store := &fakeUpstream{}
				store.auth = tokenAuth{store: store, err: nil}
				settings := imapserver.DefaultSettings()
				settings.Autologout = 2 * time.Hour
				conn := serveUpstream(t, store, settings).Connect()
				conn.Send(". AUTHENTICATE OAUTHBEARER " + base64.StdEncoding.EncodeToString([]byte("n,a=alice,\x01auth=Bearer good\x01\x01")) + "\r\n" + says)
				synctest.Sleep(time.Hour - time.Second)
				if got := conn.Received(); !strings.Contains(got, "Logged in") || strings.Contains(got, "BYE") {
					t.Errorf("before the token expires: got %q, want a login without BYE", got)
				}
				synctest.Sleep(time.Second)
				if got := conn.Received(); !strings.HasSuffix(got, "* BYE [EXPIRED] the token has expired, log in again\r\n") {
					t.Errorf("when the token expires: got %q, want BYE", got)
				}
			})
		})
	}
}
