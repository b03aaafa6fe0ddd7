package source

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/go-ldap/ldap/v3"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/base/secret"
)

// LDAPOptions configure an LDAP directory. There are two ways to find a user: a search with Base
// and Filter, or the template UserDN.
type LDAPOptions struct {
	// URLs are the servers, such as ldaps://ldap.example.org. If one fails, the next one is used.
	URLs     []string
	StartTLS bool        // encrypt connections to ldap:// by StartTLS
	TLS      *tls.Config // without a ServerName
	// RenewedRoots, if not nil, replaces TLS.RootCAs for each new connection.
	RenewedRoots func() *x509.CertPool

	// BindDN and BindPassword are the credentials for searches. Empty: search anonymously.
	BindDN, BindPassword string
	Base                 string
	Filter               string // such as (mail={user})
	// NameAttribute is the attribute of an entry that has the user's own names. If it is empty, the
	// login name is the user's name.
	NameAttribute string

	UserDN string // such as uid={local},ou=people,dc=example,dc=org

	Place PlaceAttributes
	// NoPassword is for a lookup in front of backends: the directory only names the user's server,
	// which then checks the password.
	NoPassword bool
	// ByDomain is as in SQLOptions. It needs NoPassword.
	ByDomain bool
}

// PlaceAttributes are the attributes that describe the IMAP server of a user, as in auth.Place. Empty
// ones are not used.
type PlaceAttributes struct{ Host, Port, TLS, User string }

// An LDAP is a Backend for LDAP directories. It verifies a password by a bind with the DN of the
// user.
type LDAP struct {
	o         LDAPOptions
	password  *secret.Value[string] // for searches
	preferred atomic.Int32          // index of the URL that worked last

	mu   sync.Mutex
	idle []*ldapConn
}

var _ Finder = (*LDAP)(nil)

// NewLDAP returns an LDAP. It does not connect yet.
func NewLDAP(o LDAPOptions) (*LDAP, error) {
	d := &LDAP{o: o, password: secret.New(o.BindPassword)}
	if o.UserDN != "" {
		if err := checkTemplate(o.UserDN); err != nil {
			return nil, fmt.Errorf("user_dn: %w", err)
		}
		if _, err := ldap.ParseDN(fill(o.UserDN, sample, ldap.EscapeDN)); err != nil {
			return nil, fmt.Errorf("user_dn: %w", err)
		}
		return d, nil
	}
	if err := o.checkFilter(); err != nil {
		return nil, fmt.Errorf("filter: %w", err)
	}
	if _, err := ldap.CompileFilter(fill(o.Filter, sample, ldap.EscapeFilter)); err != nil {
		return nil, fmt.Errorf("filter: %w", err)
	}
	if _, err := ldap.ParseDN(o.Base); err != nil {
		return nil, fmt.Errorf("base: %w", err)
	}
	return d, nil
}

// sample is a login with which templates are tried.
var sample = Login{User: "user@example.org", Password: "password"}

// Verify implements Backend.
func (d *LDAP) Verify(ctx context.Context, l Login) (string, error) { return nameOf(ctx, d, l) }

// Lookup implements Backend.
func (d *LDAP) Lookup(ctx context.Context, user string) (string, error) {
	return nameOf(ctx, d, Login{User: user})
}

// Find implements Finder. A Login without a password is only a lookup: package auth refuses a
// client's empty password before it asks a source.
func (d *LDAP) Find(ctx context.Context, l Login) (e Entry, err error) {
	if l.Password == "" && d.o.UserDN != "" {
		return e, ErrNoLookup // findByDN needs the password to bind
	}
	err = d.use(ctx, func(c *ldapConn) (err error) {
		if d.o.UserDN != "" {
			e, err = d.findByDN(c, l)
		} else {
			e, err = d.findBySearch(ctx, c, l)
		}
		return err
	})
	e.hasPassword = !d.o.NoPassword
	e.othersHavePasswords = !d.o.NoPassword
	return e, err
}

// findByDN binds with the DN from the template, and reads the user's server with the user's rights.
func (d *LDAP) findByDN(c *ldapConn, l Login) (Entry, error) {
	dn := fill(d.o.UserDN, l, ldap.EscapeDN)
	err := d.bind(c, dn, l.Password)
	if err != nil || d.o.Place == (PlaceAttributes{}) {
		return Entry{}, err
	}
	e, _, err := d.find(c, ldap.SearchRequest{BaseDN: dn, Scope: ldap.ScopeBaseObject, Filter: "(objectClass=*)"})
	if err == ErrUnknown { // the bind has shown that the entry exists
		return e, fmt.Errorf("%w: %q may not read its own attributes", errEntry, dn)
	}
	return e, err
}

// findBySearch searches the user's entry, and binds with its DN if the login has a password.
func (d *LDAP) findBySearch(ctx context.Context, c *ldapConn, l Login) (Entry, error) {
	if err := d.bindForSearch(ctx, c); err != nil {
		return Entry{}, err
	}
	withoutPassword := Login{User: l.User, Protocol: l.Protocol, Delivery: l.Delivery}
	filter := fill(d.o.Filter, withoutPassword, ldap.EscapeFilter)
	e, dn, err := d.find(c, ldap.SearchRequest{BaseDN: d.o.Base, Scope: ldap.ScopeWholeSubtree, Filter: filter})
	if err != nil || l.Password == "" {
		return e, err
	}
	return e, d.bind(c, dn, l.Password)
}

