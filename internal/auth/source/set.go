package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/sync/singleflight"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/frontend/admission"
	"github.com/starling-mail/starling/mailbox"
)

// Accounts finds and creates accounts in the store.
type Accounts interface {
	auth.Directory
	// Add adds a user with an account. The error is of kind AlreadyExists if the name is taken.
	Add(ctx context.Context, u auth.NewUser) (mailbox.User, error)
}

// Options configure a Set. All fields must be set, except Log.
type Options struct {
	Sources  []*Source // in the order in which they are asked
	Accounts Accounts
	Names    *auth.Normalizer
	Log      zerolog.Logger
}

// A Set is an ordered list of sources. The first source that knows a user decides about the login.
// If a source does not answer, later sources are not asked, since the first one may know the user.
// A Set may be used from any number of goroutines.
type Set struct {
	o      Options
	logins singleflight.Group // so that many clients of one user cause only one request at a time

	backoffUntil atomic.Int64 // in ns since 1970, see deliveryBackoff
}

var _ auth.Sources = (*Set)(nil)

// NewSet returns a Set.
func NewSet(o Options) *Set {
	for _, s := range o.Sources {
		s.log = o.Log.With().Str("source", s.o.Name).Logger()
	}
	return &Set{o: o}
}

// Close closes the connections of all sources.
func (s *Set) Close() error {
	var errs []error
	for _, src := range s.o.Sources {
		errs = append(errs, src.o.Backend.Close())
	}
	return errors.Join(errs...)
}

// Source returns the source with this name, or nil.
func (s *Set) Source(name string) *Source {
	for _, src := range s.o.Sources {
		if src.o.Name == name {
			return src
		}
	}
	return nil
}

// lookupProtocols has all values of lookupKey.protocol.
var lookupProtocols = []string{"", auth.ProtocolIMAP, auth.ProtocolPOP3, auth.ProtocolSieve, auth.ProtocolSMTP, protocolLMTP}

// Forget forgets the remembered answers about a user.
func (s *Set) Forget(user string) {
	for _, src := range s.o.Sources {
		for _, protocol := range lookupProtocols {
			src.lookups.Remove(lookupKey{user, protocol})
		}
	}
}

// ForgetProbes makes the next login of a user probe the sources again.
func (s *Set) ForgetProbes(user string) {
	for _, src := range s.o.Sources {
		src.probed.RemoveFunc(func(key probeKey) bool { return key.user == user })
	}
}

// Version returns a number that grows whenever the file of a source has changed. Cached logins end
// then.
func (s *Set) Version() (sum uint64) {
	for _, src := range s.o.Sources {
		if file, ok := src.o.Backend.(*PasswdFile); ok {
			sum += file.version()
		}
	}
	return sum
}

// Stats returns the counts of each source.
func (s *Set) Stats() []auth.SourceStats {
	list := make([]auth.SourceStats, len(s.o.Sources))
	for i, src := range s.o.Sources {
		list[i] = src.stats()
	}
	return list
}

// Verify implements auth.Sources. It creates the account of a new user.
func (s *Set) Verify(ctx context.Context, remote netip.Addr, name, password string) (auth.SourceUser, error) {
	return s.For(auth.Credentials{}).Verify(ctx, remote, name, password)
}

// User implements auth.Sources.
func (s *Set) User(ctx context.Context, name string) (mailbox.User, error) {
	return s.For(auth.Credentials{}).User(ctx, name)
}

// For implements auth.Sources.
func (s *Set) For(c auth.Credentials) auth.Sources {
	return setFor{s, Login{Protocol: c.Protocol, Port: c.Port, Attempt: c.Attempt, Peer: c.Peer}}
}

// A setFor is a Set for the logins with one protocol and port.
type setFor struct {
	*Set
	login Login // without a user
}

