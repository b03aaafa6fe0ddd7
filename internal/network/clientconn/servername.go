package clientconn

import (
	"cmp"
	"crypto/tls"
	"slices"
	"strings"
	"time"
)

// A nameIndex finds the certificate for a server name (SNI). Package tls would try all of them in turn.
type nameIndex struct {
	pairs     []LoadedPair
	positions map[string][]int // in pairs, by name or wildcard in lower case
}

func newNameIndex(pairs []LoadedPair) nameIndex {
	positions := make(map[string][]int)
	for i, p := range pairs {
		for _, name := range p.Certificate.Leaf.DNSNames {
			name = strings.ToLower(name)
			positions[name] = append(positions[name], i)
		}
		for _, address := range p.Certificate.Leaf.IPAddresses { // some clients send one as the name
			name := address.String()
			positions[name] = append(positions[name], i)
		}
	}
	return nameIndex{pairs: pairs, positions: positions}
}

// The ranks of unordered pairs, the best first.
const (
	validTrusted = iota
	validUntrusted
	invalidTrusted
	invalidUntrusted
)

// rank returns the precedence of the pair at a position. The lowest wins.
func (x nameIndex) rank(position int, now time.Time) int {
	p := &x.pairs[position]
	if !p.Unordered {
		return position - len(x.pairs) // before all unordered pairs
	}
	valid := now.After(p.Certificate.Leaf.NotBefore) && now.Before(p.Certificate.Leaf.NotAfter)
	trusted := p.Trusted != nil && p.Trusted()
	switch {
	case valid && trusted:
		return validTrusted
	case valid:
		return validUntrusted
	case trusted:
		return invalidTrusted
	}
	return invalidUntrusted
}

// choose returns the best certificate that has the requested name and suits the client, or else the
// first of all.
func (x nameIndex) choose(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	name := strings.ToLower(hello.ServerName)
	_, parent, _ := strings.Cut(name, ".")
	candidates := slices.Concat(x.positions[name], x.positions["*."+parent])
	now := time.Now()
	// Within a rank, exact names stay before wildcards.
	slices.SortStableFunc(candidates, func(a, b int) int { return cmp.Compare(x.rank(a, now), x.rank(b, now)) })
	for _, i := range candidates {
		cert := &x.pairs[i].Certificate
		if hello.SupportsCertificate(cert) == nil {
			return cert, nil
		}
	}
	return &x.pairs[0].Certificate, nil
}
