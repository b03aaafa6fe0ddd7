package imapclient

import (
	"context"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"io"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/base/secret"
)

// An Auth is a method of logging in, with its credentials.
type Auth struct {
	mechanism    string // empty for LOGIN
	user         string // LOGIN
	password     string
	initial      []byte // the client's first message
	plain        bool   // AUTHENTICATE PLAIN rather than LOGIN, if the server has it
	failureReply string // reply to a challenge that reports a failure

	rotation    *Rotation   // may be nil
	source      TokenSource // see Renewing
	alternative *Auth       // for a server that lacks the mechanism; may be nil
	renewAt     time.Time   // of a token from source
}

// PasswordLogin is the LOGIN command (RFC 9051 §6.2.3).
func PasswordLogin(user, password string) Auth { return Auth{user: user, password: password} }

// Password is AUTHENTICATE PLAIN if the server offers and accepts this mechanism, and LOGIN
// otherwise. Only PLAIN defines how non-ASCII passwords are encoded: in UTF-8.
func Password(user, password string) Auth {
	return Auth{user: user, password: password, plain: !strings.ContainsRune(user+password, 0)}
}

// SASLPlain is AUTHENTICATE PLAIN (RFC 4616 §2) with the user's password. If authzid is not empty,
// the user acts as authzid. None of the arguments may contain NUL.
func SASLPlain(authzid, user, password string) Auth {
	return Auth{mechanism: "PLAIN", initial: []byte(authzid + "\x00" + user + "\x00" + password)}
}

// SASL returns the mechanism and its first message, for services that have no LOGIN command. It returns
// false if SASL cannot express the credentials.
func (a Auth) SASL() (mechanism string, initial []byte, ok bool) {
	if a.mechanism != "" {
		return a.mechanism, a.initial, true
	}
	return "PLAIN", []byte("\x00" + a.user + "\x00" + a.password), !strings.ContainsRune(a.user+a.password, 0)
}

// XOAuth2 is AUTHENTICATE XOAUTH2, which Google and Microsoft use.
func XOAuth2(user, token string) Auth {
	return Auth{mechanism: "XOAUTH2", initial: []byte("user=" + user + "\x01auth=Bearer " + token + "\x01\x01")}
}

// OAuthBearer is AUTHENTICATE OAUTHBEARER (RFC 7628). host and port are the server's address. They
// may be empty and 0.
func OAuthBearer(user, host string, port int, token string) Auth {
	s := "n,a=" + saslName(user) + ",\x01"
	if host != "" {
		s += "host=" + host + "\x01"
	}
	if port != 0 {
		s += "port=" + strconv.Itoa(port) + "\x01"
	}
	return Auth{mechanism: "OAUTHBEARER", initial: []byte(s + "auth=Bearer " + token + "\x01\x01"), failureReply: "AQ=="}
}

// saslName escapes a user name for OAUTHBEARER (RFC 7628).
func saslName(s string) string { return strings.NewReplacer(",", "=2C", "=", "=3D").Replace(s) }

// Login logs in, and asks for the capabilities if the server does not send them. After a wrong
// password the error is a *StatusError. Not every server sends the code AUTHENTICATIONFAILED, so
// use LoginRefused to recognise this case. The credentials are not kept after the call.
func (c *Conn) Login(ctx context.Context, a Auth) error {
	began := false
	err := a.Present(ctx, c.dialer.Addr, func(a Auth) (secret.Verdict, error) {
		finish, err := c.begin(ctx)
		if err != nil {
			return secret.Unknown, err
		}
		began = true
		err = finish(c.login(a))
		return JudgeLogin(err), err
	})
	if began {
		c.observeLogin(a, err)
	}
	return err
}

// ErrLoginDisabled is returned by Login if the server forbids LOGIN, for example without TLS.
// Nothing was sent.
var ErrLoginDisabled = errors.New("server does not allow LOGIN on this connection")

var errPreauthenticated = errors.New("the connection is logged in already (PREAUTH), so the server would check no password")