func (s setFor) Verify(ctx context.Context, remote netip.Addr, name, password string) (auth.SourceUser, error) {
	l := s.login
	l.User = name
	l.Password = password
	l.Remote = remote
	key := fmt.Sprintf("%v %v %s %d %d %s %s", remote, l.Peer, l.Protocol, l.Port, l.Attempt, name, password)
	u, err, _ := s.logins.Do(key, func() (any, error) {
		// Other clients may wait for this answer too, so it does not depend on this client.
		ctx := context.WithoutCancel(ctx)
		known, e, err := s.find(ctx, l, nil)
		if err != nil {
			return auth.SourceUser{}, err
		}
		u, err := s.ownAccount(ctx, name, known, e)
		if err != nil {
			return auth.SourceUser{}, err
		}
		by := mailbox.SourceLogin{Source: e.source, User: name, Password: e.password}
		return auth.SourceUser{User: u, VerifiedBy: by}, nil
	})
	return u.(auth.SourceUser), err
}

func (s setFor) User(ctx context.Context, name string) (mailbox.User, error) {
	u, err := s.o.Accounts.User(ctx, name)
	exists := mailbox.KindOf(err) != mailbox.NonExistent
	if exists && (err != nil || !u.DefersToSources()) {
		return u, err
	}
	var answers answerTally
	known, e, err := s.find(ctx, Login{User: cmp.Or(u.Name, name), Protocol: s.login.Protocol}, answers.add)
	switch {
	case err == nil:
		e.NoLogin = e.NoLogin || e.locked // also for app passwords, tokens and certificates
		return s.ownAccount(ctx, name, known, e)
	case exists && errors.Is(err, auth.ErrDisabled):
		u.Disabled = true
		return u, nil
	case exists && mailbox.KindOf(err) == mailbox.NonExistent && answers.inconclusive():
		return u, nil // no source can tell whether the user still exists
	}
	return mailbox.User{}, err
}

// ownAccount returns the account that a source names for a login, with the restrictions of the entry
// e. It must not be the account of somebody else: of a user who has a password in the store, or of a
// user who has this name as an alias.
func (s *Set) ownAccount(ctx context.Context, login, account string, e Entry) (mailbox.User, error) {
	u, err := s.account(ctx, account)
	reason := ""
	switch {
	case err != nil:
		return mailbox.User{}, err
	case u.Name != account:
		reason = "the source gives this user a name that is an alias of another user"
	case u.HasPassword():
		reason = "the source names an account whose user has a password in the store"
	default:
		u.Disabled = !u.MayLogIn() || e.NoLogin
		u.From = e.From
		return u, nil
	}
	s.o.Log.Warn().Str("user", login).Str("account", u.Name).Msg("login refused: " + reason)
	return mailbox.User{}, auth.ErrCredentials
}

// Recipient returns the user who gets the mail for this name or alias. For a new user of a source,
// Recipient creates the account. The error is of kind NonExistent if there is no such user, and of
// kind NoPerm if a source has disabled the user. Restrictions of the user's logins do not matter.
//
// Mail for users who have an account does not depend on the sources: if they do not answer, the user
// gets the mail.
func (s *Set) Recipient(ctx context.Context, name string) (mailbox.User, error) {
	disabled := &mailbox.Error{Kind: mailbox.NoPerm, Op: "find recipient", Text: "user is disabled"}
	u, err := s.o.Accounts.User(ctx, name)
	if err == nil && !u.HasPassword() && !u.Disabled && s.isDisabled(ctx, u.Name) {
		return mailbox.User{}, disabled
	}
	if mailbox.KindOf(err) != mailbox.NonExistent || strings.HasPrefix(name, "*@") {
		return u, err
	}
	has, storeErr := s.hasWithoutDetail(ctx, name)
	if has || storeErr != nil {
		return u, cmp.Or(storeErr, err)
	}
	notInStore := err
	known, err := s.findRecipient(ctx, name)
	if errors.Is(err, auth.ErrDisabled) {
		return mailbox.User{}, disabled
	}
	if errors.Is(err, errUnread) && s.hasDetail(name) { // the name without it decides
		return mailbox.User{}, notInStore
	}
	if err != nil {
		return mailbox.User{}, err
	}
	return s.account(ctx, known)
}

