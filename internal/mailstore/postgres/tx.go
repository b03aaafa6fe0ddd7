package postgres

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/jackc/pgx/v5"

	"github.com/starling-mail/starling/internal/mailstore/feedcodec"
	"github.com/starling-mail/starling/internal/mailstore/records"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/mailbox"
)

// errAlone is returned if a request must read rows that a guess or a batch cannot read. The request
// then runs again in an ordinary transaction.
var errAlone = errors.New("the request needs its own transaction")

// A tx is a transaction that serves a group of requests. Only one goroutine uses it.
//
// A tx can be a guess: it relies on the row of a mailbox as this node last saw it. A guess reads
// no rows, and all its statements are sent together. If the row has changed, the server refuses the
// guess, and the requests run again in an ordinary tx. An ordinary tx first locks rows. It sends no
// statement until a request must read, or until the end.
type tx struct {
	s     *Store
	ctx   context.Context
	c     *pgx.Conn
	guess bool
	batch bool // each request is for another mailbox
	now   time.Time
	line  uint64

	boxes  []*box                             // locked, or in a guess the last known row
	found  map[mailbox.ID][]semantics.Message // by readMessages
	acct   *account                           // locked; nil in a guess
	freed  mailbox.QuotaUsage                 // negative usage of the message that the new one replaces; zero in a guess
	queue  []stmt                             // statements to be sent
	sent   int                                // number of statements already sent
	events []mailbox.Event                    // all events, for the feed
	xid    string                             // transaction number, as soon as it is known
	row    struct {                           // the last row written to the feed
		xid string
		at  time.Time
	}
}

// begin queues the locking statements. Mailboxes are locked in the order of their IDs. Then the
// account of the first mailbox is locked, if its usage changes.
func (t *tx) begin(group []*request) {
	t.Exec(`begin`)
	ids := make([][]byte, 0, 2)
	charges := slices.ContainsFunc(group, func(r *request) bool { return r.charges })
	wanted := make(map[mailbox.ID]imap.UIDSet)
	for _, r := range group {
		for _, id := range r.boxes {
			ids = append(ids, id[:])
			wanted[id] = r.uids
		}
	}
	if t.batch {
		t.Exec(batchTimeout)
		defer t.readMessages(wanted, 0, maxUID) // after the locks
	}
	if len(ids) > 0 {
		if t.s.jumping() {
			t.Exec(jumpByID, ids)
		}
		t.read(boxQuery+`WHERE m.id = ANY($1) ORDER BY m.id FOR UPDATE OF m`, func(r records.Row) error {
			b := new(box)
			t.boxes = append(t.boxes, b)
			return b.scan(r)
		}, ids)
		if charges {
			const lockAccount = accountQuery + `WHERE account = (SELECT account FROM mailboxes WHERE id = $1) FOR UPDATE`
			t.read(lockAccount, t.scanAccount, ids[0])
		}
	}
	t.read(`SELECT pg_current_xact_id()::text`, records.Into(&t.xid))
}

// feedRow returns the last row that the transaction has written to the feed, if the server has
// reported one.
func (t *tx) feedRow() (row feedRow, ok bool) {
	xid, err := strconv.ParseUint(t.row.xid, 10, 64)
	return feedRow{XID: xid, At: t.row.at}, err == nil
}

// Exec queues a statement without results.
func (t *tx) Exec(sql string, args ...any) { t.queue = append(t.queue, stmt{SQL: sql, Args: args}) }

// execRow is like Exec for rowStmt.
func (t *tx) execRow(sql string, values ...any) { t.queue = append(t.queue, rowStmt(sql, values...)) }

// read queues a statement with results.
func (t *tx) read(sql string, scan func(records.Row) error, args ...any) {
	t.queue = append(t.queue, stmt{SQL: sql, Args: args, Scan: scan})
}

// flush sends the queued statements.
func (t *tx) flush() error {
	if t.guess || t.batch && t.sent > 0 {
		return errAlone
	}
	if len(t.queue) == 0 {
		return nil
	}
	t.sent += len(t.queue)
	list := t.queue
	t.queue = nil
	return send(t.ctx, t.c, joinRows(list))
}

// Rows sends the queued statements and then the statement sql. It passes each row of sql to scan.
func (t *tx) Rows(sql string, scan func(records.Row) error, args ...any) error {
	t.read(sql, scan, args...)
	return t.flush()
}

// require is like Rows for a statement with one boolean. It returns the refusal unless that is
// true.
func (t *tx) require(refusal error, sql string, args ...any) error {
	ok := false
	if err := t.Rows(sql, records.Into(&ok), args...); err != nil || ok {
		return err
	}
	return refusal
}

// box returns a locked mailbox.
func (t *tx) box(op string, id mailbox.ID) (*box, error) {
	if !t.guess && t.sent == 0 {
		if err := t.flush(); err != nil {
			return nil, err
		}
	}
	for _, b := range t.boxes {
		if b.ID == id {
			return b, nil
		}
	}
	return nil, refuse(mailbox.NonExistent, op, "no such mailbox")
}

// Emit adds events, which are written to the feed, and published after the commit.
func (t *tx) Emit(events ...mailbox.Event) { t.events = append(t.events, events...) }

// A mark is a state to which a tx can return, as long as it has sent no changes since.
type mark struct {
	boxes          []box
	acct           account
	queued, events int
}

func (t *tx) mark() mark {
	m := mark{queued: t.sent + len(t.queue), events: len(t.events)}
	for _, b := range t.boxes {
		m.boxes = append(m.boxes, *b)
	}
	if t.acct != nil {
		m.acct = *t.acct
	}
	return m
}

func (t *tx) back(m mark) {
	for i, b := range t.boxes {
		if i < len(m.boxes) {
			*b = m.boxes[i]
		} else { // it has been read since the mark
			b.reset()
		}
	}
	if t.acct != nil {
		t.acct.add = m.acct.add
	}
	t.events = t.events[:m.events]
	t.queue = t.queue[:max(0, min(len(t.queue), m.queued-t.sent))]
}

// last returns the statements that end the transaction: the rows of mailboxes and the account, then
// the queued statements, then the feed.
func (t *tx) last() (list []stmt) {
	if t.guess && t.batch {
		list = append(list, stmt{SQL: batchTimeout})
	}
	for _, b := range t.boxes {
		if b.changed() {
			list = append(list, t.save(b))
		}
	}
	for _, b := range t.boxes {
		if b.add != (mailbox.QuotaUsage{}) {
			list = append(list, t.chargeGuessed(b))
		}
	}
	if t.acct != nil && t.acct.add != (mailbox.QuotaUsage{}) {
		list = append(list, t.saveUsage())
	}
	list = append(list, t.queue...)
	for _, e := range t.events { // the rows are numbered in the order in which they are inserted
		st := rowStmt(`INSERT INTO feed (event) SELECT * FROM @rows AS u RETURNING xid::text, at`, feedcodec.Encode(e))
		st.Scan = records.Into(&t.row.xid, &t.row.at)
		list = append(list, st)
	}
	if !t.guess {
		list = append(list, stmt{SQL: `commit`})
	}
	return joinRows(list)
}
