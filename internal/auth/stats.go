package auth

import "sync/atomic"

// Stats are the counts of an Authenticator and its Hasher since their creation.
type Stats struct {
	OK        uint64 // successful logins
	Cached    uint64 // successful logins from the cache, without hashing
	Renewed   uint64 // hashes replaced at a login: cheaper than new ones, or from another server
	Failed    uint64 // failures because of a wrong password or an unknown user
	Disabled  uint64 // right credentials of users who are disabled, and expired passwords and tokens
	Throttled uint64 // attempts refused without checking the password
	Errors    uint64 // attempts without a result: the store failed, or the client did not wait
	Delayed   int64  // attempts that wait at present because of earlier failures

	Hashes        uint64 // computed hashes
	HashesRunning int64  // hashes being computed at present
	HashesWaiting int64  // hashes waiting to be computed at present
}

type counters struct {
	ok, cached, renewed, failed, disabled, throttled, errors atomic.Uint64
	delayed                                                  atomic.Int64
}

type hashCounters struct {
	done             atomic.Uint64
	running, waiting atomic.Int64
}

// Stats returns the current counts.
func (a *Authenticator) Stats() Stats {
	n, h := &a.counters, &a.o.Hasher.counters
	return Stats{
		OK:        n.ok.Load(),
		Cached:    n.cached.Load(),
		Renewed:   n.renewed.Load(),
		Failed:    n.failed.Load(),
		Disabled:  n.disabled.Load(),
		Throttled: n.throttled.Load(),
		Errors:    n.errors.Load(),
		Delayed:   n.delayed.Load(),

		Hashes:        h.done.Load(),
		HashesRunning: h.running.Load(),
		HashesWaiting: h.waiting.Load(),
	}
}
