package postgres

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/feedcodec"
	"github.com/starling-mail/starling/internal/mailstore/records"
	"github.com/starling-mail/starling/mailbox"
)

const opCheck = "check store"

const (
	// checkStep is how many rows a check reads at once.
	checkStep = 500
	// checkTimeout limits one statement of a check. Statements over a whole mailbox or account take
	// longer than mail requests may.
	checkTimeout = 10 * time.Minute
)

// A checker is one run of Check.
type checker struct {
	s      *Store
	ctx    context.Context
	repair bool
	deep   bool
	report func(mailstore.Finding)
	fed    map[mailbox.ID]mailbox.ModSeq // the last ModSeq of each mailbox in the feed
	lines  map[mailbox.ID]uint64         // the Line of this ModSeq
}

// Check implements mailstore.Operation. It uses one connection, and reads each mailbox and each
// account in one snapshot. So it may run while all nodes serve clients. Before it repairs a row, it
// locks the row and checks it again.
//
// It repairs the counts of mailboxes, the usage of quotas, and the recorded number of messages that
// share a body. It removes bodies without a message, and puts old blobs without one in quarantine.
// It only reports all other faults.
func (s *Store) Check(ctx context.Context, o mailstore.CheckOptions, report func(mailstore.Finding)) error {
	c := &checker{
		s:      s,
		ctx:    ctx,
		repair: o.Repair,
		deep:   o.Deep,
		report: report,
		fed:    make(map[mailbox.ID]mailbox.ModSeq),
		lines:  make(map[mailbox.ID]uint64),
	}
	steps := []func() error{
		c.feed, c.names, c.lostRows, c.mailboxes, c.leftovers, c.kept, c.accounts, c.shared, c.contents,
	}
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

// found reports a fault that a repair does not correct.
func (c *checker) found(format string, args ...any) {
	c.report(mailstore.Finding{What: fmt.Sprintf(format, args...)})
}

// lost reports a message that cannot be read any more.
func (c *checker) lost(format string, args ...any) {
	c.report(mailstore.Finding{What: fmt.Sprintf(format, args...), Lost: true})
}

// wrong reports a fault that a repair corrects.
func (c *checker) wrong(format string, args ...any) {
	c.report(mailstore.Finding{What: fmt.Sprintf(format, args...), Repaired: c.repair})
}

// read runs statements in one snapshot.
func (c *checker) read(list ...stmt) error {
	limit := stmt{SQL: `SET LOCAL statement_timeout = ` + strconv.FormatInt(checkTimeout.Milliseconds(), 10)}
	ctx, cancel := context.WithTimeout(c.ctx, checkTimeout)
	defer cancel()
	return c.s.readAll(ctx, opCheck, append([]stmt{limit}, list...))
}

// wholeFeed reads all events in the order of ReadFeed, which would visit all rows again for each page.
const wholeFeed = `SELECT event FROM feed WHERE xid > (SELECT feed_floor FROM store) ORDER BY seq`

// feed reads the whole feed, and checks that the Changes of each mailbox follow each other.
func (c *checker) feed() error {
	var faults []string // reported later, because the query keeps the feed from being trimmed
	scan := func(r records.Row) error {
		var encoded []byte
		if err := r.Scan(&encoded); err != nil {
			return err
		}
		e, err := feedcodec.Decode(encoded)
		if err != nil {
			return corrupt(opCheck, err)
		}
		if e.Change == nil {
			return nil
		}
		if fault := c.follow(e.Change); fault != "" {
			faults = append(faults, fault)
		}
		return nil
	}
	err := c.read(stmt{SQL: wholeFeed, Scan: scan})
	for _, fault := range faults {
		c.found("the feed: %s", fault)
	}
	if mailbox.KindOf(err) == mailbox.Corrupt {
		c.found("the feed cannot be read: %v", err)
		return nil
	}
	return err
}

// follow notes a Change in the feed, and returns a fault unless it follows the previous Change of its
// mailbox. A gap is no fault if the account was on another shard meanwhile, because that shard's feed
// has the Changes in between.
func (c *checker) follow(ch *mailbox.Change) (fault string) {
	last := c.fed[ch.Mailbox]
	elsewhere := c.s.o.Shard != "" || ch.Line != c.lines[ch.Mailbox] // or a restore has lost them
	allowedGap := ch.Prev > last && elsewhere
	follows := last == 0 || ch.Prev == last || allowedGap
	if !follows || ch.ModSeq <= ch.Prev {
		fault = fmt.Sprintf("after modseq %d of mailbox %s comes a change from %d to %d",
			last, ch.Mailbox, ch.Prev, ch.ModSeq)
	}
	c.fed[ch.Mailbox], c.lines[ch.Mailbox] = ch.ModSeq, ch.Line
	return fault
}

// mailboxes compares the row of each mailbox with its messages and its expunge log.
func (c *checker) mailboxes() error {
	all := pagedQuery[box]{
		sql:     `SELECT account, box, id FROM mailboxes WHERE (account, box) > ($1, $2) ORDER BY account, box LIMIT $3`,
		keys:    2,
		step:    checkStep,
		columns: func(b *box) []any { return []any{&b.acct, &b.num, records.ID(b.ID[:])} },
	}
	return all.each(c, func(b *box) error { return c.mailbox(b.ID) })
}

// A pagedQuery reads a table a few rows at a time. The arguments of sql are the key of the previous
// row, and then step.
type pagedQuery[T any] struct {
	sql     string
	keys    int            // number of columns at the beginning that are the key and order the rows
	step    int            // number of rows that are read at once
	columns func(*T) []any // returns the destinations for a row
}

// each calls f with each row.
func (q pagedQuery[T]) each(c *checker, f func(*T) error) error {
	var last T
	for {
		var list []T
		args := append(q.columns(&last)[:q.keys], q.step)
		if err := c.read(stmt{SQL: q.sql, Args: args, Scan: records.Collect(&list, q.columns)}); err != nil {
			return err
		}
		for i := range list {
			if err := f(&list[i]); err != nil {
				return err
			}
		}
		if len(list) < q.step {
			return nil
		}
		last = list[len(list)-1]
	}
}
