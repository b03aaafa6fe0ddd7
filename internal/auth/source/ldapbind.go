package source

import (
	"errors"
	"fmt"

	"github.com/go-ldap/ldap/v3"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/base/lazy"
)

// bind checks a password by a bind with the DN of the user. Errors include the text of the server.
func (d *LDAP) bind(c *ldapConn, dn, password string) error {
	c.boundForSearch = false
	r, err := c.SimpleBind(&ldap.SimpleBindRequest{
		Username: dn,
		Password: password,
		Controls: []ldap.Control{ldap.NewControlBeheraPasswordPolicy()}, // asks for the reason of a refusal
	})
	var controls []ldap.Control
	if r != nil {
		controls = r.Controls
	}
	return d.bindError(controls, err)
}

// bindError converts the result of a bind with the user's password.
func (d *LDAP) bindError(controls []ldap.Control, err error) error {
	if reason := policyError(controls); reason != nil {
		return reason
	}
	switch {
	case err == nil:
		return nil
	case ldap.IsErrorWithCode(err, ldap.LDAPResultInvalidDNSyntax):
		return fmt.Errorf("%w: %w: %w", d.refusalReason(err), errInvalidDN, err)
	case ldap.IsErrorAnyOf(err, wrongCredentialCodes...):
		return fmt.Errorf("%w: %w", d.refusalReason(err), err)
	case ldap.IsErrorAnyOf(err, ldap.LDAPResultUnwillingToPerform, ldap.LDAPResultConstraintViolation):
		return fmt.Errorf("%w: %w", auth.ErrDisabled, err) // locked, by 389 Directory Server
	case ldap.IsErrorWithCode(err, ldap.LDAPResultInsufficientAccessRights):
		return fmt.Errorf("%w: %w", auth.ErrDisabled, err) // authentik: the user may not use this application
	}
	return fmt.Errorf("bind as the user: %w", err)
}

// wrongCredentialCodes are the results with which servers refuse a wrong DN or password.
var wrongCredentialCodes = []uint16{
	ldap.LDAPResultInvalidCredentials,
	ldap.LDAPResultInappropriateAuthentication,
	ldap.LDAPResultNoSuchObject,
}

// errInvalidDN marks a refusal that can be due to the login name, which the attribute in user_dn
// does not allow, or to a mistake in user_dn.
var errInvalidDN = errors.New("the user's DN is invalid")

// refusalReason returns the meaning of an error with one of wrongCredentialCodes.
func (d *LDAP) refusalReason(err error) error {
	match := activeDirectoryReason().FindStringSubmatch(err.Error())
	if match != nil && activeDirectoryErrors[match[1]] != nil {
		return activeDirectoryErrors[match[1]]
	}
	if d.o.UserDN != "" {
		return ErrRefused // no search has shown that the user exists
	}
	return auth.ErrCredentials
}

// policyError returns the reason for which a server with password policies refuses the right
// password (draft-behera-ldap-password-policy-10 §6.2), or nil. OpenLDAP and 389 Directory Server
// send it.
func policyError(controls []ldap.Control) error {
	policy, ok := ldap.FindControl(controls, ldap.ControlTypeBeheraPasswordPolicy).(*ldap.ControlBeheraPasswordPolicy)
	if !ok {
		return nil
	}
	switch policy.Error {
	case ldap.BeheraPasswordExpired, ldap.BeheraChangeAfterReset:
		return fmt.Errorf("%w: %s", auth.ErrExpired, policy.ErrorString)
	case ldap.BeheraAccountLocked:
		return fmt.Errorf("%w: %s", auth.ErrDisabled, policy.ErrorString)
	}
	return nil
}

// Active Directory refuses all logins with the same result code, and adds the reason as a number in
// the text. These numbers do not mean that the password is wrong.
var (
	activeDirectoryReason = lazy.Regexp(`AcceptSecurityContext error, data ([0-9a-f]+),`)
	activeDirectoryErrors = map[string]error{
		"51f": errors.New("no logon server is available"),
		"530": auth.ErrDisabled, // not at this time of day
		"531": auth.ErrDisabled, // not from this machine
		"532": auth.ErrExpired,
		"533": auth.ErrDisabled,
		"701": auth.ErrDisabled, // the account has expired
		"773": auth.ErrExpired,  // the user must choose a new password
		"775": auth.ErrDisabled, // locked after too many wrong passwords
	}
)