func (c *Conn) login(a Auth) error {
	if c.loggedIn {
		return errPreauthenticated
	}
	c.socket.await(awaitLogin)
	defer c.socket.await(awaitResponse)
	caps := c.caps
	c.TokenRenewAt = a.renewAt
	a = a.offeredBy(caps)
	c.capsKnown = false
	_, cursor := c.alerts.After(0) // an ALERT in the greeting explains no refusal
	run := c.authenticate
	if a.plain && c.caps.Has("AUTH=PLAIN") {
		run = c.passwordLogin
	}
	if err := run(a); err != nil {
		if e, ok := errors.AsType[*StatusError](err); ok {
			texts, _ := c.alerts.After(cursor)
			e.Alert = strings.Join(texts, " ")
		}
		return c.explainOAuth(a, caps, err)
	}
	c.loggedIn = true
	return c.ensureCaps()
}

func (c *Conn) authenticate(a Auth) error {
	if a.mechanism == "" && c.caps.Has(imap.CapLoginDisabled) {
		return ErrLoginDisabled // the client must not try LOGIN (RFC 9051 §6.2.3)
	}
	cmd := &authenticate{auth: a, initialResponse: c.caps.Has(imap.CapSASLIR)}
	err := c.run([]Command{cmd})
	if cmd.alert == "" || !closedSilently(err) {
		return err
	}
	// Dovecot's post-login scripts refuse a user in this way.
	return &StatusError{
		Command:  cmd.name(),
		Type:     imap.StatusResponseTypeNo,
		Code:     imap.ResponseCodeAlert,
		Text:     cmd.alert,
		untagged: true,
	}
}

// closedSilently reports whether the server has closed the connection without a response code that says why.
func closedSilently(err error) bool {
	if bye, ok := errors.AsType[*ByeError](err); ok {
		return bye.Code == ""
	}
	return errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET)
}

// LoggedIn reports whether Login has succeeded, or was not needed because the greeting was PREAUTH.
func (c *Conn) LoggedIn() bool { return c.loggedIn }

// An authenticate is LOGIN or AUTHENTICATE (RFC 9051 §6.2.2).
type authenticate struct {
	Reply
	auth            Auth
	initialResponse bool   // SASL-IR (RFC 4959 §3)
	alert           string // the texts of untagged NO [ALERT]
}

// maxRefusal is the size in bytes from which authenticate.alert gets no further text.
const maxRefusal = 1 << 10

func (a *authenticate) name() string {
	if a.auth.mechanism == "" {
		return "LOGIN"
	}
	return "AUTHENTICATE"
}

func (a *authenticate) write(w *writer) {
	w.secret = true
	if a.auth.mechanism == "" {
		w.raw("LOGIN ")
		w.string(a.auth.user)
		w.raw(" ")
		w.string(a.auth.password)
		return
	}
	w.raw("AUTHENTICATE ")
	w.atom(a.auth.mechanism)
	if a.initialResponse {
		w.raw(" ")
		w.raw(base64.StdEncoding.EncodeToString(a.auth.initial))
	}
}

func (a *authenticate) converse(w *writer) {
	if a.auth.mechanism == "" {
		return
	}
	if !a.initialResponse {
		w.respond(base64.StdEncoding.EncodeToString(a.auth.initial))
	}
	// Any further challenge reports a failure, which the client must acknowledge (RFC 7628).
	for range maxChallenges {
		w.respond(a.auth.failureReply)
	}
	if w.dead() {
		return
	}
	w.fail(&ProtocolError{Msg: "too many AUTHENTICATE challenges"})
}

// maxChallenges limits the further challenges of a server after the client's first message. All
// mechanisms here need at most one.
const maxChallenges = 3

// Equal reports whether a and b are the same. It compares secrets in constant time, so that the
// time does not reveal where they differ.
func (a Auth) Equal(b Auth) bool {
	same := subtle.ConstantTimeCompare([]byte(a.password), []byte(b.password)) & subtle.ConstantTimeCompare(a.initial, b.initial)
	return same == 1 && a.mechanism == b.mechanism && a.user == b.user && (a.source == nil) == (b.source == nil)
}
