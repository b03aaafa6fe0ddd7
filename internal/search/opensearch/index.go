package opensearch

import (
	"context"
	"crypto/x509"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/search"
	"github.com/starling-mail/starling/internal/telemetry/loglimit"
	"github.com/starling-mail/starling/mailbox"
)

// Options of an Index.
type Options struct {
	URL   string // of the engine
	Index string // beginning of the name of the engine's index; no other installation may use the same name

	User, Password string // empty with an APIKey
	APIKey         string
	Roots          *x509.CertPool // nil: the system's
	RootsFile      string         // if set, the file of Roots, which is read again when it changes
	UserAgent      string

	// Timeout limits the time of a search. Each request that changes the index may take longer, see
	// writeTimeout.
	Timeout time.Duration
	// Request is the largest size of a request in bytes. It also limits the text of a message.
	Request int
	// Shards is the number of shards of a new index.
	Shards int

	Store search.Store
	Rate  int // messages indexed in a second; 0: no limit
	Log   zerolog.Logger
}

// writeTimeout limits the time of a request that changes the index. Deleting a large mailbox takes
// some time.
const writeTimeout = 2 * time.Minute

// An Index is the search index of a mail store, kept by the engine. Any number of goroutines may
// use it, on any nodes.
type Index struct {
	o       Options
	client  *client
	name    string // of the engine's index
	pace    *search.Pace
	hits    int          // largest number of documents in an answer
	retryAt atomic.Int64 // Unix time in ns until which searches do not ask the engine
	lines   loglimit.Lines

	ctx       context.Context // for repairs
	stop      context.CancelFunc
	repairing atomic.Bool
	repairs   sync.WaitGroup

	indexed, unreadable, searches, candidates, excluded atomic.Uint64
}

// New returns an Index. It sends no request: the engine may be down.
func New(o Options) (*Index, error) {
	c, err := newClient(&o)
	if err != nil {
		return nil, err
	}
	x := &Index{o: o, client: c, name: o.Index + "-" + format, hits: maxHits, pace: search.NewPace(o.Rate)}
	x.ctx, x.stop = context.WithCancel(context.Background())
	return x, nil
}

// Close stops the repairs that searches have requested, and closes idle connections. No search may
// be running.
func (x *Index) Close() {
	x.stop()
	x.repairs.Wait()
	x.client.http.CloseIdleConnections()
}

// repair adds the messages that the index of a mailbox lacks, in another goroutine. It does nothing
// if another mailbox is being repaired: the next search asks again.
func (x *Index) repair(box mailbox.ID) {
	if !x.repairing.CompareAndSwap(false, true) {
		return
	}
	x.repairs.Go(func() {
		defer x.repairing.Store(false)
		if err := gone(x.update(box).run(x.ctx)); err != nil && x.ctx.Err() == nil {
			x.o.Log.Warn().Err(err).Stringer("mailbox", box).Msg("the search index of a mailbox could not be completed")
		}
	})
}

// Stats returns the figures since the start.
func (x *Index) Stats() search.Stats {
	return search.Stats{Indexed: x.indexed.Load(), Unreadable: x.unreadable.Load(),
		Searches: x.searches.Load(), Candidates: x.candidates.Load(), Excluded: x.excluded.Load()}
}
