package imapclient

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
)

// A Token is an OAuth 2.0 access token.
type Token struct {
	Value   string
	RenewAt time.Time // from then on, its source tries to get another one
	Expiry  time.Time
}

// String hides the token, so that it is never logged by mistake.
func (Token) String() string { return "(token)" }

// GoString hides the token too.
func (Token) GoString() string { return "conn.Token{}" }

// A TokenSource has the changing tokens of one account. Any goroutine may call its methods. Its own
// errors are of type *mailbox.Error: of kind NoPerm if there will be no accepted token until an
// administrator acts, and otherwise of kind Unavailable.
type TokenSource interface {
	// Token returns a token that has not expired.
	Token(context.Context) (Token, error)
	// Use calls logIn with a token. If the server refuses it, Use may call logIn once more, with a
	// new one. Other errors of logIn are returned as they are.
	Use(ctx context.Context, logIn func(Token) (refused bool, err error)) error
}

// Renewing returns credentials that stay the same while their tokens change. For each login, the
// caller gets a token from Source, and passes the result of WithToken to Conn.Login.
func Renewing(user string, source TokenSource) Auth {
	return Auth{mechanism: "XOAUTH2", user: user, initial: []byte("user=" + user + "\x01\x01"), source: source}
}

// Source returns the source of credentials from Renewing, and nil for all others.
func (a Auth) Source() TokenSource { return a.source }

// WithToken returns the credentials for one login by XOAUTH2, or by OAUTHBEARER if the server has
// only that. a must be a result of Renewing.
func (a Auth) WithToken(t Token) Auth {
	login := XOAuth2(a.user, t.Value)
	login.alternative = new(OAuthBearer(a.user, "", 0, t.Value))
	login.renewAt = t.RenewAt
	return login
}

// offeredBy returns the form of the credentials that suits a server's capabilities.
func (a Auth) offeredBy(caps imap.CapSet) Auth {
	if a.alternative != nil && !caps.Has(imap.AuthCap(a.mechanism)) && caps.Has(imap.AuthCap(a.alternative.mechanism)) {
		return *a.alternative
	}
	return a
}

// ProveAccess opens INBOX read-only. Exchange accepts a valid token for any mailbox, and only then
// refuses the commands if it is another account's.
func (c *Conn) ProveAccess(ctx context.Context) error {
	if err := c.Prepare(ctx); err != nil {
		return err
	}
	return c.Do(ctx, &Select{Mailbox: mailbox.Inbox, ReadOnly: true})
}

// Explanations for a password that a server refuses because it wants tokens.
const (
	needsOAuth = `the mail server accepts only OAuth, no passwords: ` +
		`use a client with OAuth, or ask the administrator for an app password (login = "oauth")`
	// Exchange Online has the same words for a wrong password, and offers PLAIN although it refuses it.
	mayNeedOAuth = `wrong user name or password, or the mail server accepts only OAuth, as Microsoft 365 does: ` +
		`ask the administrator for an app password (login = "oauth")`
)

// NeedsOAuth reports whether a server has refused a password because it accepts only tokens.
func NeedsOAuth(err error) bool {
	e, ok := errors.AsType[*StatusError](err)
	return ok && (e.Alert == needsOAuth || e.Text == needsOAuth)
}

// explainOAuth adds an ALERT to the refusal of a password, if the server wants tokens instead. The
// text depends only on the server, so it does not show which users exist.
func (c *Conn) explainOAuth(a Auth, caps imap.CapSet, err error) error {
	hasTokens := caps.Has("AUTH=XOAUTH2") || caps.Has("AUTH=OAUTHBEARER")
	isPassword := a.mechanism == "" || a.mechanism == "PLAIN"
	if !hasTokens || !isPassword {
		return err
	}
	onlyTokens := !caps.Has("AUTH=PLAIN") && !caps.Has("AUTH=LOGIN")
	if errors.Is(err, ErrLoginDisabled) && onlyTokens {
		refusal := &StatusError{
			Command: "LOGIN",
			Type:    imap.StatusResponseTypeNo,
			Code:    imap.ResponseCodeAuthenticationFailed,
			Text:    needsOAuth,
			Alert:   needsOAuth,
		}
		return fmt.Errorf("%w: %w", err, refusal)
	}
	e, refused := errors.AsType[*StatusError](err)
	if !refused || Transient(e) || e.Code == imap.ResponseCodePrivacyRequired {
		return err
	}
	words := strings.ToLower(strings.ReplaceAll(e.Text, " ", ""))
	switch {
	case onlyTokens, strings.Contains(words, "basicauth"):
		e.Alert = needsOAuth
	case e.Alert == "" && strings.Contains(c.Greeting(), "Microsoft Exchange"):
		e.Alert = mayNeedOAuth
	default:
		return err
	}
	e.Type, e.Code = imap.StatusResponseTypeNo, imap.ResponseCodeAuthenticationFailed
	return err
}
