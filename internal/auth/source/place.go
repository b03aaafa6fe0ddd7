package source

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/auth"
)

// A Location is the answer of a source about a user whose mail is on a backend.
type Location struct {
	auth.Place
	// Names are the user's own names, as the source writes them. Empty: the login name.
	Names []string
	// Spelling is the login name as the source writes it, if that is known and Names is empty.
	Spelling string
	// HasPassword means that the source verifies this user's passwords, so the server may accept any.
	HasPassword bool
	// Verified means that the source has found the login's password right.
	Verified bool
	// PasswordChecked is like Verified, but also true if a query with nopassword has compared the password.
	PasswordChecked bool
	// PortForProtocol means that Port and TLS are those of the login's protocol, not always of IMAP.
	PortForProtocol bool
	// Remembered means that the answer may be as old as SourceOptions.Remember.
	Remembered bool
	// MayHaveLeft is set with ErrUnknown if the source verifies the passwords of other users. It may have
	// done so for this one, whose server may still accept any.
	MayHaveLeft bool
}

// Locate finds the server of a user whose mail is on a backend, and checks the user's restrictions.
// With fresh set, it does not answer from the remembered lookups.
//
// As in Dovecot's proxy, the source verifies the password of l if the user's entry has one. It also
// does so if it cannot find users otherwise. The error is ErrUnknown if the source does not know the
// user. It wraps ErrCredentials, ErrDisabled or ErrExpired of package auth if the user may not log
// in. Any other error says nothing about the user.
func (s *Source) Locate(ctx context.Context, l Login, fresh bool) (Location, error) {
	start := time.Now()
	e, err := s.ask(ctx, Login{User: l.User, Remote: l.Remote, Protocol: l.Protocol, Delivery: l.Delivery}, fresh)
	if errors.Is(err, errUnread) && !l.Delivery {
		err = ErrUnknown // a file may list only the exceptions, and all other users must still log in
	}
	verify := needsVerification(l, e, err)
	if verify {
		e, err = s.verified(ctx, l)
	} else {
		e.Place.Password = ""
		e.Place.Master = ""
	}
	if err == nil {
		err = e.checkPlace(l)
	}
	s.record(l.User, err, time.Since(start))
	if err != nil {
		mayHaveLeft := errors.Is(err, ErrUnknown) && e.othersHavePasswords
		return Location{MayHaveLeft: mayHaveLeft}, s.refusal(l, err)
	}
	spelling := ""
	if e.sameName {
		spelling = e.Names[0]
		e.Names = nil
	}
	verified := verify && e.hasPassword || e.Place.Password != ""
	return Location{
		Place:           e.Place,
		Names:           e.Names,
		Spelling:        spelling,
		HasPassword:     e.hasPassword,
		Verified:        verified,
		PasswordChecked: verified || e.foundByPassword,
		PortForProtocol: e.portForProtocol,
		Remembered:      e.remembered,
	}, nil
}

// needsVerification reports whether the source must check the password of a login, after a lookup
// without the password has returned e and err.
func needsVerification(l Login, e Entry, err error) bool {
	switch {
	case l.Delivery:
		return false
	case err != nil:
		return errors.Is(err, ErrNoLookup)
	case e.Place.Password != "": // the server will never see the client's password
		return true
	}
	return e.hasPassword && l.Password != ""
}

// refusal returns the error of Locate for an error of the backend. It logs the reasons that the line
// about the failed login lacks.
func (s *Source) refusal(l Login, err error) error {
	if !errors.Is(err, ErrRefused) && !errors.Is(err, auth.ErrCredentials) {
		return err
	}
	if err != ErrRefused && err != auth.ErrCredentials {
		s.log.Info().Err(err).Str("user", l.User).Str("protocol", l.protocol()).Msg("login source rejected a login")
	}
	if refused, ok := errors.AsType[*auth.RefusedError](err); ok {
		return refused
	}
	if errors.Is(err, auth.ErrAddress) {
		return auth.ErrAddress
	}
	return auth.ErrCredentials
}

// errNoPassword is for logins by a token, and of users who act for others.
var errNoPassword = errors.New("the source must verify the password of this user, but this login has none")

// verified returns the entry of a user whose password the source has verified.
func (s *Source) verified(ctx context.Context, l Login) (Entry, error) {
	if l.Password == "" {
		return Entry{}, errNoPassword
	}
	e, err := s.askAndProbe(ctx, l, s.o.ProbeLocate)
	if err == nil && e.AnyPassword && e.Place.Password != "" {
		err = fmt.Errorf("%w: nopassword together with pass would open the mailbox to everybody", errEntry)
	}
	return e, err
}

// checkPlace returns the error for a user of a backend who may not log in, or get mail.
func (e Entry) checkPlace(l Login) error {
	switch {
	case e.fault != nil:
		return fmt.Errorf("%w: %w", errEntry, e.fault)
	case e.Disabled:
		return auth.ErrDisabled
	case e.hasLineBreak():
		return fmt.Errorf("%w: a value for the user's server contains a line break", errEntry)
	case l.Delivery:
		return nil
	}
	return e.Restrictions.Check(l.Remote)
}

// hasLineBreak reports whether a value could end a command to the user's server.
func (e Entry) hasLineBreak() bool {
	values := append([]string{e.Place.Host, e.Place.Port, e.Place.User, e.Place.Master, e.Place.Password}, e.Names...)
	return strings.ContainsAny(strings.Join(values, ""), "\r\n")
}
