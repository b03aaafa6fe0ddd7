package mailstore

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/starling-mail/starling/internal/telemetry/latency"
	"github.com/starling-mail/starling/mailbox"
)

// Stats count the work of a Store since it was opened.
type Stats struct {
	Commits latency.Snapshot // durations of write transactions until their outcome was known; each serves one request or more
	Writes  uint64           // committed requests
	Waiting int              // requests now waiting for a transaction
	// Errors counts failed reads and writes by mailbox.Kind. Many kinds, such as AlreadyExists, are
	// not the store's fault.
	Errors [mailbox.Unknown + 1]uint64
	Pool   Pool
	// Kept are the kept messages of all accounts, counted at the last run of maintenance.
	Kept mailbox.QuotaUsage
}

// A Pool describes the connections to a database.
type Pool struct {
	Open, Used, Max int           // now
	Opened          uint64        // connections opened since the start
	Waits           uint64        // times that a caller found no free connection
	Waited          time.Duration // total waiting time
}

// A Tally collects the Stats of a Store. Its methods may be called from any number of goroutines.
type Tally struct {
	commits latency.Histogram
	writes  atomic.Uint64
	errors  [mailbox.Unknown + 1]atomic.Uint64
}

// Committed counts a write transaction that began at the time since. It also counts transactions
// that failed.
func (t *Tally) Committed(since time.Time) { t.commits.Observe(time.Since(since)) }

// Wrote counts a write that ended with err.
func (t *Tally) Wrote(err error) {
	if err == nil {
		t.writes.Add(1)
	}
	t.Read(err)
}

// Read counts a read that ended with err.
func (t *Tally) Read(err error) {
	if err != nil {
		t.errors[mailbox.KindOf(err)].Add(1)
	}
}

// Blame returns the error that a Tally should count for a request with this context. A request that its
// caller has given up is no internal error: it is of kind Unavailable if its time was up, and otherwise
// of kind Cannot, like other errors that clients cause.
func Blame(ctx context.Context, err error) error {
	if err == nil || ctx.Err() == nil || mailbox.KindOf(err) != mailbox.Other {
		return err
	}
	if ctx.Err() == context.DeadlineExceeded {
		return &mailbox.Error{Kind: mailbox.Unavailable, Op: "wait for the store", Err: err}
	}
	return &mailbox.Error{Kind: mailbox.Cannot, Op: "wait for the store", Err: err}
}

// Stats returns the current figures, without Waiting and Pool.
func (t *Tally) Stats() Stats {
	s := Stats{Commits: t.commits.Snapshot(), Writes: t.writes.Load()}
	for i := range t.errors {
		s.Errors[i] = t.errors[i].Load()
	}
	return s
}

// UpstreamStats count this node's use of one backend since the start.
type UpstreamStats struct {
	Name  string
	Down  bool // the last attempt to reach it failed
	Users int  // now logged in on this node

	// Mailboxes is the number of known mailboxes of the logged-in users. Followed is the number of
	// those that this node leads: it reports their changes to all nodes. Crowded is the number of
	// watched mailboxes that this node only polls because too few connections are allowed.
	Mailboxes, Followed, Crowded int
	// These are the mailboxes that this node watches, by method. They include mailboxes that are
	// watched for the callers of Backend.WatchAccount.
	ByNotify, ByIdle, ByPolling int
	// These are the current connections. Working connections serve requests, Idle connections are
	// unused, and Watching connections wait for changes.
	Working, Idle, Watching int
	Waiting                 int // requests now waiting for a connection

	Opened  uint64 // opened connections, each with a login
	Trusted uint64 // client logins accepted without asking the server
	Refused uint64 // logins refused by the server
	Failed  uint64 // connections that failed to open for another reason
	Turned  uint64 // logins and requests refused without an attempt: the server had just failed, or there were too many at the same time
	Broken  uint64 // connections that broke while in use
	Looks   uint64 // requests to refresh a mailbox immediately, because another connection or node changed it
}

// An UpstreamServer counts this node's use of one server of a backend with several. Name is the
// server's address, and Users the number of its users.
type UpstreamServer struct {
	Upstream string
	UpstreamStats
	Full bool // the server serves its sessions, but accepts no new ones
}
