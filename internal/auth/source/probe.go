package source

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"hash/maphash"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/starling-mail/starling/internal/auth"
)

// This file finds sources that accept any password.

// askAndProbe is ask. If an SQL query has got the password, it makes sure that another one would
// have been refused. Otherwise the entry counts as one with nopassword.
func (s *Source) askAndProbe(ctx context.Context, l Login, probe bool) (Entry, error) {
	e, err := s.ask(ctx, l, false)
	if err != nil || !e.vouched && !e.mayEcho {
		return e, err
	}
	isChecked := e.foundByPassword || e.mayEcho
	if isChecked && probe {
		isChecked, err = s.refusesOtherPassword(ctx, l)
	}
	if !isChecked {
		e.foundByPassword = false
		e.AnyPassword = true
		e.hasPassword = false
		if e.Place.Password == l.Password && e.Place.Master == "" {
			e.Place.Password = "" // the backend gets the client's password anyway
		}
	}
	return e, err
}

// probeLife is how long the result of refusesOtherPassword counts.
const probeLife = 24 * time.Hour

// A probeKey is a login that a source has accepted.
type probeKey struct {
	user     string
	password uint64 // a hash with Source.seed
}

// refusesOtherPassword reports whether a source that has accepted a login refuses a made-up
// password. The result counts only for this user and password, because a source may skip the
// comparison for some users.
func (s *Source) refusesOtherPassword(ctx context.Context, l Login) (bool, error) {
	key := probeKey{user: l.User, password: maphash.String(s.seed, l.Password)}
	if refuses, known := s.probed.Get(key); known {
		return refuses, nil
	}
	l.Password = passwordLike(l.Password)
	l.isProbe = true
	e, err := s.ask(ctx, l, true)
	isVerdict := errors.Is(err, ErrRefused) || errors.Is(err, auth.ErrCredentials) || errors.Is(err, errEntry)
	if err != nil && !isVerdict {
		return false, fmt.Errorf("with a made-up password (see probe_passwords): %w", err)
	}
	refuses := err != nil || e.Disabled || e.NoLogin
	s.probed.Put(key, refuses)
	if !refuses {
		s.logAcceptedProbe(l.User)
	}
	return refuses, nil
}

// passwordLike returns another password of the same length, and of digits for a number, because a query
// may fail on a value that its parameter cannot hold.
func passwordLike(password string) string {
	const digits = "0123456789"
	alphabet := "abcdefghijklmnopqrstuvwxyz"
	if strings.Trim(password, digits) == "" {
		alphabet = digits
	}
	other := make([]byte, utf8.RuneCountInString(password))
	for {
		rand.Read(other)
		for i, random := range other {
			other[i] = alphabet[int(random)%len(alphabet)]
		}
		if !strings.EqualFold(string(other), password) {
			return string(other)
		}
	}
}

func (s *Source) logAcceptedProbe(user string) {
	if due, more := s.faults.Due("any password"); due {
		s.log.Warn().Str("user", user).Int("not_logged", more).
			Msg("login source accepts any password, so it admits no local user")
	}
}

// checkVerifies returns an error if a source that has accepted a login accepts a made-up password
// too. A service for nginx may only name a server, and leave the password to it.
func (s *Source) checkVerifies(ctx context.Context, l Login) error {
	refuses, err := s.refusesOtherPassword(ctx, l)
	if refuses || err != nil {
		return err
	}
	return fmt.Errorf("%w: the service accepts any password for this name, and no [[upstream]] has the user", ErrRefused)
}
