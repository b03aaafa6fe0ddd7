package imapserver

import (
	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

const (
	siftFrom = 5000 // fewer messages are read about as fast as the store is asked
	siftRows = 2000 // limits the wasted work if most messages pass
)

// siftStored lets the store leave out messages of uids that do not pass a filter, so that a command
// which concerns few messages does not read a large mailbox. The result may have other messages too.
func (sr *searcher) siftStored(uids imap.UIDSet, only mailstore.Filter) (imap.UIDSet, error) {
	if sr.session.view.HasPrivateSeen() { // the filter is about the flags of the owner
		only.With, only.Without, only.ModSeq = only.With&^mailbox.Seen, only.Without&^mailbox.Seen, 0
	}
	if only == (mailstore.Filter{}) || uidset.Count(uids) < siftFrom {
		return uids, nil
	}
	page, all := mailstore.Page{Only: only}, imap.UIDSet{{Start: uids[0].Start, Stop: uids[len(uids)-1].Stop}}
	if err := sr.store.Page(sr.client.ctx(), sr.session.box, all, 0, siftRows, &page); err != nil {
		return nil, err
	}
	var left imap.UIDSet
	for i := range page.Rows {
		uidset.Add(&left, page.Rows[i].UID)
	}
	if page.More {
		left[len(left)-1].Stop = maxUID
	}
	return uidset.Intersect(uids, left), sr.session.view.Reach(sr.client.ctx(), page.ModSeq)
}

// filter narrows f to messages that can match key.
func (s *search) filter(key imapwire.SearchKey, f mailstore.Filter) mailstore.Filter {
	const day, zones = 24 * 3600, 26 * 3600 // a date counts in the time zone of its message
	switch k := key.(type) {
	case imapwire.SearchAnd:
		for _, part := range k {
			f = s.filter(part, f)
		}
	case imapwire.SearchFlag:
		f.With |= mailbox.SystemFlag(imap.Flag(k))
	case imapwire.SearchNot:
		if flag, ok := k.Key.(imapwire.SearchFlag); ok {
			f.Without |= mailbox.SystemFlag(imap.Flag(flag))
		}
	case imapwire.SearchModSeq:
		f.ModSeq = mailbox.ModSeq(k.ModSeq)
	case imapwire.SearchAge:
		if then := s.began.Unix() - int64(k.Seconds); k.Older {
			f.Before = then + 1
		} else {
			f.Since = then
		}
	case imapwire.SearchDate:
		since, before := &f.Since, &f.Before
		if k.Of == imapwire.DateSent {
			since, before = &f.SentSince, &f.SentBefore
		}
		if k.When != imapwire.Before {
			*since = k.Date.Unix() - zones
		}
		if k.When != imapwire.Since {
			*before = k.Date.Unix() + day + zones
		}
	}
	return f
}
