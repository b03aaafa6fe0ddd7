package upstream

import (
	"context"
	"errors"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// A searcher searches on the mailbox's server.
type searcher struct {
	find func(ctx context.Context, box mailbox.ID) (readTarget, error)
}

// errSearchSize means that a result exceeds imapclient.Limits.
var errSearchSize = errors.New("server has found too many messages")

// Search implements mailstore.Searcher. It leaves out messages that are not in uids. If the server
// can search for ASCII only (BADCHARSET), the error has this code and the kind Cannot. FROM, TO,
// CC, BCC and SUBJECT reach the server unchanged, and not as HEADER.
func (s *searcher) Search(ctx context.Context, box mailbox.ID, uids imap.UIDSet, key imapwire.SearchKey) (imap.UIDSet, error) {
	p, err := s.find(ctx, box)
	if err != nil {
		return nil, err
	}
	asked := uids
	if !fitsCommand(uids, maxSet/2) { // the other half is for the key
		asked = uidset.Cover(uids)
	}
	var found imap.UIDSet
	err = p.session.Run(ctx, p.want.need(), func(c *imapclient.Conn) (err error) {
		v := p.selection(c, uids[len(uids)-1].Stop)
		if v.sel == nil && !imapwire.EveryKey(key, isNoFlag) {
			if err := p.catchUp(ctx, c); err != nil {
				return err
			}
		}
		found, err = v.search(ctx, asked, key)
		return err
	})
	switch {
	case err == nil:
		return uidset.Intersect(found, uids), nil
	case imapclient.CodeOf(err) == imap.ResponseCodeBadCharset:
		return nil, &mailbox.Error{
			Kind: mailbox.Cannot,
			Op:   "search",
			Code: "BADCHARSET (US-ASCII)",
			Text: "only ASCII can be searched for in this account",
			Err:  err,
		}
	case mailbox.KindOf(err) == mailbox.Other && imapclient.LoginRefused(err):
		return nil, unavailable(err)
	}
	return nil, clientFault("search", err)
}

func isNoFlag(key imapwire.SearchKey) bool {
	_, is := key.(imapwire.SearchFlag)
	return !is
}

// search returns the messages in uids that match the key.
func (v *selection) search(ctx context.Context, uids imap.UIDSet, key imapwire.SearchKey) (imap.UIDSet, error) {
	search := imapclient.Search{Key: imapwire.SearchAnd{imapwire.SearchSet{Set: uids}, key}}
	err := v.c.Do(ctx, append(v.takePending(), &search)...)
	if v.c.Err() == nil {
		if wrong := v.check(); wrong != nil {
			return nil, wrong
		}
	}
	switch {
	case err != nil:
		return nil, err
	case search.Truncated:
		return nil, &mailbox.Error{Kind: mailbox.Limit, Op: "search", Err: errSearchSize}
	}
	return uidset.Intersect(search.UIDs, uids), nil
}
