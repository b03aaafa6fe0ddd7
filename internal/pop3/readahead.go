package pop3

import (
	"bytes"
	"context"
	"io"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
)

const (
	// readAheadMessages limits a batch, as mailstore.PageSize limits its bytes.
	readAheadMessages = 32
	// readAheadTime is the time for which a batch is used. So a client may still get a message
	// for this time after its expunge.
	readAheadTime = time.Second
)

// A readAhead has the texts of the next small messages, for a client that asks for one message after
// the other. One query for a batch costs much less than one for each message.
type readAhead struct {
	previous int // the number of the message that was opened last; 0 before the first
	last     int // the number of the last message in the batch
	page     mailstore.Page
	read     time.Time
}

// open returns the text of the message with a number.
func (d *maildrop) open(ctx context.Context, number int) (io.ReadCloser, error) {
	ahead := &d.ahead
	inOrder := ahead.previous > 0 && number == ahead.previous+1
	ahead.previous = number
	if inOrder && number > ahead.last {
		d.readBatch(ctx, number)
	}

	uid := d.messages[number-1].uid
	text := ahead.text(uid)
	if len(text) > 0 {
		return io.NopCloser(bytes.NewReader(text)), d.reader().Permit(ctx, uid)
	}
	body, err := d.reader().Body(ctx, d.inbox.ID, uid)
	if err != nil {
		return nil, err
	}
	return bodyReader{io.NewSectionReader(body, 0, body.Size()), body}, nil
}

type bodyReader struct {
	io.Reader
	io.Closer
}

// readBatch reads messages from a number on. After an error the batch is empty, and each message
// reports its own error.
func (d *maildrop) readBatch(ctx context.Context, first int) {
	ahead := &d.ahead
	ahead.last = min(first+readAheadMessages-1, len(d.messages))
	ahead.read = time.Now()
	uids := imap.UIDSet{{Start: d.messages[first-1].uid, Stop: d.messages[ahead.last-1].uid}}
	_ = d.reader().Page(ctx, d.inbox.ID, uids, mailstore.FieldBody, readAheadMessages, &ahead.page)
}

// text returns the text of a message, or nil if the batch lacks it.
func (r *readAhead) text(uid imap.UID) []byte {
	if time.Since(r.read) > readAheadTime {
		r.page = mailstore.Page{}
	}
	for i := range r.page.Rows {
		if r.page.Rows[i].UID == uid {
			return r.page.Rows[i].Body
		}
	}
	return nil
}