func (d *LDAP) usesProtocol() bool { return strings.Contains(d.o.Filter, "{protocol}") }

// Close implements Backend.
func (d *LDAP) Close() error {
	d.closeIdle()
	return nil
}

// closeIdle closes the connections that are not in use.
func (d *LDAP) closeIdle() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, c := range d.idle {
		c.Close() // the connection may be broken already
	}
	d.idle = nil
}

// bindForSearch binds with the credentials for searches, unless c is bound with them already.
func (d *LDAP) bindForSearch(ctx context.Context, c *ldapConn) error {
	if c.boundForSearch {
		return nil
	}
	return d.password.Use(ctx, func(password string) (secret.Verdict, error) {
		err := d.bindWith(c, password)
		return secret.Judge(err, rejectsBind), err
	})
}

// ChangePassword replaces LDAPOptions.BindPassword; see package secret.
func (d *LDAP) ChangePassword(ctx context.Context, password string) secret.Outcome {
	return d.password.Change(password, func(password string) (secret.Verdict, error) {
		var rejection error
		err := d.use(ctx, func(c *ldapConn) error {
			err := d.bindWith(c, password)
			if rejectsBind(err) {
				rejection = err
				return nil // otherwise each further server would count a failed login
			}
			return err
		})
		err = cmp.Or(rejection, err)
		return secret.Judge(err, rejectsBind), err
	})
}

func rejectsBind(err error) bool {
	refusal, ok := errors.AsType[*ldap.Error](err)
	return ok && refusal.ResultCode == ldap.LDAPResultInvalidCredentials
}

// bindWith binds as LDAPOptions.BindDN.
func (d *LDAP) bindWith(c *ldapConn, password string) error {
	c.boundForSearch = false // a failed bind leaves the connection anonymous
	_, err := c.SimpleBind(&ldap.SimpleBindRequest{
		Username:           d.o.BindDN,
		Password:           password,
		AllowEmptyPassword: d.o.BindDN == "",
	})
	if err != nil {
		return fmt.Errorf("bind as %q for searches: %w", d.o.BindDN, err)
	}
	c.boundForSearch = true
	return nil
}

// Only an administrator sets the permanent lock (see slapo-ppolicy). Anybody
// can cause the other times, by wrong passwords.
const (
	lockedTimeAttribute = "pwdAccountLockedTime"
	permanentLock       = "000001010000Z"
)

// find searches the entry of a user. It also returns the entry's DN.
func (d *LDAP) find(c *ldapConn, r ldap.SearchRequest) (e Entry, dn string, err error) {
	names := []string{d.o.NameAttribute, d.o.Place.Host, d.o.Place.Port, d.o.Place.TLS, d.o.Place.User}
	r.Attributes = slices.DeleteFunc(names, func(name string) bool { return name == "" })
	r.Attributes = append(r.Attributes, lockedTimeAttribute)
	r.SizeLimit = 2 // a second entry shows that the filter is ambiguous
	result, err := c.Search(&r)
	switch {
	case ldap.IsErrorWithCode(err, ldap.LDAPResultSizeLimitExceeded), err == nil && len(result.Entries) > 1:
		return e, "", fmt.Errorf("%w: the filter matches several entries", errEntry)
	case err != nil:
		return e, "", fmt.Errorf("search below %q: %w", r.BaseDN, err)
	case len(result.Entries) == 0:
		return e, "", ErrUnknown
	}
	entry := result.Entries[0]
	if entry.DN == "" { // a bind without a DN would succeed with any password
		return e, "", errors.New("the server returned an entry without a DN")
	}
	if d.o.NameAttribute != "" {
		e.Names = entry.GetEqualFoldAttributeValues(d.o.NameAttribute)
		if len(e.Names) == 0 {
			return e, "", fmt.Errorf("%w: %q has no value of %s", errEntry, entry.DN, d.o.NameAttribute)
		}
	}
	e.locked = entry.GetEqualFoldAttributeValue(lockedTimeAttribute) == permanentLock
	err = d.o.Place.read(entry, &e.Place)
	return e, entry.DN, err
}

// read sets the fields of p.
func (a PlaceAttributes) read(entry *ldap.Entry, p *auth.Place) error {
	var host, encryption string
	fields := []struct {
		attribute string
		value     *string
	}{
		{a.Host, &host},
		{a.Port, &p.Port},
		{a.TLS, &encryption},
		{a.User, &p.User},
	}
	for _, f := range fields {
		values := entry.GetEqualFoldAttributeValues(f.attribute)
		switch {
		case f.attribute == "" || len(values) == 0:
			continue
		case len(values) > 1: // LDAP does not keep their order
			return fmt.Errorf("%w: %q has several values of %s", errEntry, entry.DN, f.attribute)
		}
		*f.value = values[0]
	}
	p.SetHost(host) // after the port, which it may contain too
	if err := p.SetTLS(encryption); err != nil {
		return fmt.Errorf("%w: %s: %w", errEntry, a.TLS, err)
	}
	return nil
}
