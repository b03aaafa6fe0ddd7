package admin

import (
	"context"
	"fmt"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/mailstore/sharing"
	"github.com/starling-mail/starling/mailbox"
)

// A password in the store takes the place of all login sources. So whoever sets or removes one must
// learn which of them decides from then on.

// Sources are login sources; source.Set has these methods. They take normalised names.
type Sources interface {
	auth.PasswordSources
	// Serving returns the name of a source that may have the user, or "". It returns immediately.
	Serving(name string) string
	// AccountName returns the name of the account that a login would get. The error is of kind
	// NonExistent if no source can have the user.
	AccountName(ctx context.Context, name string) (string, error)
	// Allows reports whether a user may log in by a protocol, as far as the sources can tell without the password.
	Allows(ctx context.Context, name, protocol string) (bool, error)
}

// GetPasswordState tells who checks the password of a user.
type GetPasswordState struct {
	User string `json:"-"`
}

// A PasswordState is the answer of GetPasswordState.
type PasswordState struct {
	User     string `json:"user"`
	Stored   bool   `json:"stored,omitempty"` // the store has a password, so no source is asked
	Locked   bool   `json:"locked,omitempty"`
	Disabled bool   `json:"disabled,omitempty"`
	Public   bool   `json:"public,omitempty"` // the account has public mailboxes and no password, so no source opens it
	// SourcePassword is not Confirmed if the source has failed.
	auth.SourcePassword
}

func (o GetPasswordState) do(ctx context.Context, s *Service) (PasswordState, error) {
	u, err := s.userByName(ctx, o.User)
	if err != nil {
		return PasswordState{}, err
	}
	state := PasswordState{User: u.Name, Stored: u.HasPassword(), Locked: u.Locked(), Disabled: u.Disabled}
	state.Public, err = sharing.IsPublic(ctx, s.Store, u.Name)
	if err != nil || state.Public {
		return state, err
	}
	state.SourcePassword = s.sourcePassword(ctx, u.Name)
	return state, nil
}

func (s *Service) sourcePassword(ctx context.Context, name string) auth.SourcePassword {
	if s.Sources == nil {
		return auth.SourcePassword{}
	}
	p, _ := s.Sources.PasswordOf(ctx, name, true) // the result names a source that has failed
	return p
}

// NewAccountNote returns a sentence on the login source that may still admit the name once it has
// lost its account. It is empty if there is none.
func (p PasswordState) NewAccountNote() string {
	const consequence = "the user's next login creates a new account, without any lock"
	switch {
	case p.Confirmed:
		return fmt.Sprintf("the login source %s still has %s, so %s", p.Source, p.User, consequence)
	case p.Source != "":
		return fmt.Sprintf("if the login source %s still has %s, %s", p.Source, p.User, consequence)
	}
	return ""
}

// checkRemoval returns an error if the removal of a user could end a lock, or enable the user.
func (s *Service) checkRemoval(ctx context.Context, name string) error {
	if s.Sources == nil {
		return nil
	}
	name, err := s.Names.Normalize(name)
	if err != nil {
		return err
	}
	u, err := s.directory().User(ctx, name)
	switch {
	case mailbox.KindOf(err) == mailbox.NonExistent:
		return nil // the removal reports this, and an alias too
	case err != nil:
		return err
	case u.Name != name || u.MayLogIn():
		return nil
	}
	for _, loginName := range append([]string{u.Name}, u.Aliases...) { // an alias may be a former name
		note := PasswordState{User: loginName, SourcePassword: s.sourcePassword(ctx, loginName)}.NewAccountNote()
		if note != "" {
			text := "the user is locked or disabled, but " + note +
				`: remove the user from the source first, or use "imapd user remove --override-source"`
			return &mailbox.Error{Kind: mailbox.Cannot, Op: "remove user", Text: text}
		}
	}
	return nil
}

// SourceNote returns a sentence on the login source that has the user, or may have. It is empty if
// there is none.
func (p PasswordState) SourceNote() string {
	const overridden = "%s has a password in the store, so changes in the login source %s no longer affect the user's logins"
	switch {
	case p.Source == "":
		return ""
	case p.Stored && p.Confirmed:
		return fmt.Sprintf(overridden, p.User, p.Source)
	case p.Stored:
		return fmt.Sprintf(overridden+"; Starling cannot tell whether that source has the user", p.User, p.Source)
	case p.Confirmed:
		return fmt.Sprintf("the password of %s in the login source %s is valid", p.User, p.Source)
	}
	return fmt.Sprintf("if the login source %s has a password for %s, that password is valid", p.Source, p.User)
}

// checkNewPassword returns an error if a user must not get a password in the store.
func (s *Service) checkNewPassword(ctx context.Context, name string, overrideSource bool) error {
	if err := s.refuseOwnPassword(name); err != nil {
		return err
	}
	if overrideSource || s.Sources == nil {
		return nil
	}
	u, err := s.userByName(ctx, name)
	if err != nil || u.HasPassword() {
		return err
	}
	isPublic, err := sharing.IsPublic(ctx, s.Store, u.Name)
	if err != nil || isPublic {
		return err
	}
	p, err := s.Sources.PasswordOf(ctx, u.Name, true)
	if err != nil {
		const format = `the login source %s has failed, and may have the password of %s: try again later, or use ` +
			`"imapd user passwd --override-source"`
		return &mailbox.Error{Kind: mailbox.Unavailable, Op: "set password", Text: fmt.Sprintf(format, p.Source, u.Name), Err: err}
	}
	return PasswordState{User: u.Name, SourcePassword: p}.CheckNewPassword()
}

// CheckNewPassword returns an error if a password in the store would replace one in a login source.
func (p PasswordState) CheckNewPassword() error {
	if p.Stored || !p.Confirmed {
		return nil
	}
	const format = `the login source %s has the password of %s: change it there. After "imapd user passwd --override-source", ` +
		"that source would no longer affect the user's logins, even if it removes the user"
	return &mailbox.Error{Kind: mailbox.Cannot, Op: "set password", Text: fmt.Sprintf(format, p.Source, p.User)}
}
