package grant

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

const (
	// refreshWait is how long a login waits for a refresh, which goes on without it. It is longer than
	// leaseTime, so that a login outlasts the failure of another node.
	refreshWait = leaseTime + 2*time.Second
	// earlyRefreshWait is the refreshWait of a login that can still use the previous token.
	earlyRefreshWait = time.Second
	// maxRenewAhead limits how long before its expiry a token is replaced.
	maxRenewAhead = 10 * time.Minute
)

// notConnected are Exchange's words when it has accepted a token, but does not open the mailbox.
const notConnected = "User is authenticated but not connected"

// A login is a user and a protocol. A server may accept tokens for some protocols only.
type login struct{ user, protocol string }

// A Source supplies the tokens for one user and protocol. It implements imapclient.TokenSource.
type Source struct {
	service *Service
	login
}

// Source returns the source for a user. The protocol only labels refusals.
func (s *Service) Source(user, protocol string) Source { return Source{s, login{user, protocol}} }

// Token implements imapclient.TokenSource. Its error wraps a *Failure, unless the store has failed.
func (src Source) Token(ctx context.Context) (imapclient.Token, error) {
	return src.service.token(ctx, src.login, "")
}

// Use implements imapclient.TokenSource.
func (src Source) Use(ctx context.Context, logIn func(imapclient.Token) (refused bool, err error)) error {
	s := src.service
	token, err := src.Token(ctx)
	if err != nil {
		return err
	}
	refused, answer := logIn(token)
	if refused { // a token may be revoked long before it expires
		other, err := s.token(ctx, src.login, token.Value)
		switch {
		case errors.Is(err, errReplacedLately):
		case err != nil:
			return err
		default:
			refused, answer = logIn(other)
			if answer == nil {
				s.noteReplaced(token.Value)
			}
			token = other
		}
	}
	switch {
	case answer == nil:
		s.noteAccepted(src.login)
		return nil
	case !refused && strings.Contains(answer.Error(), notConnected):
		src.Refused(notConnected, "This is often temporary. If it lasts, the protocol is off for the mailbox, "+
			"or the account that has signed in, the delegate or the application has no access to it.")
		return answer
	case !refused:
		return answer
	case !time.Now().Before(token.Expiry):
		return unavailable(errors.New("the access token has expired during the login"))
	}
	return s.noteRefused(src.login, redact(answer.Error(), []string{token.Value}), "").forClient()
}

// Owner returns the user whose grant has the tokens, by the sign-in name if the grant has one. For a
// shared mailbox that is the delegate. If the grant cannot be read, Owner returns the Source's user,
// and Use reports the failure.
func (src Source) Owner(ctx context.Context) string {
	t, _ := src.service.load(ctx, src.user)
	return cmp.Or(t.signInName, t.subject.user, src.user)
}

// Refused reports a server's answer that no new token would change, with its remedy. It counts as a
// problem until a login succeeds.
func (src Source) Refused(answer, remedy string) { src.service.noteRefused(src.login, answer, remedy) }

func unavailable(err error) error {
	return &mailbox.Error{Kind: mailbox.Unavailable, Op: "get access token", Err: err}
}

// A subject is the owner of tokens. user is empty if an application has the same ones for all users.
type subject struct{ client, user string }

// A tokenState is the latest access token of a subject, and the outcome of its last refresh.
type tokenState struct {
	subject    subject
	signInName string // see record
	value      string
	issued     time.Time
	expiry     time.Time
	failure    *Failure // may be nil
	// refresh asks the provider, and records the outcome for the next tokenState.
	refresh func() error
}

// token returns the access token, which is renewed after three quarters of its life.
func (t *tokenState) token() imapclient.Token {
	ahead := min(t.expiry.Sub(t.issued)/4, maxRenewAhead)
	return imapclient.Token{Value: t.value, RenewAt: t.expiry.Add(-ahead), Expiry: t.expiry}
}

// usable reports whether the token is worth a login. rejected is a token that a server has refused.
func (t *tokenState) usable(rejected string) bool {
	return t.value != "" && t.value != rejected && time.Now().Before(t.expiry) && !stateOf(t.failure).NeedsSignIn()
}

// whyUnusable returns the failure of a token that is not usable. There may have been no failure: a
// token can expire at any moment.
func (t *tokenState) whyUnusable() *Failure {
	if t.failure != nil {
		return t.failure
	}
	return &Failure{State: Unreachable, Detail: "the provider has issued an expired or refused token"}
}

// due reports whether the provider should be asked now.
func (t *tokenState) due(rejected string) bool {
	if t.failure != nil {
		return !time.Now().Before(t.failure.RetryAt)
	}
	return !t.usable(rejected) || !time.Now().Before(t.token().RenewAt)
}

