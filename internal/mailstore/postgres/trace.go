package postgres

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"strconv"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/base/atomicfile"
	"github.com/starling-mail/starling/internal/base/pause"
)

// traceEvery is the interval at which a trace is written to its file if it has changed.
const traceEvery = time.Second

// A feedRow identifies a committed row of the feed. Rows are removed only when they are old. So a
// database without this row is an earlier copy, such as a restored base backup or snapshot, even if
// it has the same identity and has new commits.
type feedRow struct {
	System string    // ID of the store, in hexadecimal digits
	Line   int64     // Line of the store at that time
	XID    uint64    // transaction number; 0: no row of this Line is known
	At     time.Time // in microseconds, as in the database
}

func (r feedRow) xid() string { return strconv.FormatUint(r.XID, 10) }

// behindQuery is a condition for the only row of the table store. It is true if the database lacks
// the feedRow with the fields $1 to $4, because an older copy was restored.
//
// The feedRow may have another Line than the store, because each jump begins a new
// Line (see beginJump). The table jumps records the Lines that a jump has left behind; nodes of an
// earlier version record the last one in the mailboxes. Any other Line had not begun when the
// backup was made.
const behindQuery = `CASE WHEN $1 = '' THEN ` + unprovenQuery + `
	WHEN encode(system, 'hex') <> $1 THEN false
	WHEN line <> $2 AND EXISTS (SELECT FROM jumps WHERE $2 IN (ended_line, known_line)) THEN false
	WHEN line <> $2 THEN EXISTS (SELECT FROM mailboxes) AND NOT EXISTS (SELECT FROM mailboxes WHERE ended_line = $2)
	WHEN feed_floor >= $3::text::xid8 THEN false
	ELSE NOT EXISTS (SELECT FROM feed WHERE xid = $3::text::xid8 AND at = $4) END`

// unprovenQuery replaces a trace. A node without one cannot tell a restored copy from a restarted
// server. So it assumes the copy, unless other nodes have used the server since its start, or have
// made it jump for this reason.
const unprovenQuery = `EXISTS (SELECT FROM mailboxes)
	AND coalesce((SELECT at FROM feed ORDER BY xid DESC LIMIT 1) < pg_postmaster_start_time(), true)
	AND NOT EXISTS (SELECT FROM witnesses WHERE at > pg_postmaster_start_time())
	AND NOT EXISTS (SELECT FROM jumps WHERE known_line = ` + serverRunQuery + `)`

// serverRunQuery identifies the time since the server's start. A node without a trace knows no Line, and
// records this in jumps.known_line instead. It is negative, unlike any Line.
const serverRunQuery = `-(extract(epoch FROM pg_postmaster_start_time()) * 1000000)::bigint`

// A lastState is the most advanced state of the database that a node has seen.
type lastState struct {
	feedRow
	Steps int64 // of all jumps
	Rank  rank
}

// A trace remembers the lastState in memory and in a file. So the trace survives the end of the
// process and the loss of the database.
type trace struct {
	mu    sync.Mutex
	last  lastState
	saved lastState // the content of the file
}

func (t *trace) latest() lastState {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.last
}

// see remembers a row, unless a later one is known or the database has another Line.
func (t *trace) see(line int64, xid uint64, at time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if line == t.last.Line && xid > t.last.XID {
		t.last.XID, t.last.At = xid, at.UTC()
	}
}

// follow sets the current Line of the database. Rows of other Lines are no longer useful.
func (t *trace) follow(system string, line int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.last.System != system {
		t.last.Steps = 0
	}
	if t.last.System != system || t.last.Line != line {
		t.last.feedRow = feedRow{System: system, Line: line}
	}
}

func (t *trace) seeJumps(steps int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.last.Steps = max(t.last.Steps, steps)
}

func (t *trace) setRank(r rank) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.last.Rank = r
}

// load reads the file that save wrote. An unreadable file is ignored.
func (t *trace) load(file string, log zerolog.Logger) {
	if file == "" {
		return
	}
	var r lastState
	b, err := os.ReadFile(file)
	if err == nil {
		err = json.Unmarshal(b, &r)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	if err != nil {
		log.Warn().Err(err).Str("file", file).
			Msg("cannot read the last known state of the database: if an old backup was restored, the node may not notice this")
		return
	}
	t.last, t.saved = r, r
}

// save writes the trace to a file if it has changed.
func (t *trace) save(file string) error {
	r := t.latest()
	if file == "" || r == t.saved {
		return nil
	}
	b, err := json.Marshal(r)
	if err != nil {
		return err
	}
	if err := atomicfile.Write(file, append(b, '\n'), 0o600); err != nil {
		return err
	}
	t.saved = r
	return nil
}

// keepTrace saves the trace every traceEvery until ctx ends. Close saves it again after the last
// commit.
func (s *Store) keepTrace(ctx context.Context) {
	failed := false
	for pause.Sleep(ctx, traceEvery) == nil {
		err := s.trace.save(s.o.TraceFile)
		if err != nil && !failed {
			s.o.Log.Warn().Err(err).
				Msg("cannot save the last known state of the database: if an old backup is restored while this node is stopped, the node may not notice this")
		}
		failed = err != nil
	}
}
