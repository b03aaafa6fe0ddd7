package auth

import (
	"context"
)

// App passwords and phones that a user of a login source adds in the console end with the password in
// that source. They keep a slow hash of its digest, because the source may store plain text.

// A SourcePassword is what login sources tell about a user's password without a login.
type SourcePassword struct {
	// Source is the name of the source that has the password, or may have it. It is empty if none has.
	Source string `json:"source,omitempty"`
	// Confirmed means that Source has found the user.
	Confirmed bool `json:"confirmed,omitempty"`
	// Digest is as in mailbox.SourceLogin.Password.
	Digest string `json:"-"`
}

// PasswordSources tell which login source has a user's password.
type PasswordSources interface {
	// PasswordOf asks for the user with this normalised name, whatever password the store has. Unless
	// fresh is set, it may answer from remembered lookups. After an error, the result names the source
	// that has failed.
	PasswordOf(ctx context.Context, name string, fresh bool) (SourcePassword, error)
}

// HashSource returns the value for mailbox.AppPassword.SourceHash.
func (h *Hasher) HashSource(ctx context.Context, p SourcePassword) (string, error) {
	return h.Hash(ctx, p.text())
}

// text is never empty, although some sources show no passwords.
func (p SourcePassword) text() string { return "source " + p.Digest }

// A SourceState tells how a user's password in the sources compares with an earlier one.
type SourceState int

// The values of SourceState.
const (
	SourceLacksUser SourceState = iota // no source confirms that it has the user's password
	SourceSame
	SourceChanged
)

// CompareSource compares a user's present password in the sources with a result of HashSource.
// sources may be nil.
func (h *Hasher) CompareSource(ctx context.Context, sources PasswordSources, user, hash string) (SourceState, error) {
	if sources == nil {
		return SourceLacksUser, nil
	}
	state, err := h.compareSource(ctx, sources, user, hash, false)
	if err != nil || state == SourceSame {
		return state, err
	}
	return h.compareSource(ctx, sources, user, hash, true) // the hash may be newer than a remembered lookup
}

func (h *Hasher) compareSource(ctx context.Context, sources PasswordSources, user, hash string, fresh bool) (SourceState, error) {
	present, err := sources.PasswordOf(ctx, user, fresh)
	if err != nil || !present.Confirmed {
		return SourceLacksUser, err
	}
	same, err := h.VerifyUser(ctx, user, hash, present.text())
	if same {
		return SourceSame, err
	}
	return SourceChanged, err
}