// token returns an access token for a login, other than rejected.
func (s *Service) token(ctx context.Context, l login, rejected string) (imapclient.Token, error) {
	user := l.user
	t, err := s.load(ctx, user)
	if err == nil && rejected != "" && t.value == rejected && !t.due("") && !s.mayReplace(t.subject, l, rejected) {
		return imapclient.Token{}, errReplacedLately
	}
	if err == nil && t.due(rejected) {
		t, err = s.renew(ctx, user, t, rejected)
	}
	if failure, ok := errors.AsType[*Failure](err); ok {
		return imapclient.Token{}, failure.forClient()
	}
	if err != nil {
		return s.lastToken(user, rejected, err)
	}
	if !t.usable(rejected) {
		return imapclient.Token{}, t.whyUnusable().forClient()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.inUse[user] = use{token: t.token(), at: time.Now()}
	return t.token(), nil
}

// A use is the last token that a user's logins have got on this node.
type use struct {
	token imapclient.Token
	at    time.Time
}

// lastToken lets connected clients reconnect while the store fails.
func (s *Service) lastToken(user, rejected string, cause error) (imapclient.Token, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	last := s.inUse[user].token
	if last.Value == rejected || !time.Now().Before(last.Expiry) {
		return imapclient.Token{}, unavailable(cause)
	}
	return last, nil
}

// load returns the state of a user's tokens.
func (s *Service) load(ctx context.Context, user string) (tokenState, error) {
	u := s.upstreamOf(user)
	if u == nil {
		return tokenState{}, errors.New(`the user is not in an [[upstream]] with login = "oauth"`)
	}
	if u.OAuth.Application {
		return s.loadApplication(u, user), nil
	}
	return s.loadGrant(ctx, u, user)
}

// loadGrant is load for a user's grant, or that of the user's delegate.
func (s *Service) loadGrant(ctx context.Context, u *config.Upstream, user string) (tokenState, error) {
	r, err := s.read(ctx, user)
	if err == nil && r != nil && r.Delegate != "" {
		user = r.Delegate
		r, err = s.read(ctx, user)
	}
	if err != nil {
		return tokenState{}, err
	}
	if failure := unfit(r, u, user); failure != nil {
		return tokenState{}, failure
	}
	keys, err := s.keys()
	var plain secrets
	if err == nil {
		plain, err = keys.open(user, r.Secrets)
	}
	s.noticeKey(user, err == nil)
	if err != nil {
		return tokenState{}, &Failure{State: NoKey, User: user, Detail: err.Error()}
	}
	return tokenState{
		subject:    subject{r.Client, user},
		signInName: r.SignInName,
		value:      plain.AccessToken,
		issued:     r.Refreshed,
		expiry:     r.Expiry,
		failure:    r.Failure,
		refresh:    func() error { return s.refreshGrant(u, r, keys, plain.RefreshToken) },
	}, nil
}

// unfit returns the reason why a user's record, which may be nil, has no tokens for a backend.
func unfit(r *record, u *config.Upstream, user string) *Failure {
	switch {
	case r == nil || r.Delegate != "":
		return &Failure{State: Missing, User: user}
	case r.damaged:
		return &Failure{State: Missing, User: user, Detail: damagedDetail}
	case r.Client != clientOf(&u.OAuth):
		return &Failure{State: Missing, User: user, Detail: "the stored grant is for another provider, issuer or client_id"}
	}
	return nil
}

// renew waits for a refresh, and returns the state after it.
func (s *Service) renew(ctx context.Context, user string, old tokenState, rejected string) (tokenState, error) {
	f := s.join(old)
	limit := refreshWait
	if old.usable(rejected) && time.Until(old.expiry) > 2*earlyRefreshWait { // it outlasts the wait and a login
		limit = earlyRefreshWait - time.Since(f.began)
	}
	timer := time.NewTimer(limit)
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return old, context.Cause(ctx)
	case <-timer.C:
		old.failure = f.overdue()
		return old, nil
	case <-f.done:
	}
	if f.err != nil {
		return old, f.err
	}
	return s.load(ctx, user)
}

// A flight is a refresh in progress. It does not end with the login that has begun it: the provider
// may have replaced the refresh token already.
type flight struct {
	began time.Time
	done  chan struct{}
	err   error // set before done is closed; the provider's refusals are in the next tokenState
}

const refreshOverdue = "it has not answered a refresh yet"

// overdue returns the failure of a flight that takes too long.
func (f *flight) overdue() *Failure {
	return &Failure{State: Unreachable, Detail: refreshOverdue, Since: f.began}
}

// join returns the refresh of a subject, and begins it if necessary.
func (s *Service) join(t tokenState) *flight {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f := s.flights[t.subject]; f != nil {
		return f
	}
	f := &flight{began: time.Now(), done: make(chan struct{})}
	if s.open.Err() != nil {
		f.err = errors.New("the server is stopping")
		close(f.done)
		return f
	}
	s.flights[t.subject] = f
	s.background.Go(func() {
		f.err = t.refresh()
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.flights, t.subject)
		close(f.done)
	})
	return f
}
