package clientconn

import (
	"crypto/tls"
	"crypto/x509"
	"testing"
	"time"
)

// TestExpiring: long-lived certificates are reported 20 days before they expire, short-lived ones
// when a quarter of their life is left.
func TestExpiring(t *testing.T) {
	const day = 24 * time.Hour
	now := time.Now()
	for _, c := range []struct {
		life, left time.Duration
		want       int
	}{
		{365 * day, 21 * day, 0},
		{365 * day, 19 * day, 1},
		{90 * day, 21 * day, 0},
		{90 * day, 19 * day, 1},
		{45 * day, 12 * day, 0},
		{45 * day, 11 * day, 1},
		{6 * day, 2 * day, 0},
		{6 * day, day, 1},
		{365 * day, -day, 1},
	} {
		until := now.Add(c.left)
		leaf := &x509.Certificate{NotBefore: until.Add(-c.life), NotAfter: until}
		pair := LoadedPair{Cert: "a.crt", Key: "a.key", Certificate: tls.Certificate{Leaf: leaf}}
		certs := NewCertificates(pair, pair)
		if got := certs.Expiring(20*day, now); len(got) != c.want {
			t.Errorf("certificate valid for %v, %v left: Expiring returned %v, want %d elements", c.life, c.left, got, c.want)
		}
	}
	if got := (*Certificates)(nil).Expiring(day, now); got != nil {
		t.Errorf("without certificates: got %v, want none", got)
	}
}
