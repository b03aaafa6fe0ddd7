// Package loginroute decides which account on a backend a login opens, and with which
// credentials.
//
// A caller gets an [Account] from [Rules.Begin], adds the answer of its lookup, and calls
// [Account.Complete]. [Router.Follow] then connects, and tries another server if the user has
// moved.
package loginroute

import (
	"errors"
	"net/netip"
	"strings"

	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// The mechanisms with which a client can show a token.
const (
	oauthBearer = "OAUTHBEARER"
	xoauth2     = "XOAUTH2"
)

// ErrInvalid means that no user can log in with these names or this mechanism.
var ErrInvalid = errors.New("invalid user name or mechanism")

// A Client is the login of a client.
type Client struct {
	Name     string // normalised
	Written  string // Name as the client has written it
	Identity string // the normalised name of the user to act for (RFC 4616 §2); may be empty

	Password         string
	Token, Mechanism string // instead of a password
	Remote           netip.Addr
}

// String hides the credentials, so that they are never logged by mistake.
func (Client) String() string { return "(client)" }

// GoString hides the credentials too.
func (Client) GoString() string { return "loginroute.Client{}" }

// Rules are the settings of a backend that concern logins.
type Rules struct {
	Identities  bool // users may act for others
	StripDomain bool // the server knows users without their domains
	ManyServers bool // users can have different servers
	// MasterSeparator separates the user and the master user in names such as bob*admin. If it is
	// empty, names have no parts.
	MasterSeparator string
	// Master returns the master user's credentials for a name on the server. It may be nil.
	Master func(loginName string) imapclient.Auth
}

// An Account is the mail that a login opens.
type Account struct {
	rules  Rules
	client Client

	// Begin sets these fields. A lookup may change the names.
	Acting bool   // the client logs in for another user, by an authorization identity
	Name   string // of the account's user, normalised
	// StoreName identifies the account in package upstream, so clients download their mail again if
	// it changes. It has the letter case that the client has written, since the server may
	// distinguish Ada and ada.
	StoreName string
	// Owner and MasterSuffix are the parts of a name such as bob*admin: bob and *admin.
	Owner, MasterSuffix string

	// A lookup may set these fields.
	ServerUser string // the name on the server, in place of Owner
	Verified   bool   // the lookup has verified the client's password
	// LookupAuth returns the lookup's credentials for a name on the server. It may be nil.
	LookupAuth func(loginName string) imapclient.Auth

	// Complete sets these fields.
	LoginName string           // with which connections log in
	Own       imapclient.Auth  // the client's credentials, with the name on the server
	Master    *imapclient.Auth // opens the account without the client's credentials; may be nil
}

// Begin returns the account that a client asks for. The error is ErrInvalid, or of kind NoPerm if
// the client may not act for another user.
func (r Rules) Begin(c Client) (*Account, error) {
	a := &Account{rules: r, client: c, Name: c.Name, StoreName: WithCase(c.Name, c.Written)}
	a.Acting = c.Identity != "" && c.Identity != c.Written && c.Identity != c.Name
	if a.Acting && !r.Identities {
		const text = "acting for another user is not allowed"
		return nil, &mailbox.Error{Kind: mailbox.NoPerm, Op: "login", Text: text}
	}
	if a.Acting {
		a.Name, a.StoreName = c.Identity, c.Identity
	}
	hasToken := c.Mechanism == oauthBearer || c.Mechanism == xoauth2
	if c.Mechanism != "" && (a.Acting || !hasToken) {
		return nil, ErrInvalid
	}
	a.Owner, a.MasterSuffix = CutMaster(a.StoreName, r.MasterSeparator)
	return a, nil
}

// Complete derives the name and the credentials for the server. The error is ErrInvalid.
func (a *Account) Complete() error {
	owner := a.rules.ServerName(a.Owner)
	self := a.rules.ServerName(WithCase(a.client.Name, a.client.Written))
	// An empty authorization identity means the user who logs in (RFC 4616 §2). So with a master
	// user, a name that is empty without its domain would open the master's own mailboxes.
	if owner == "" || self == "" {
		return ErrInvalid
	}
	if a.ServerUser != "" {
		owner = a.ServerUser
	}
	a.LoginName = owner + a.rules.ServerName(a.MasterSuffix)
	if !a.rules.ManyServers { // on different servers, users without their domains could have the same name
		a.StoreName = a.LoginName
	}
	if a.Acting { // only the server knows who may act for whom
		a.Verified = false
	}

	switch {
	case a.client.Mechanism != "":
		a.Own = Token(a.LoginName, a.client.Mechanism, a.client.Token)
	case a.Acting:
		a.Own = imapclient.SASLPlain(a.LoginName, self, a.client.Password)
	default:
		a.Own = imapclient.Password(a.LoginName, a.client.Password)
	}
	switch {
	case a.LookupAuth != nil:
		a.Master = new(a.LookupAuth(a.LoginName))
	case a.rules.Master != nil:
		a.Master = new(a.rules.Master(a.LoginName))
	}
	return nil
}

// Login returns the login for the pool of a complete account.
func (a *Account) Login() connpool.Login {
	return connpool.Login{
		Auth:     a.Own,
		Pool:     a.Master,
		Verified: a.Verified && a.Master != nil,
		Acting:   a.Acting,
		Remote:   a.client.Remote,
	}
}

// ServerName returns the server's form of a name.
func (r Rules) ServerName(name string) string {
	if r.StripDomain {
		name, _, _ = strings.Cut(name, "@")
	}
	return name
}

// Token returns the credentials for a login with a client's token.
func Token(name, mechanism, token string) imapclient.Auth {
	if mechanism == xoauth2 {
		return imapclient.XOAuth2(name, token)
	}
	return imapclient.OAuthBearer(name, "", 0, token)
}

// CutMaster splits a name such as bob*admin, with which a master user logs in, into bob and *admin.
func CutMaster(name, separator string) (owner, suffix string) {
	if i := strings.Index(name, separator); i > 0 {
		return name[:i], name[i:]
	}
	return name, ""
}

// WithCase returns a normalised name with the letter case that it was written in before the @. If
// the two names differ in more than that, it returns the normalised name.
func WithCase(name, written string) string {
	local, _, _ := strings.CutLast(name, "@")
	written, _, _ = strings.CutLast(written, "@")
	written = strings.Trim(written, " ") // keyboards of phones add one
	if strings.EqualFold(written, local) {
		return written + name[len(local):]
	}
	return name
}