// findRecipient returns the account's name for a recipient. A missing account needs a new answer of the
// source: a remembered one would bring back a user who has just been removed.
func (s *Set) findRecipient(ctx context.Context, name string) (string, error) {
	l := Login{User: name, Delivery: true}
	known, _, err := s.find(ctx, l, nil)
	if err != nil {
		return "", err
	}
	_, err = s.o.Accounts.User(ctx, known)
	if mailbox.KindOf(err) != mailbox.NonExistent {
		return known, err
	}
	s.Forget(name)
	known, _, err = s.find(ctx, l, nil)
	return known, err
}

// deliveryBackoff is the time for which deliveries to existing accounts skip the sources after one has
// failed to answer. Otherwise each delivery would wait for the source's timeout.
const deliveryBackoff = 30 * time.Second

// isDisabled reports whether a source has disabled the user. The user has an account without a
// password.
func (s *Set) isDisabled(ctx context.Context, name string) bool {
	if time.Now().UnixNano() < s.backoffUntil.Load() {
		return false
	}
	_, _, err := s.find(ctx, Login{User: name, Delivery: true}, nil)
	answersAtOnce := errors.Is(err, errEntry) || errors.Is(err, errUnread)
	if mailbox.KindOf(err) == mailbox.Unavailable && !answersAtOnce && ctx.Err() == nil {
		s.backoffUntil.Store(time.Now().Add(deliveryBackoff).UnixNano())
	}
	return errors.Is(err, auth.ErrDisabled)
}

// hasDetail reports whether name is an address such as alice+lists@example.org.
func (s *Set) hasDetail(name string) bool {
	interpretations, _ := s.o.Names.Recipients(name) // an invalid name has none
	return slices.ContainsFunc(interpretations, func(r auth.Recipient) bool { return r.Detail != "" })
}

// hasWithoutDetail reports whether name is an address with a detail, such as
// alice+lists@example.org, of a user in the store.
func (s *Set) hasWithoutDetail(ctx context.Context, name string) (bool, error) {
	interpretations, err := s.o.Names.Recipients(name)
	if err != nil {
		return false, err
	}
	for _, r := range interpretations {
		if r.Detail == "" {
			continue
		}
		if _, err := s.o.Accounts.User(ctx, r.Name); mailbox.KindOf(err) != mailbox.NonExistent {
			return err == nil, err
		}
	}
	return false, nil
}

// account returns the user with this name in the store. If there is none, it creates one without a
// password.
func (s *Set) account(ctx context.Context, name string) (mailbox.User, error) {
	u, err := s.o.Accounts.User(ctx, name)
	if mailbox.KindOf(err) != mailbox.NonExistent {
		return u, err
	}
	_, err = s.o.Accounts.Add(ctx, auth.NewUser{Name: name})
	switch {
	case err == nil:
		s.o.Log.Info().Str("user", name).Msg("account created for a user of a source")
	case mailbox.KindOf(err) != mailbox.AlreadyExists: // created by another login at the same time
		s.o.Log.Error().Err(err).Str("user", name).Msg("no account can be created for a user of a source")
		return mailbox.User{}, unavailable(err)
	}
	return s.o.Accounts.User(ctx, name)
}

// An Answer is the answer of one source, see Ask.
type Answer struct {
	Source string        // name of the source
	Name   string        // the user's name in the store, if Err is nil
	Took   time.Duration // 0 if the source was not asked
	Limits string        // restrictions of the user's logins, in words
	Err    error
}

// Ask asks the sources in their order until one of them decides, and returns the user's name in the
// store. It calls report for each source, unless report is nil. If l has no password, Ask only
// looks for the name. Ask changes nothing in the store.
//
// The error is of kind NonExistent if no source knows the user, and of kind Unavailable if a source
// did not answer. Otherwise it is ErrCredentials, ErrAddress, ErrDisabled or ErrExpired of
// package auth.
func (s *Set) Ask(ctx context.Context, l Login, report func(Answer)) (string, error) {
	name, _, err := s.find(ctx, l, report)
	return name, err
}

