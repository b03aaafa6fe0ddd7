package admin

import (
	"cmp"
	"context"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/filters"
	"github.com/starling-mail/starling/mailbox"
)

// This file has the operations for a user's vacation reply and forwarding.

// A SettingsAuthor says who changes a user's settings. The zero value is an administrator's command.
type SettingsAuthor struct {
	Via    string // for the log, such as "console"
	IsUser bool   // the user, whom a login source may deny filters
}

// GetSettings returns a user's settings and scripts, with the reason why nobody can begin a setting, if there is one.
type GetSettings struct {
	User   string `json:"-"`
	ByUser bool   `json:"by_user,omitempty"` // the reason concerns changes by the user
}

// UserSettings is the answer of GetSettings.
type UserSettings struct {
	UserScripts
	Unavailable string `json:"unavailable,omitempty"`
}

func (o GetSettings) do(ctx context.Context, s *Service) (UserSettings, error) {
	u, err := s.settingsOwner(ctx, o.User)
	if err != nil {
		return UserSettings{}, err
	}
	scripts, err := s.describeScripts(ctx, u)
	return UserSettings{UserScripts: scripts, Unavailable: s.whyNoSettings(ctx, u.Name, o.ByUser)}, err
}

// settingsOwner is userByName, with a better error for a backend's user.
func (s *Service) settingsOwner(ctx context.Context, typed string) (mailbox.User, error) {
	u, err := s.userByName(ctx, typed)
	if mailbox.KindOf(err) != mailbox.NonExistent {
		return u, err
	}
	name, _ := s.Names.Normalize(typed) // the lookup has checked it
	if s.loginRoute(name).Upstream != "" {
		return u, &mailbox.Error{Kind: mailbox.Cannot, Text: filteredByBackend}
	}
	return u, err
}

const filteredByBackend = "another server keeps and filters the mail of this account, so vacation replies and forwardings must be set and ended there"

// whyNoSettings returns the reason why a user cannot get a vacation reply or forwarding, or "".
func (s *Service) whyNoSettings(ctx context.Context, name string, byUser bool) string {
	if s.loginRoute(name).Upstream != "" {
		return filteredByBackend
	}
	if !s.ScriptEditor().CanSend {
		return "this server cannot send vacation replies or forward mail, because its administrator has not set sieve.smtp"
	}
	if !byUser || s.Sources == nil {
		return ""
	}
	isAllowed, err := s.Sources.Allows(ctx, name, auth.ProtocolSieve)
	switch {
	case err != nil:
		return "the system with your password does not answer, so a vacation reply or forwarding cannot be set now"
	case !isAllowed:
		return "your account may not use filters, so only an administrator can set a vacation reply or forwarding"
	}
	return ""
}

// changeSettings applies a change. One that begins a setting may be refused, but one that ends it is not.
func (s *Service) changeSettings(ctx context.Context, user string, by SettingsAuthor, begins bool, c filters.Change) error {
	u, err := s.settingsOwner(ctx, user)
	if err != nil {
		return err
	}
	if begins {
		reason := s.whyNoSettings(ctx, u.Name, by.IsUser)
		if reason != "" {
			return &mailbox.Error{Kind: mailbox.Cannot, Text: reason}
		}
	}
	_, err = changeScripts(ctx, s, u, cmp.Or(by.Via, "command"), c)
	return err
}

// SetVacation replaces a user's vacation reply. The zero value ends it.
type SetVacation struct {
	User     string           `json:"-"`
	Vacation filters.Vacation `json:"vacation"`
	By       SettingsAuthor   `json:"-"`
}

func (o SetVacation) do(ctx context.Context, s *Service) (None, error) {
	begins := o.Vacation != filters.Vacation{}
	return None{}, s.changeSettings(ctx, o.User, o.By, begins, filters.SetVacation(o.Vacation))
}

// SetForwarding replaces a user's forwarding. The zero value ends it.
type SetForwarding struct {
	User       string             `json:"-"`
	Forwarding filters.Forwarding `json:"forwarding"`
	By         SettingsAuthor     `json:"-"`
}

func (o SetForwarding) do(ctx context.Context, s *Service) (None, error) {
	u, err := s.settingsOwner(ctx, o.User)
	if err != nil {
		return None{}, err
	}
	for _, to := range o.Forwarding.To {
		owner, err := FindOwner{Name: to}.do(ctx, s)
		if err != nil {
			return None{}, err
		}
		if owner.User == u.Name {
			return None{}, &mailbox.Error{Kind: mailbox.Cannot, Text: to + " is an address of this account"}
		}
	}
	begins := len(o.Forwarding.To) > 0
	return None{}, s.changeSettings(ctx, o.User, o.By, begins, filters.SetForwarding(o.Forwarding))
}

// StopForwardings ends everything that GetForwardings returns; see filters.StopSending.
type StopForwardings struct {
	User string         `json:"-"`
	By   SettingsAuthor `json:"-"`
}

// Stopped is the answer of StopForwardings.
type Stopped struct {
	Deactivated string `json:"deactivated,omitempty"` // the name of a script
}

func (o StopForwardings) do(ctx context.Context, s *Service) (Stopped, error) {
	u, err := s.settingsOwner(ctx, o.User)
	if err != nil {
		return Stopped{}, err
	}
	var stop filters.StopSending
	err = s.changeSettings(ctx, u.Name, o.By, false, &stop)
	if err == nil && s.loginRoute(u.Name).Upstream != "" { // its forwardings go on
		err = &mailbox.Error{Kind: mailbox.Cannot, Text: filteredByBackend}
	}
	return Stopped{Deactivated: stop.Deactivated}, err
}
