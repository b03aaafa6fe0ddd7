package postgres

import "context"

// copySeen copies the private \Seen flags of guests that have changed after the ModSeq since.
func (a *Arrival) copySeen(ctx context.Context, l *Leaving, from *leavingBox, to *arrivingBox, since int64) error {
	if !from.privateSeen {
		return nil
	}
	if since <= from.floor { // SetPrivateSeen may have removed all flags meanwhile
		since = 0
		if err := a.exec(ctx, `DELETE FROM seen WHERE box = $1`, to.box); err != nil {
			return err
		}
	}
	const (
		read = `SELECT guest, uid, seen, modseq FROM seen
			WHERE box = $1 AND modseq > $2 AND (guest, uid) > ($3, $4)
			ORDER BY guest, uid LIMIT $5`
		write = `INSERT INTO seen (guest, box, uid, seen, modseq)
			SELECT s.guest, $1, s.uid, s.seen, s.modseq
			FROM unnest($2::bytea[], $3::bigint[], $4::boolean[], $5::bigint[]) AS s(guest, uid, seen, modseq)
			ON CONFLICT (guest, box, uid) DO UPDATE SET seen = excluded.seen, modseq = excluded.modseq`
	)
	lastGuest, lastUID := []byte{}, int64(0)
	for more := true; more; {
		var guests [][]byte
		var uids, modseqs []int64
		var seen []bool
		scan := columns(&guests, &uids, &seen, &modseqs)
		if err := l.rows(read, scan, from.num, since, lastGuest, lastUID, moveKeys); err != nil {
			return err
		}
		n := len(guests)
		if n == 0 {
			return nil
		}
		if err := a.exec(ctx, write, to.box, guests, uids, seen, modseqs); err != nil {
			return err
		}
		lastGuest, lastUID = guests[n-1], uids[n-1]
		more = n == moveKeys
	}
	return nil
}
