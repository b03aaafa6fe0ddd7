package postgres

import (
	"context"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/mailbox"
)

// Expunge implements mailstore.Messages.
func (s *Store) Expunge(ctx context.Context, id mailbox.ID, uids imap.UIDSet) (*mailbox.Change, error) {
	const op = "expunge"
	r := &request{op: op, boxes: []mailbox.ID{id}, charges: true, reads: true}
	return s.result(ctx, r, func(t *tx) (*mailbox.Change, error) {
		list, err := t.messageRows(id, uids, mailbox.Deleted, maxUID)
		if err != nil {
			return nil, err
		}
		b, err := t.box(op, id)
		if err != nil || len(list) == 0 {
			return nil, err
		}
		if err := t.charge(op, b, semantics.Charge(-1, list)); err != nil {
			return nil, err
		}
		c := t.rules(op, b).Expunge(list)
		t.discard(b, list, c.ModSeq, mailstore.Actor(ctx))
		t.conclude(b, c)
		return c, nil
	})
}

// theseMessages is a condition that selects messages of a locked mailbox by their UIDs. It looks up
// each message by its key. Otherwise PostgreSQL would read the whole mailbox if it underestimates
// the mailbox's size. The ctid of a row does not change while the mailbox is locked.
const theseMessages = `ctid = ANY(ARRAY(SELECT m.ctid FROM unnest($3::bigint[]) AS u(uid),
	LATERAL (SELECT ctid FROM messages WHERE account = $1 AND box = $2 AND uid = u.uid OFFSET 0) AS m))`

// remove deletes rows of messages.
func (t *tx) remove(acct, num int64, list []semantics.Message) {
	t.Exec(`DELETE FROM messages WHERE `+theseMessages, acct, num, uidsOf(list))
}

func uidsOf(list []semantics.Message) (uids []int64) {
	for _, m := range list {
		uids = append(uids, int64(m.UID))
	}
	return uids
}

func bodiesOf(list []semantics.Message) (bodies []int64) {
	for _, m := range list {
		bodies = append(bodies, m.Body)
	}
	return bodies
}

// release records that messages were removed, and deletes the bodies that no message has any more.
// The list bodies names the body of each removed message, so a shared body can be in it several
// times. The account is locked, so no other transaction changes the number of messages that share a
// body.
func (t *tx) release(acct int64, bodies []int64) { t.Exec(releaseBodies, acct, bodies) }

// releaseBodies is the statement of release. The column remain is the number of messages that are
// left for a body. Rows are looked up one by one, as in theseMessages.
const releaseBodies = `WITH gone AS (SELECT body, count(*) AS n FROM unnest($2::bigint[]) AS body GROUP BY body),
	owned AS (
		SELECT g.body,
			coalesce((SELECT owners FROM shared s WHERE s.account = $1 AND s.body = g.body), 1) - g.n AS remain
		FROM gone g),
	fewer AS (
		UPDATE shared s SET owners = (SELECT remain FROM owned o WHERE o.body = s.body)
		WHERE ctid = ANY(ARRAY(SELECT r.ctid FROM owned o, ` + sharedOfOwned + ` WHERE remain > 1))),
	alone AS (
		DELETE FROM shared
		WHERE ctid = ANY(ARRAY(SELECT r.ctid FROM owned o, ` + sharedOfOwned + ` WHERE remain <= 1))),
	dead AS (
		DELETE FROM bodies
		WHERE ctid = ANY(ARRAY(SELECT r.ctid FROM owned o, ` + bodyOfOwned + ` WHERE remain <= 0))
		RETURNING blob)
	INSERT INTO dead_blobs (blob)
	SELECT DISTINCT blob FROM dead WHERE blob IS NOT NULL ORDER BY blob
	ON CONFLICT (blob) DO UPDATE SET at = excluded.at, state = 0`

const (
	sharedOfOwned = `LATERAL (SELECT ctid FROM shared WHERE account = $1 AND body = o.body OFFSET 0) AS r`
	bodyOfOwned   = `LATERAL (SELECT ctid FROM bodies WHERE account = $1 AND body = o.body OFFSET 0) AS r`
)
