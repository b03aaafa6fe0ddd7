package source

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"

	"github.com/starling-mail/starling/internal/auth/passwordprobe"
)

// This file finds web services that accept any password.

// assignProbers gives a Prober to the HTTP sources that want one. Sources with the same URL share it,
// because the service counts their refusals together.
func assignProbers(sources []*Source) {
	byURL := make(map[string]*passwordprobe.Prober)
	for _, s := range sources {
		service, isHTTP := s.o.Backend.(*HTTP)
		if !isHTTP || !s.o.ProbePasswords {
			continue
		}
		if byURL[service.o.URL] == nil {
			byURL[service.o.URL] = new(passwordprobe.Prober)
		}
		s.prober = byURL[service.o.URL]
	}
}

// askAndProbe is ask, but returns an error if an HTTP source accepts a made-up user too.
func (s *Source) askAndProbe(ctx context.Context, l Login) (Entry, error) {
	e, err := s.ask(ctx, l, false)
	if s.prober == nil || l.Password == "" {
		return e, err
	}
	if err == nil {
		_, domain, _ := strings.Cut(l.User, "@")
		login := passwordprobe.Login{Class: s.o.Name + " " + e.form, Subject: domain}
		err = s.prober.Check(ctx, login, func(ctx context.Context) passwordprobe.Result { return s.probe(ctx, domain) })
	}
	s.unchecked.Store(errors.Is(err, passwordprobe.ErrUnchecked))
	return e, err
}

// probe tries a made-up user, because the service might lock a real one.
func (s *Source) probe(ctx context.Context, domain string) passwordprobe.Result {
	// The timeout begins after this wait, so that a crowd of logins cannot make the probe fail.
	s.slots <- struct{}{}
	defer func() { <-s.slots }()
	ctx, cancel := context.WithTimeout(ctx, s.o.Timeout)
	defer cancel()
	probe := Login{User: passwordprobe.Name(domain), Password: rand.Text(), Remote: passwordprobe.Client()}
	_, err := s.o.Backend.Verify(ctx, probe)
	if err != nil { // any failure shows that the service no longer answers 200 to everybody
		return passwordprobe.Refused
	}
	return passwordprobe.Accepted
}

// ProbeReports returns the findings of SourceOptions.ProbePasswords, by the name of the source.
func (s *Set) ProbeReports() map[string]passwordprobe.Report {
	reports := make(map[string]passwordprobe.Report)
	for _, src := range s.o.Sources {
		if src.prober == nil {
			continue
		}
		report := src.prober.Report()
		if !src.unchecked.Load() { // an error page that has gone is never probed again
			report.Unchecked = nil
		}
		reports[src.o.Name] = report
	}
	return reports
}

// checkVerifies returns an error if a source that has accepted a login accepts an invented password
// too. A service for nginx may only name a server, and leave the password to it. Services count wrong
// passwords, so the question is asked only once after the start, and before each new account.
func (s *Set) checkVerifies(ctx context.Context, src *Source, l Login, account string) error {
	_, err := s.o.Accounts.User(ctx, account)
	if err == nil && src.verifies.Load() {
		return nil
	}
	l.Password = rand.Text()
	_, err = src.ask(ctx, l, true)
	switch {
	case errors.Is(err, ErrRefused):
		src.verifies.Store(true)
		return nil
	case err != nil:
		return err
	}
	src.verifies.Store(false)
	if due, more := src.faults.Due("routes"); due {
		src.log.Warn().Str("user", l.User).Int("not_logged", more).
			Msg("a source of users accepts any password, so it admits no local user")
	}
	return fmt.Errorf("%w: the service accepts any password for this name, and no [[upstream]] has the user", ErrRefused)
}