// find does the work of Ask, and also returns the user's entry.
func (s *Set) find(ctx context.Context, l Login, report func(Answer)) (string, Entry, error) {
	if report == nil {
		report = func(Answer) {}
	}
	unknown := &mailbox.Error{Kind: mailbox.NonExistent, Op: "find user", Text: "no source knows this user"}
	var unread error // of a file that may have the user by now
	refusedBefore := false
	limitedBefore := false // a skipped entry has allow_nets
	for _, src := range s.o.Sources {
		if !src.o.Serves(l.User) {
			report(Answer{Source: src.o.Name, Err: ErrNotServed})
			continue
		}
		start := time.Now()
		name := ""
		e, err := src.askAndProbe(ctx, l, src.o.ProbeLocal)
		if l.Password != "" && src.leavesToBackend(e, err) {
			e.AnyPassword = false
			limitedBefore = limitedBefore || len(e.From) > 0
			err = s.skipEntry(ctx, l, e)
		}
		if err == nil {
			err = e.check(l)
		}
		if err == nil {
			name, err = s.accountName(ctx, src, l.User, e.Names)
		}
		if err == nil && e.mayOnlyRoute {
			err = src.checkVerifies(ctx, l)
		}
		if refused, ok := errors.AsType[*auth.RefusedError](err); ok {
			// The source's own text would tell strangers which names the store has.
			unknown.Err = &auth.RefusedError{
				Err:  refused.Err,
				Code: refused.Code,
				Text: "wrong user name or password",
				Wait: refused.Wait,
			}
		}
		took := time.Since(start)
		src.record(l.User, err, took)
		report(Answer{Source: src.o.Name, Name: name, Took: took, Limits: e.Restrictions.String(), Err: err})
		switch {
		case err == nil:
			e.source = src.o.Name
			if limitedBefore { // the cached login must not count at other addresses
				e.From = only(l.Remote)
			}
			return name, e, nil
		case errors.Is(err, ErrUnknown), errors.Is(err, ErrRefused), errors.Is(err, ErrNoLookup):
			refusedBefore = refusedBefore || errors.Is(err, ErrRefused)
			continue
		case errors.Is(err, errUnread):
			unread = err
			continue
		case refusedBefore && errors.Is(err, admission.ErrLeft): // the wait has revealed that refusal
			err = admission.ErrLeftAfterMiss
		}
		for _, known := range []error{auth.ErrAddress, auth.ErrCredentials, auth.ErrDisabled, auth.ErrExpired} {
			if errors.Is(err, known) {
				return "", e, known
			}
		}
		return "", e, unavailable(err)
	}
	if unread != nil {
		return "", Entry{}, unavailable(unread)
	}
	return "", Entry{}, unknown
}

// accountName returns the name of a user's account. If the source gives no own names, the account
// has the login name. Of several names, the account has one under which it exists already. So the
// account stays the same if the source lists its names in another order, or adds one.
func (s *Set) accountName(ctx context.Context, src *Source, login string, own []string) (string, error) {
	var names []string
	var fault error
	for _, n := range own {
		name, err := s.o.Names.Normalize(n)
		switch {
		case err != nil:
			fault = fmt.Errorf("%w: the name of the account is invalid: %w", errEntry, err)
		case !src.o.Serves(name):
			fault = fmt.Errorf("%w: the name of the account does not match the patterns in users", errEntry)
		default:
			names = append(names, name)
		}
	}
	switch {
	case len(own) == 0:
		return login, nil
	case len(names) == 0:
		return "", fault
	case len(names) == 1:
		return names[0], nil
	}
	candidates := names
	if slices.Contains(names, login) {
		candidates = append([]string{login}, names...)
	}
	for _, name := range candidates {
		u, err := s.o.Accounts.User(ctx, name)
		if err == nil && u.Name == name && !u.HasPassword() {
			return name, nil
		}
		if err != nil && mailbox.KindOf(err) != mailbox.NonExistent {
			return "", err
		}
	}
	return names[0], nil
}

func unavailable(err error) error {
	return &mailbox.Error{Kind: mailbox.Unavailable, Op: "ask for user", Err: err}
}
