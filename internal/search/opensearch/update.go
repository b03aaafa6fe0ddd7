package opensearch

import (
	"context"
	"fmt"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/search"
	"github.com/starling-mail/starling/mailbox"
)

const (
	// pageLen is the number of messages that are indexed together at most.
	pageLen = 100
	// conflicts limits how often an update begins again because another process has changed the
	// state. The count begins again as soon as any process has indexed more messages.
	conflicts = 20
)

// An update indexes the new messages of one mailbox.
type update struct {
	*Index
	box    mailbox.ID
	pace   *search.Pace
	report func(messages int) // called after each step
	done   imap.UID           // state.Done at the beginning of the last step

	page   mailstore.Page
	text   message.SearchedText
	damage mailstore.Damage // messages that could not be read
}

func (x *Index) update(box mailbox.ID) *update {
	return &update{Index: x, box: box, pace: x.pace, report: func(int) {}}
}

// run indexes all messages above state.Done. Several processes may do this at the same time: when
// one has indexed some messages, the others continue with the messages after them.
func (u *update) run(ctx context.Context) error {
	failed := 0 // conflicts since the last progress
	var done imap.UID
	for {
		more, err := u.step(ctx)
		if u.done != done { // some process has made progress
			failed = 0
			done = u.done
		}
		switch {
		case mailbox.KindOf(err) == mailbox.InUse && failed < conflicts:
			failed++
		case err != nil || !more:
			return err
		}
	}
}

// step indexes a page of messages.
func (u *update) step(ctx context.Context) (more bool, err error) {
	last, err := u.last(ctx)
	if err != nil || last == 0 {
		return false, err
	}
	s, err := u.state(ctx, u.box)
	if err != nil {
		return false, err
	}
	u.done = s.Done
	if !s.exists() || s.Done > last { // an older copy of the store was restored, and its UIDs come again
		if err := u.begin(ctx, u.box, &s); err != nil {
			return false, err
		}
	}
	if s.Done == last {
		return false, nil
	}
	unindexed := imap.UIDSet{{Start: s.Done + 1, Stop: last}}
	if err := u.o.Store.Page(ctx, u.box, unindexed, mailstore.FieldStructure, pageLen, &u.page); err != nil {
		return false, err
	}
	b := &bulk{Index: u.Index, box: u.box, build: s.Build}
	for i := range u.page.Rows {
		if err := u.add(ctx, b, &u.page.Rows[i]); err != nil {
			return false, err
		}
	}
	if err := b.send(ctx); err != nil {
		return false, err
	}
	s.Done = last
	if u.page.More {
		s.Done = u.page.Rows[len(u.page.Rows)-1].UID
	}
	// The engine has all these messages now, in all copies of the shard. So no search sees the new
	// state without them.
	if err := u.setState(ctx, u.box, &s); err != nil {
		return false, err
	}
	u.indexed.Add(uint64(len(u.page.Rows)))
	u.report(len(u.page.Rows))
	return u.page.More, u.pace.Wait(ctx, len(u.page.Rows))
}

// last returns the highest UID that messages of the mailbox may have. If the mailbox is gone, its
// index is removed.
func (u *update) last(ctx context.Context) (imap.UID, error) {
	now, err := u.o.Store.Index(ctx, u.box)
	if mailbox.KindOf(err) == mailbox.NonExistent {
		if err := u.remove(ctx, u.box); err != nil {
			return 0, err
		}
	}
	if err != nil {
		return 0, err
	}
	return now.UIDNext - 1, nil
}

// add adds a message. Its error concerns the store or the engine, not the message.
func (u *update) add(ctx context.Context, b *bulk, row *mailstore.Row) error {
	d := &document{UID: row.UID}
	whole, err := u.read(ctx, row, d)
	switch kind := mailbox.KindOf(err); {
	case kind == mailbox.Expunged:
		return nil
	case kind == mailbox.Unavailable || ctx.Err() != nil:
		return err
	case err != nil:
		u.unreadable.Add(1)
		u.warn(u.box, row.UID, err)
		u.damage.Add(fmt.Sprintf("message %d cannot be indexed, and is read by each search: %v", row.UID, err))
	}
	if !whole || err != nil {
		d.Any, d.Header, d.Body = true, "", ""
	}
	return b.index(ctx, d)
}

// warn logs that a message cannot be indexed, so that each search reads it.
func (x *Index) warn(box mailbox.ID, uid imap.UID, err error) {
	if ok, more := x.lines.Due("unreadable"); ok {
		x.o.Log.Warn().Err(err).Stringer("mailbox", box).Uint32("uid", uint32(uid)).Int("more", more).
			Msg("a message cannot be indexed: each search reads it")
	}
}

// read reads the text of a message into d. If whole is false, d may lack some of the text. Then the
// caller must set d.Any, so that every search returns the message.
func (u *update) read(ctx context.Context, row *mailstore.Row, d *document) (whole bool, err error) {
	m, err := message.Decode(row.Structure)
	if err != nil {
		return false, &mailbox.Error{Kind: mailbox.Corrupt, Op: "index message", Err: err}
	}
	body, err := u.o.Store.Body(ctx, u.box, row.UID)
	if err != nil {
		return false, err
	}
	defer body.Close()
	var header, text []byte
	fits := true
	whole, err = u.text.Each(m, body, func(p message.Piece) {
		to := &header
		if p.Area == message.InBody || p.Area == message.InEmbedded {
			to = &text
		}
		fits = fits && len(header)+len(text)+len(p.Text) <= u.o.Request
		if !fits {
			return
		}
		if !p.Continued {
			*to = append(*to, gap...)
		}
		*to = append(*to, p.Text...)
	})
	d.Header = string(append(header, gap...))
	d.Body = string(append(text, gap...))
	return whole && fits, err
}

// gap separates texts, and ends the last one: so each character begins a trigram.
const gap = "\n\n"
