package upstream

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"sync/atomic"

	"github.com/starling-mail/starling/internal/spool"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore"
)

// SpoolOptions say where messages are stored until they are sent to the server.
type SpoolOptions struct {
	// Dir is the folder for large messages. The files have no names, so they disappear when the
	// process ends. Empty: the system's folder for temporary files.
	Dir string
	// Memory is the largest size of a message that is kept in memory, in octets. 0: 64 KiB.
	Memory int64
	// Total limits the size of all messages in Dir together, in octets. Further messages are
	// refused with the kind Unavailable. 0: 4 GiB.
	Total int64
}

// A spooler holds messages on their way to a server. It does not parse them.
type spooler struct {
	o    SpoolOptions
	used atomic.Int64 // octets in files, with those being written
}

func newSpooler(o SpoolOptions) *spooler {
	o.Memory = cmp.Or(max(o.Memory, 0), 64<<10)
	o.Total = cmp.Or(max(o.Total, 0), 4<<30)
	return &spooler{o: o}
}

// A draft is a message in a spooler. It must not be read after Discard.
type draft struct {
	spool.Spool
	owner    *spooler
	reserved int64 // the draft's part of owner.used
	nul      bool  // it has a NUL octet, and needs a literal8

	discarded atomic.Bool
}

var errSpoolFull = errors.New("the folder for messages on their way to a server is full")

// Receive implements mailstore.Receiver. The draft can be appended to mailboxes of this store only.
func (s *Store) Receive(ctx context.Context, r io.Reader, limit int64) (mailstore.Draft, error) {
	d, err := s.spool.receive(ctx, r, limit)
	if err != nil {
		return nil, err
	}
	return d, nil
}

func (p *spooler) receive(ctx context.Context, r io.Reader, limit int64) (*draft, error) {
	d := &draft{Spool: spool.Spool{Dir: p.o.Dir, Memory: p.o.Memory}, owner: p}
	if _, err := io.CopyBuffer(intake{ctx, d, limit}, r, make([]byte, min(max(limit, 0), 32<<10)+1)); err != nil {
		d.Discard()
		return nil, err
	}
	return d, nil
}

// An intake writes an incoming message to its draft, and checks the limits.
type intake struct {
	ctx   context.Context
	draft *draft
	limit int64
}

func (in intake) Write(b []byte) (int, error) {
	d := in.draft
	size := d.Size() + int64(len(b))
	more := max(size-d.Memory, 0) - d.reserved
	d.reserved += more
	switch used := d.owner.used.Add(more); {
	case in.ctx.Err() != nil:
		return 0, &mailbox.Error{Kind: mailbox.Unavailable, Op: "receive", Err: in.ctx.Err()}
	case size > in.limit:
		return 0, &mailbox.Error{Kind: mailbox.TooBig, Op: "receive"}
	case more > 0 && used > d.owner.o.Total:
		return 0, &mailbox.Error{Kind: mailbox.Unavailable, Op: "receive", Err: errSpoolFull}
	}
	d.nul = d.nul || bytes.IndexByte(b, 0) >= 0
	return d.Write(b)
}

// Discard implements mailstore.Draft.
func (d *draft) Discard() {
	if !d.discarded.Swap(true) {
		d.Close() // an error does not matter: the content is not needed any more
		d.owner.used.Add(-d.reserved)
	}
}
