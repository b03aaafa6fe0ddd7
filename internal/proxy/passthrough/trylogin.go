package passthrough

import (
	"context"
	"errors"
	"net/netip"
	"time"
)

// TryLogin logs in to t without a client, and disconnects. ctx must have a deadline.
func TryLogin(ctx context.Context, service Service, t *Target, hostname string) error {
	_, err := TryLoginFrom(ctx, service, t, hostname, netip.Addr{})
	return err
}

// TryLoginFrom is like TryLogin, but forwards remote as the client's address. It also reports
// whether the server has identified itself as Dovecot, and the credentials were sent.
func TryLoginFrom(ctx context.Context, service Service, t *Target, hostname string, remote netip.Addr) (sentToDovecot bool, err error) {
	deadline, _ := ctx.Deadline()
	srv := &Server{
		o:        Options{Hostname: hostname, DialTimeout: time.Until(deadline)},
		features: map[Service]*features{service: {servers: map[string]*serverFeatures{}}},
	}
	c := &client{srv: srv, remote: remote}
	s, err := srv.connect(ctx, service, t, c, func(ctx context.Context, s *server) error {
		r, err := protocols[service].login(ctx, s, c)
		sentToDovecot = s.isDovecot && s.sentCredentials
		if err == nil && !r.ok {
			return refusedError{r}
		}
		return err
	})
	s.close()
	return sentToDovecot, err
}

// Answer returns the words with which a server has refused a login, or "" for other errors.
func Answer(err error) string {
	refusal, _ := errors.AsType[refusedError](err)
	return refusal.joined()
}
