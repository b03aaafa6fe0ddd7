package acme

import (
	"context"
	"crypto/x509"
	"errors"
	"time"

	"github.com/mholt/acmez/v3/acme"
)

const (
	infoTimeout = 30 * time.Second
	infoPause   = 6 * time.Hour // between two requests for renewal information, unless the authority names another time
)

// due reports whether a new certificate is necessary: because there is none, or because it is time
// to renew it.
func (c certificate) due(now time.Time) bool {
	leaf := leafOf([]byte(c.PEM))
	return leaf == nil || !now.Before(c.renewal(leaf))
}

// renewal returns when to renew the certificate. Normally the authority determines this. Otherwise
// it is when a third of the certificate's life is left, or half of a life of less than ten days.
func (c certificate) renewal(leaf *x509.Certificate) time.Time {
	life := leaf.NotAfter.Sub(leaf.NotBefore)
	if c.Renew.IsZero() {
		if life < 10*24*time.Hour {
			return leaf.NotAfter.Add(-life / 2)
		}
		return leaf.NotAfter.Add(-life / 3)
	}
	// When a quarter is left, the warnings begin.
	if last := leaf.NotAfter.Add(-life * 3 / 10); c.Renew.After(last) {
		return last
	}
	return c.Renew
}

// askable reports whether it is time to ask the authority again when to renew the certificate.
func (c certificate) askable(now time.Time) bool {
	return !now.Before(c.Ask) || c.Ask.Sub(now) > longestInfoPause // a time further ahead comes from a wrong clock
}

const longestInfoPause = 24 * time.Hour

// ask asks the authority when to renew the certificate (RFC 9773). An authority can thus replace
// certificates that it will revoke.
func (m *Manager) ask(ctx context.Context, c certificate) certificate {
	ctx, cancel := context.WithTimeout(ctx, infoTimeout)
	defer cancel()
	client, done := m.client()
	defer done()
	now := time.Now()
	c.Ask = now.Add(infoPause)
	info, err := client.GetRenewalInfo(ctx, leafOf([]byte(c.PEM)))
	if err != nil {
		c.Renew = time.Time{} // RFC 9773 §4.2: the client makes its own determination
		if !errors.Is(err, acme.ErrUnsupported) {
			m.o.Log.Info().Err(err).Msg("the certificate authority does not say when to renew the certificate")
		}
		return c
	}
	if info.RetryAfter != nil {
		c.Ask = now.Add(min(max(info.RetryAfter.Sub(now), time.Minute), longestInfoPause))
	}
	c.Ask = c.Ask.UTC().Truncate(time.Second)
	c.Renew = info.SelectedTime
	if info.ExplanationURL != "" { // §4.2: the operator should see it
		m.o.Log.Warn().Str("url", info.ExplanationURL).Time("renewal", c.Renew).
			Msg("the certificate authority explains when it wants the certificate to be renewed")
	}
	return c
}
