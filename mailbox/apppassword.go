package mailbox

import (
	"net/netip"
	"slices"
	"time"
)

// An AppPassword is a generated password for one of a user's devices or programs. Stores keep it as
// JSON, so the names of its fields are permanent.
type AppPassword struct {
	Name      string         `json:"name"`                // such as "Phone"
	Hash      string         `json:"hash,omitempty"`      // unique to this password
	Protocols []string       `json:"protocols,omitempty"` // the only protocols that accept the password; empty: all
	From      []netip.Prefix `json:"from,omitempty"`      // the only addresses from which clients may use the password; empty: all
	Created   time.Time      `json:"created"`
	// SelfService means that the user has made it, with no other proof than the main password. So it
	// ends when that password is replaced.
	SelfService bool `json:"self_service,omitempty"`
	// SourceHash is set if a login source had the main password at that time. It is a password hash of
	// SourceLogin.Password, and the app password works only while the source confirms that value.
	SourceHash string `json:"source_hash,omitempty"`
	// Used and Address are the time of the last recorded use and the client's address. Both are
	// zero before the first use.
	Used    time.Time  `json:"used,omitzero"`
	Address netip.Addr `json:"address,omitzero"`
}

// An AppPasswordUse is a login with an app password.
type AppPasswordUse struct {
	Hash    string // of the app password
	At      time.Time
	Address netip.Addr
}

func (c UserChange) applyAppPasswords(u *User) {
	if name := c.RemoveAppPassword; name != nil {
		named := func(p AppPassword) bool { return p.Name == *name }
		u.AppPasswords = slices.DeleteFunc(slices.Clone(u.AppPasswords), named)
	}
	if c.RemoveSelfService {
		selfService := func(p AppPassword) bool { return p.SelfService }
		u.AppPasswords = slices.DeleteFunc(slices.Clone(u.AppPasswords), selfService)
	}
	passwordChanged := c.AddIfPassword != nil && *c.AddIfPassword != u.Password
	if added := c.AddAppPassword; added != nil && !passwordChanged {
		sameHash := func(p AppPassword) bool { return p.Hash == added.Hash }
		if !slices.ContainsFunc(u.AppPasswords, sameHash) {
			u.AppPasswords = append(slices.Clip(u.AppPasswords), *added)
		}
	}
	if use := c.UseAppPassword; use != nil {
		u.AppPasswords = slices.Clone(u.AppPasswords)
		for i := range u.AppPasswords {
			if p := &u.AppPasswords[i]; p.Hash == use.Hash {
				p.Used, p.Address = use.At, use.Address
			}
		}
	}
	if len(u.AppPasswords) == 0 {
		u.AppPasswords = nil
	}
}
