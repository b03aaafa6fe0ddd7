package source

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/base/lazy"
	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/base/secret"
)

// NginxOptions configure a web service that speaks the protocol of nginx's directive auth_http.
type NginxOptions struct {
	URL       string
	Headers   http.Header    // as by auth_http_header; {port} in a value is the listener's port
	Roots     *x509.CertPool // nil: those of the system
	UserAgent string
	UsesTLS   func(client netip.Addr) bool // whether clients with this address can log in only with TLS; nil: no
	// RenewedRoots, if not nil, replaces Roots for each question.
	RenewedRoots func() *x509.CertPool
	// NoProbe keeps a Set from testing the service with a wrong password. A service that only chooses
	// a server then admits local users with any password.
	NoProbe bool
}

// An Nginx is a Backend for web services that were written for the mail proxy of nginx
// (https://nginx.org/en/docs/mail/ngx_mail_auth_http_module.html). The service names the user's
// server, and may verify the password.
type Nginx struct {
	o       NginxOptions
	client  *http.Client
	headers *secret.Value[http.Header]
}

var _ Finder = (*Nginx)(nil)

// NewNginx returns an Nginx.
func NewNginx(o NginxOptions) *Nginx {
	return &Nginx{o: o, client: newClient(o.Roots, o.RenewedRoots), headers: newHeaders(o.Headers)}
}

// ChangeHeaders replaces NginxOptions.Headers; see package secret. The next login is the trial.
func (n *Nginx) ChangeHeaders(headers http.Header) secret.Outcome {
	n.headers.Propose(headers)
	return n.headers.Failure
}

// Verify implements Backend.
func (n *Nginx) Verify(ctx context.Context, l Login) (string, error) { return nameOf(ctx, n, l) }

// Lookup implements Backend. The protocol has no questions without a password.
func (*Nginx) Lookup(context.Context, string) (string, error) { return "", ErrNoLookup }

// Close implements Backend.
func (n *Nginx) Close() error {
	n.client.CloseIdleConnections()
	return nil
}

// Find implements Finder. The service may decide by the client's address, so its answer is valid only
// there.
func (n *Nginx) Find(ctx context.Context, l Login) (e Entry, err error) {
	if l.Password == "" {
		return e, ErrNoLookup
	}
	for attempt := max(l.Attempt, 1); ; attempt++ {
		var h http.Header
		err := n.headers.Use(ctx, func(headers http.Header) (secret.Verdict, error) {
			answer, err := n.ask(ctx, headers, l, attempt)
			if err != nil {
				return secret.Unknown, err
			}
			h = answer.Header
			return judgeNginx(answer)
		})
		if err != nil {
			return e, err
		}
		if h.Get("Auth-Status") == "OK" {
			e = nginxEntry(h, l)
			e.mayOnlyRoute = !n.o.NoProbe
			return e, nil
		}
		if pause.Sleep(ctx, max(authWait(h), time.Second)) != nil {
			return e, errors.New("the service demands a longer pause than the source's timeout allows")
		}
	}
}

// judgeNginx returns the verdict on NginxOptions.Headers. The error is nil for OK and WAIT.
func judgeNginx(answer *http.Response) (secret.Verdict, error) {
	h := answer.Header
	status := h.Get("Auth-Status")
	switch {
	case status == "OK", status == "WAIT":
		return secret.Accepted, nil
	case status == "" && rejectsHeaders(answer.StatusCode):
		return secret.Rejected, fmt.Errorf("the answer has no Auth-Status, and status %d", answer.StatusCode)
	case status == "":
		return secret.Ambiguous, errors.New("the answer has no Auth-Status")
	case temporary().MatchString(status), strings.HasPrefix(h.Get("Auth-Error-Code"), "4"):
		return secret.Ambiguous, fmt.Errorf("the service answers %q", status)
	}
	return secret.Ambiguous, fmt.Errorf("%w: %w", ErrRefused, nginxRefusal(status, authWait(h)))
}

// nginxEntry returns the entry in an answer that accepts a login.
func nginxEntry(h http.Header, l Login) (e Entry) {
	e.From = only(l.Remote)
	e.Place = auth.Place{Host: h.Get("Auth-Server"), Port: h.Get("Auth-Port"), User: h.Get("Auth-User")}
	if password := h.Get("Auth-Pass"); !isEcho(password, l.Password) {
		e.Place.Password = password
	}
	name, _, _ := strings.Cut(e.Place.User, "*") // without a master user
	if name != "" && name != l.User {
		e.Names = []string{name}
	}
	e.portForProtocol = l.Protocol != auth.ProtocolSieve
	return e
}

// authWait returns the time in Auth-Wait, but at most a minute.
func authWait(h http.Header) time.Duration {
	seconds, _ := strconv.ParseUint(h.Get("Auth-Wait"), 10, 16)
	return min(time.Duration(seconds)*time.Second, time.Minute)
}

// nginxRefusal returns a refusal as nginx passes it on: with the service's text, and either after the
// seconds in Auth-Wait or with the end of the connection.
func nginxRefusal(status string, wait time.Duration) *auth.RefusedError {
	const maxText = 200
	refusal := &auth.RefusedError{
		Err:  auth.ErrCredentials,
		Code: "AUTHENTICATIONFAILED",
		Text: status[:min(len(status), maxText)],
		Wait: wait,
	}
	if wait == 0 {
		refusal.Err = fmt.Errorf("%w: %w", auth.ErrCredentials, auth.ErrLastAttempt)
	}
	return refusal
}

// temporary matches the texts of services that cannot verify the password at present. nginx shows
// them to the client, without distinguishing them from refusals.
var temporary = lazy.Regexp(`(?i)temporar|unavailable|again later|internal|server error`)

// ask returns the service's answer. As in nginx, only its header counts, not the status or the body.
func (n *Nginx) ask(ctx context.Context, headers http.Header, l Login, attempt int) (*http.Response, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, n.o.URL, nil)
	if err != nil {
		return nil, cause(err)
	}
	for name, values := range headers {
		for _, v := range values {
			r.Header[name] = append(r.Header[name], strings.ReplaceAll(v, "{port}", strconv.Itoa(int(l.Port))))
		}
	}
	if l.Protocol == auth.ProtocolSieve { // nginx has no ManageSieve
		l.Protocol = auth.ProtocolIMAP
	}
	r.Header.Set("User-Agent", n.o.UserAgent)
	r.Header["Auth-Method"] = []string{"plain"}
	r.Header["Auth-User"] = []string{escapeHeader(l.User)}
	r.Header["Auth-Pass"] = []string{escapeHeader(l.Password)}
	r.Header["Auth-Protocol"] = []string{l.protocol()}
	if n.o.UsesTLS != nil && n.o.UsesTLS(cmp.Or(l.Peer, l.Remote)) {
		r.Header["Auth-SSL"] = []string{"on"}
	}
	r.Header["Auth-Login-Attempt"] = []string{strconv.Itoa(attempt)}
	if l.Remote.IsValid() {
		r.Header["Client-IP"] = []string{l.Remote.Unmap().WithZone("").String()} // in nginx's own spelling
	}
	answer, _, err := send(n.client, r)
	return answer, err
}

// escapeHeader escapes a user name or password as nginx does, and also DEL, which Go refuses to send.
func escapeHeader(s string) string {
	var b strings.Builder
	for i := range len(s) {
		if c := s[i]; c <= ' ' || c == '%' || c == 0x7f {
			fmt.Fprintf(&b, "%%%02X", c)
		} else {
			b.WriteByte(c)
		}
	}
	return b.String()
}
