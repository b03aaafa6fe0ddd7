package ending

import "time"

const (
	// IdleAfter is the silence after which a client is idle.
	IdleAfter = time.Second
	// MinTime is the time for work that can be repeated, such as a download.
	MinTime = 5 * time.Second
	// GoodbyeTime is how long a connection may take for its last answer and its goodbye.
	GoodbyeTime = 500 * time.Millisecond
	// MaxStoragePause is how long a backend's storage may pause before it counts as hanging. The grace period
	// of an NFS server is 90 seconds.
	MaxStoragePause = 2 * time.Minute
)

// A Cause is an operation that ends sessions.
type Cause uint8

// The causes.
const (
	Reload            Cause = iota
	PassthroughReload       // of POP3, ManageSieve and submission, for which nothing waits
	Failover
	Shutdown
	TimedShutdown // with server.shutdown_timeout, which the caller enforces
	NodeDrain     // "cluster drain" and "cluster rebalance"
	PoolMove      // "upstream drain", and "upstream move" within a pool
	BackendMove   // to another backend, or to another server of a lookup
	Migration
	MissedMigration // the user has another place already, so nobody would see further changes
	ServerDown      // "upstream down"
	Kick
)

// A policy says how long a Plan waits. The zero value gives repeatable work MinTime, and other work the
// grace period.
type policy struct {
	// awaits are the activities that may outlast the grace period. With Running, no connection is ever
	// closed by force.
	awaits Activity
	// admitsAfter is the wait after which Progress.Admitting is set. 0: never.
	admitsAfter time.Duration
	// finishesDownloads lets a Downloader's running download send all its messages.
	finishesDownloads bool
	noGrace           bool // no new work may begin
	urgent            bool // running work has only GoodbyeTime
}

// policies has a row for each cause of a planned end. A node that loses its quorum, or cannot reach
// a server, needs no Plan: it closes the connections.
var policies = [...]policy{
	Reload:            {},
	PassthroughReload: {awaits: Running},
	Failover:          {awaits: Delivering},
	Shutdown:          {},
	TimedShutdown:     {awaits: Running},
	NodeDrain:         {awaits: Running | Downloading, finishesDownloads: true},
	PoolMove:          {awaits: Writing, admitsAfter: MinTime + IdleAfter}, // repeatable work has ended by then
	BackendMove:       {awaits: Writing},                                   // the next server may share the storage
	Migration:         {awaits: Writing | Uncommitted | Downloading},       // it fails rather than lose mail
	MissedMigration:   {awaits: Writing, noGrace: true},
	ServerDown:        {urgent: true},
	Kick:              {urgent: true},
}

// closesAfter returns the time after which a session may begin no new work. The rest of the grace period
// is for the last write: a sixth of it, but at least a second.
func closesAfter(grace time.Duration, hasWritten bool) time.Duration {
	reserve := max(grace/6, time.Second)
	reserve = min(reserve, grace/2)
	if hasWritten {
		return grace - reserve
	}
	return min(MinTime, grace-reserve)
}

// admits reports whether the wait for one session lets new ones begin. Busy clients could keep each
// other connected for ever. So unless its write hangs, a session admits nobody if it was readmitted itself,
// or if the user's other sessions are about to end.
func (p policy) admits(waited, grace time.Duration, readmitted bool) bool {
	switch {
	case p.admitsAfter == 0, waited <= p.admitsAfter:
		return false
	case waited > grace:
		return true
	}
	return !readmitted && waited < closesAfter(grace, true)-IdleAfter
}

// A status describes a session at one moment of its planned end.
type status struct {
	activity   Activity
	waited     time.Duration // since the beginning of the end
	silence    time.Duration
	hasWritten bool // since the beginning of the end
}

// newStatus counts the pause between the commands of a move as a part of the write. It gives up on the command
// after a download if the client has been silent for the grace period.
func newStatus(a Activity, waited, silence, grace time.Duration) status {
	if a&Moving != 0 && silence < IdleAfter {
		a |= Running | Writing
	}
	if a&Running == 0 && silence >= grace {
		a &^= Downloading
	}
	return status{activity: a, waited: waited, silence: silence}
}

func (s status) unrepeatable() bool { return s.activity&(Writing|Uncommitted) != 0 }

// endsDownloads reports whether the time for a Downloader's downloads is up. Writes do not extend it: the rest
// of the grace period is for the message in progress.
func (p policy) endsDownloads(s status, grace time.Duration) bool {
	return !p.finishesDownloads && s.waited >= closesAfter(grace, false)
}

// isIdle reports whether a Plan that begins now would stop the session at once.
func (p policy) isIdle(s status, grace time.Duration) bool {
	s.waited = 0
	return !p.keeps(s, grace)
}

// keeps reports whether a session may go on.
func (p policy) keeps(s status, grace time.Duration) bool {
	closes := closesAfter(grace, s.hasWritten)
	switch {
	case p.urgent:
		return false
	case s.activity&p.awaits != 0:
		return true
	case s.unrepeatable():
		return s.waited < grace
	case s.activity&Downloading != 0 && s.waited < grace:
		return true
	case s.activity&(Running|InTransaction) != 0:
		return s.waited < max(closes, MinTime)
	case s.activity&Waiting != 0, s.silence >= IdleAfter:
		return false
	}
	return s.waited < closes
}
