package certificates

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/network/clientconn"
	"github.com/starling-mail/starling/internal/status"
)

// neededCertificates are those whose expiry harms clients.
type neededCertificates struct {
	own     []clientconn.Validity // the listed ones, and the default
	matches []clientconn.Validity // the others, by their expiry
}

// findNeeded leaves out the matches that have a replacement for each of their names. certbot leaves such
// directories behind.
func findNeeded(pairs []loadedPair) (needed neededCertificates) {
	byName := make(map[string][]*loadedPair)
	for i, p := range pairs {
		for _, name := range p.certificate.Leaf.DNSNames {
			byName[name] = append(byName[name], &pairs[i])
		}
	}
	seen := make(map[string]bool)
	for i, p := range pairs {
		isDefault := i == 0
		switch {
		case seen[p.Cert]:
		case isDefault || p.isListed():
			needed.own = append(needed.own, p.validity())
		case !p.isReplaced(byName):
			needed.matches = append(needed.matches, p.validity())
		}
		seen[p.Cert] = true
	}
	slices.SortStableFunc(needed.matches, func(a, b clientconn.Validity) int { return a.Until.Compare(b.Until) })
	return needed
}

// isReplaced reports whether each name of p has a certificate that lasts longer. An untrusted match
// does not replace a trusted one.
func (p loadedPair) isReplaced(byName map[string][]*loadedPair) bool {
	leaf := p.certificate.Leaf
	replaces := func(other *loadedPair) bool {
		lastsLonger := other.certificate.Leaf.NotAfter.After(leaf.NotAfter)
		return lastsLonger && (other.isListed() || other.trusted() || !p.trusted())
	}
	for _, name := range leaf.DNSNames {
		_, parent, _ := strings.Cut(name, ".")
		if !slices.ContainsFunc(byName[name], replaces) && !slices.ContainsFunc(byName["*."+parent], replaces) {
			return false
		}
	}
	return len(leaf.DNSNames) > 0
}

// expiryGroups divide neededCertificates at one moment.
type expiryGroups struct {
	own               []clientconn.Validity
	expiring, current []clientconn.Validity // valid matches, the earliest expiry first
	expired           []clientconn.Validity // the latest expiry first: old ones belong to former customers
}

func groupByExpiry(needed neededCertificates, expiryWarning time.Duration, now time.Time) expiryGroups {
	groups := expiryGroups{own: needed.own}
	for _, v := range needed.matches {
		switch {
		case !v.Until.After(now):
			groups.expired = append(groups.expired, v)
		case isDue(v, expiryWarning, now):
			groups.expiring = append(groups.expiring, v)
		case len(groups.current) < maxReported: // the status asks often, and needs no more
			groups.current = append(groups.current, v)
		}
	}
	slices.Reverse(groups.expired)
	return groups
}

// isDue reports whether a certificate should have been renewed by now.
func isDue(v clientconn.Validity, expiryWarning time.Duration, now time.Time) bool {
	return v.Until.Sub(now) <= v.Warning(expiryWarning)
}

// Monitored returns the certificates for the status and the metrics. Valid and expired matches have
// separate limits, so that expired ones hide no other.
func (set *Set) Monitored(expiryWarning time.Duration, now time.Time) (list []status.Certificate) {
	groups := groupByExpiry(set.pairs().needed, expiryWarning, now)
	valid := slices.Concat(groups.expiring, groups.current)
	for i, v := range slices.Concat(groups.own, firstReported(valid), firstReported(groups.expired)) {
		list = append(list, status.Certificate{
			File:    v.File,
			Until:   v.Until,
			Warning: v.Warning(expiryWarning),
			Matched: i >= len(groups.own),
		})
	}
	return list
}

// DescribeExpiry describes a certificate that has expired or expires soon.
func DescribeExpiry(v clientconn.Validity, now time.Time) string {
	day, left := v.Until.UTC().Format(time.DateOnly), v.Until.Sub(now)
	switch {
	case left <= 0:
		return fmt.Sprintf("the certificate expired on %s, so clients refuse to connect", day)
	case left < 24*time.Hour:
		return fmt.Sprintf("the certificate expires on %s, in less than a day", day)
	case left < 48*time.Hour:
		return fmt.Sprintf("the certificate expires on %s, in 1 day", day)
	}
	return fmt.Sprintf("the certificate expires on %s, in %d days", day, int(left.Hours()/24))
}
