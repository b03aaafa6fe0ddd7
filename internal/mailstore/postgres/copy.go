package postgres

import (
	"context"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/mailbox"
)

// A copyMode says why messages are added to a mailbox.
type copyMode int

const (
	asCopy    copyMode = iota // the originals stay
	asMove                    // the originals are removed, so the quota usage stays the same
	asRestore                 // the originals are kept messages, which are not part of the usage
)

// Copy implements mailstore.Messages.
func (s *Store) Copy(ctx context.Context, from, to mailbox.ID, uids imap.UIDSet) (mailstore.Copied, error) {
	return s.transfer(ctx, "copy", from, to, uids, asCopy)
}

// Move implements mailstore.Messages. A move within one mailbox gives the messages new UIDs.
func (s *Store) Move(ctx context.Context, from, to mailbox.ID, uids imap.UIDSet) (mailstore.Copied, error) {
	return s.transfer(ctx, "move", from, to, uids, asMove)
}

// transfer implements Copy and Move.
func (s *Store) transfer(
	ctx context.Context, op string, from, to mailbox.ID, uids imap.UIDSet, mode copyMode,
) (mailstore.Copied, error) {
	r := &request{op: op, boxes: []mailbox.ID{from, to}, charges: mode == asCopy, reads: true}
	return s.result(ctx, r, func(t *tx) (out mailstore.Copied, err error) {
		list, err := t.messageRows(from, uids, 0, int64(s.o.MaxCopy)+1)
		if err != nil {
			return out, err
		}
		src, dst, err := t.ends(op, from, to)
		if err != nil {
			return out, err
		}
		if len(list) > s.o.MaxCopy {
			return out, refuse(mailbox.Limit, op, "too many messages at once")
		}
		out, err = t.copyRows(op, src.num, dst, list, mode)
		if out.Change == nil {
			return out, err
		}
		if mode == asMove {
			t.remove(src.acct, src.num, list)
			out.Expunge = t.rules(op, src).Expunge(list)
			t.conclude(src, out.Expunge)
			return out, nil
		}
		t.Exec(`INSERT INTO shared (account, body, owners)
			SELECT $1, body, count(*) + 1 FROM unnest($2::bigint[]) AS body GROUP BY body
			ON CONFLICT (account, body) DO UPDATE SET owners = shared.owners + excluded.owners - 1`,
			dst.acct, bodiesOf(list))
		return out, nil
	})
}

// ends returns two locked mailboxes of one account. If from and to are equal, src and dst are the
// same pointer.
func (t *tx) ends(op string, from, to mailbox.ID) (src, dst *box, err error) {
	if src, err = t.box(op, from); err != nil {
		return nil, nil, err
	}
	if dst, err = t.box(op, to); err != nil {
		return nil, nil, err
	}
	if src.acct != dst.acct {
		return nil, nil, refuse(mailbox.Cannot, op, "the mailboxes belong to different accounts")
	}
	return src, dst, nil
}

// copyRows adds copies of messages to dst. src is the number that the originals have in the column
// messages.box. The result has no Change if the list is empty.
func (t *tx) copyRows(
	op string, src int64, dst *box, list []semantics.Message, mode copyMode,
) (out mailstore.Copied, err error) {
	out.UIDValidity = dst.UIDValidity
	if len(list) == 0 {
		return out, nil
	}
	if mode != asMove {
		if err := t.charge(op, dst, semantics.Charge(1, list)); err != nil {
			return out, err
		}
	}
	move := mode != asCopy
	a, err := t.rules(op, dst).Copy(list, move)
	if err != nil {
		return out, err
	}
	check := enforceQuota
	if move { // a user over quota can still move mail to the trash
		check = ignoreQuota
	}
	if err := t.learn(op, dst, a.Keywords, check); err != nil {
		return out, err
	}
	flags, keywords := make([]int16, len(list)), make([]string, len(list))
	for i, m := range a.Messages {
		flags[i], keywords[i] = int16(m.Flags.System), m.Flags.Keywords
	}
	const insert = `INSERT INTO messages
			(account, box, uid, modseq, created, flags, keywords, size, received, zone, saved, body, thread, sent)
		SELECT m.account, $2, u.uid, $3, $3, u.flags, u.keywords,
			m.size, m.received, m.zone, $4, m.body, m.thread, m.sent
		FROM unnest($6::bigint[], $7::bigint[], $8::smallint[], $9::text[]) AS u(old, uid, flags, keywords),
			LATERAL (SELECT * FROM messages WHERE account = $1 AND box = $5 AND uid = u.old OFFSET 0) AS m`
	t.Exec(insert,
		dst.acct, dst.num, int64(a.Change.ModSeq), t.now.Unix(), src,
		uidsOf(list), uidsOf(a.Messages), flags, keywords)
	out.Source, out.Dest, out.Change = semantics.UIDs(list), a.Change.Added, a.Change
	t.conclude(dst, a.Change)
	return out, nil
}
