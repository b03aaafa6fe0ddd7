package upstream

import (
	"cmp"
	"context"
	"math"
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/mirror"
	"github.com/starling-mail/starling/mailbox"
)

// A server with a damaged mailbox may count messages that FETCH does not list. SEARCH then decides:
// a message that it finds exists, and the others are phantoms.

// maxUnlisted limits the messages and the phantoms of one mailbox that FETCH does not list.
const maxUnlisted = 1 << 16

// maxRecounted limits the rows that recount reads.
const maxRecounted = 1 << 20

// searchRows returns the existing messages of uids in the order of their UIDs, without FETCH. The
// rows have only system flags, and the highest possible mod-sequence.
func searchRows(ctx context.Context, c *imapclient.Conn, uids imap.UIDSet) (rows []imapclient.Row, err error) {
	flags := []imap.Flag{imap.FlagSeen, imap.FlagAnswered, imap.FlagFlagged, imap.FlagDeleted, imap.FlagDraft}
	for set := range imapclient.Pieces(uids, maxSet) {
		all := &imapclient.Search{Key: imapwire.SearchSet{Set: set}}
		cmds := []imapclient.Command{all}
		for _, f := range flags {
			cmds = append(cmds, &imapclient.Search{Key: imapwire.SearchAnd{all.Key, imapwire.SearchFlag(f)}})
		}
		if err := c.Do(ctx, cmds...); err != nil {
			return nil, err
		}
		found := uidset.Intersect(all.UIDs, set)
		if all.Truncated || len(rows)+int(uidset.Count(found)) > maxUnlisted {
			return nil, mirror.ErrContradiction
		}
		for _, uid := range uidset.List(found) {
			row := imapclient.Row{UID: uid, HasFlags: true, ModSeq: math.MaxInt64}
			for i, f := range flags {
				if cmds[1+i].(*imapclient.Search).UIDs.Contains(uid) {
					row.Flags.System |= mailbox.SystemFlag(f)
				}
			}
			rows = append(rows, row)
		}
	}
	return rows, nil
}

// completeList completes a listing whose FETCH has left gaps several times. The error is
// mirror.ErrContradiction if the sequence numbers remain unclear.
func completeList(ctx context.Context, c *imapclient.Conn, s *mirror.List) error {
	n, _, last := s.Known()
	gaps, listed, ok := s.Gaps()
	if !ok || gaps > maxUnlisted {
		return mirror.ErrContradiction
	}
	var found []imapclient.Row
	all := imapclient.Search{Key: imapwire.SearchAnd{}}
	err := c.Do(ctx, &all)
	if err == nil {
		found, err = searchRows(ctx, c, uidset.Subtract(uidset.Above(all.UIDs, last), uidset.Merge(listed)))
	}
	if c.Err() != nil || imapclient.Transient(err) {
		return err
	}
	if err != nil || s.Shifted() || all.Truncated || len(found) > 0 && len(found) != gaps || uidset.Count(all.UIDs) < n {
		return mirror.ErrContradiction
	}
	if err := s.FillGaps(found); err != nil {
		return err
	}
	if isExchange(c) {
		s.ExpectLateMessages()
	}
	return nil
}

// closeListing closes a FETCH of UIDs and flags. The result gaps means that the server has refused
// some messages, or that their rows were unreadable. That is no error.
func closeListing(m *imapclient.Messages) (gaps bool, err error) {
	err = m.Close()
	if err != nil && err == m.Err && partial(err) {
		return true, nil
	}
	return m.Unreadable > 0, err
}

// recount is for an unchanged mailbox in which SEARCH finds other messages than s counts. It returns
// the messages that SEARCH has found or that FETCH lists, and corrects s.
func recount(ctx context.Context, c *imapclient.Conn, s *imapclient.Select, found imap.UIDSet) (imap.UIDSet, error) {
	var listed imap.UIDSet
	m := c.Fetch(ctx, imapclient.Fetch{UIDs: imap.UIDSet{{Start: 1}}, Items: "UID FLAGS"})
	for rows := 0; m.Next() && rows < maxRecounted; rows++ {
		if uid := m.Row().UID; uid != 0 {
			listed = append(listed, imap.UIDRange{Start: uid, Stop: uid})
		}
	}
	if _, err := closeListing(m); err != nil {
		return nil, err
	}
	listed = uidset.Merge(listed)
	uids := uidset.Merge(append(slices.Clone(found), listed...))
	if uidset.Count(uids) != s.Exists && !slices.Equal(listed, found) {
		return nil, errCount
	}
	s.Exists = uidset.Count(uids)
	if len(uids) > 0 {
		s.UIDNext = max(s.UIDNext, cmp.Or(uids[len(uids)-1].Stop+1, math.MaxUint32))
	}
	return uids, nil
}

// completeRows adds the messages of uids that a FETCH has left out of its rows. refusal is the
// server's answer to this FETCH. If it has listed none of several messages, the refusal stands.
func completeRows(ctx context.Context, c *imapclient.Conn, uids imap.UIDSet, rows []mailstore.Row, refusal error) ([]mailstore.Row, error) {
	var listed imap.UIDSet
	for _, r := range rows {
		listed = append(listed, imap.UIDRange{Start: r.UID, Stop: r.UID})
	}
	found, err := searchRows(ctx, c, uidset.Subtract(uids, uidset.Merge(listed)))
	if len(rows) == 0 && len(found) > 1 && refusal != nil {
		return nil, refusal
	}
	for _, r := range found {
		rows = append(rows, mailstore.Row{UID: r.UID, ModSeq: r.ModSeq, Flags: r.Flags})
	}
	return rows, err
}
