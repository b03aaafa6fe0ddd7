package semantics

import "math"

// A Pool is one resource of a shared quota in a database with many writers. The limit is divided
// among the accounts in advance, so that most changes lock no common row. Each account has a part
// of the limit. Its usage never exceeds its part, and the sum of the parts never exceeds the limit.
// Shards share a limit in the same way.
type Pool struct {
	Limit   int64 // negative: none
	Parts   int64 // sum of the parts; the part of an account is at least its usage
	Usage   int64 // sum of the usages
	Holders int64 // number of accounts
	Warned  int   // highest threshold of which users were warned, in percent of the limit
}

// An Answer is the answer to a request for a larger part.
type Answer uint8

// The answers.
const (
	Raised  Answer = iota // the part can be raised
	Reclaim               // other accounts must give back their unused parts first
	Refused               // the usage would exceed the limit
)

// Raise decides whether an account, with its current usage and part, can get a part that covers
// the usage it wants. While much of the limit is free, the new part is larger than necessary. If
// the total usage reaches a threshold, Raise returns it as warn and updates Warned. Otherwise warn
// is 0.
//
// When the usage of an account falls, the caller must lower its part too. Otherwise the total usage
// could reach a threshold again without a call of Raise.
func (p *Pool) Raise(used, part, want int64, thresholds []int) (granted int64, warn int, a Answer) {
	if p.Limit < 0 {
		return math.MaxInt64, 0, Raised
	}
	part = max(part, used)
	usage := p.Usage - used + want
	parts := p.Parts - part + max(part, want)
	if usage > p.Limit {
		return part, 0, Refused
	}
	reached := func(n int64) int { return resource{usage: n, limit: p.Limit}.reached(thresholds) }
	p.Warned = min(p.Warned, reached(p.Parts)) // lower if the usage has fallen since the last warning
	if now := reached(usage); now > p.Warned {
		p.Warned, warn = now, now
	}
	// The sum of the parts stays below the next threshold until the usage reaches this threshold.
	// So the usage cannot pass a threshold without a call of Raise.
	most := p.Limit
	for _, t := range thresholds {
		if t > p.Warned {
			most = min(most, threshold(p.Limit, t)-1)
			break
		}
	}
	part = max(part, want)
	if parts > most { // the account can give back its own unused part, too
		parts -= part - max(used, want)
		part = max(used, want)
	}
	if parts > most {
		return part, 0, Reclaim
	}
	// Each account may take an equal share of half of the room, so that some is left for later.
	extra := (most - parts) / (2 * max(p.Holders, 1))
	return part + extra, warn, Raised
}
