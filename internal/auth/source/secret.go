package source

import (
	"context"
	"crypto/subtle"
	"fmt"

	"github.com/starling-mail/starling/internal/auth"
)

// A Hashes verifies passwords that a source stores.
type Hashes struct {
	Hasher *auth.Hasher
	// Scheme is the scheme of stored texts that do not begin with a {SCHEME}, like Dovecot's
	// default_pass_scheme. If it is empty, such texts must have the form of crypt(3).
	Scheme string
	// Names normalises the user's own name in the source, under which a right password is
	// remembered. If it is nil, the login name is used.
	Names *auth.Normalizer
}

// owner returns the name by which an administrator can have the passwords of an entry forgotten.
func (h Hashes) owner(l Login, e Entry) string {
	if h.Names == nil || len(e.Names) == 0 {
		return l.User
	}
	name, err := h.Names.Normalize(e.Names[0])
	if err != nil {
		return l.User
	}
	return name
}

// match returns nil if the password belongs to the stored text, and otherwise auth.ErrCredentials.
// If the text is not readable, the error is another one.
func (h Hashes) match(ctx context.Context, owner, stored, password string) error {
	if stored == "" {
		return fmt.Errorf("%w: the user has no password in this source", auth.ErrCredentials)
	}
	secret, err := auth.ParseStored(stored, h.Scheme)
	if err != nil {
		if h.Scheme == "" && !auth.LooksHashed(stored) {
			err = fmt.Errorf("%w (if the hashes do not name their scheme, set it with the configuration key \"scheme\")", err)
		}
		return fmt.Errorf("%w: the stored password is unusable: %w", errEntry, err)
	}
	return h.matchSecret(ctx, owner, secret, password)
}

func (h Hashes) matchSecret(ctx context.Context, owner string, secret auth.Secret, password string) error {
	if len(password) > auth.MaxPasswordLen { // some schemes take long for long passwords
		return auth.ErrCredentials
	}
	right := secret.Password != "" && subtle.ConstantTimeCompare([]byte(secret.Password), []byte(password)) == 1
	if secret.Hash != "" {
		var err error
		right, err = h.Hasher.VerifyUser(ctx, owner, secret.Hash, password)
		if err != nil {
			return err
		}
	}
	if !right {
		return auth.ErrCredentials
	}
	return nil
}
