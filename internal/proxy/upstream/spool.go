package upstream

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"

	"github.com/starling-mail/starling/internal/base/defaults"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/spool"
	"github.com/starling-mail/starling/mailbox"
)

// SpoolOptions say where messages are stored until they are sent to the server.
type SpoolOptions struct {
	// Dir is the directory for large messages. The files have no names, so they disappear when the
	// process ends. Empty: the system's directory for temporary files.
	Dir string
	// Memory is the largest size of a message that is kept in memory, in octets. 0: 64 KiB.
	Memory int64
	// Total limits the size of all messages in Dir together, in octets. Further messages are
	// refused with the kind Unavailable. Several messages of one account get at most half of it.
	// 0: 4 GiB.
	Total int64
}

// A spooler holds messages on their way to a server. It does not parse them.
type spooler struct {
	o SpoolOptions

	mu        sync.Mutex
	used      int64 // octets in files, with those being written
	byAccount map[mailbox.AccountID]int64
}

func newSpooler(o SpoolOptions) *spooler {
	o.Memory = cmp.Or(max(o.Memory, 0), defaults.ProxySpoolMemory)
	o.Total = cmp.Or(max(o.Total, 0), defaults.ProxySpoolSize)
	return &spooler{o: o, byAccount: map[mailbox.AccountID]int64{}}
}

// reserve counts n more octets for d. One account cannot fill the spool with many connections: only
// a single message may take more than half of it.
func (p *spooler) reserve(d *draft, n int64) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	own := p.byAccount[d.account]
	switch {
	case p.used+n > p.o.Total:
		return &mailbox.Error{Kind: mailbox.Unavailable, Op: "receive", Err: errSpoolFull}
	case !d.account.IsZero() && own > d.reserved && own+n > p.o.Total/2:
		return &mailbox.Error{
			Kind: mailbox.Limit,
			Op:   "receive",
			Text: "too many large messages at once: append them one by one",
		}
	}
	p.used += n
	p.byAccount[d.account] += n
	d.reserved += n
	return nil
}

// release ends the reservations of d.
func (p *spooler) release(d *draft) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.used -= d.reserved
	p.byAccount[d.account] -= d.reserved
	if p.byAccount[d.account] == 0 {
		delete(p.byAccount, d.account)
	}
}

// A draft is a message in a spooler. It must not be read after Discard.
type draft struct {
	spool.Spool
	owner    *spooler
	account  mailbox.AccountID // zero: not known
	reserved int64             // the draft's part of owner.used
	nul      bool              // it has a NUL octet, and needs a literal8

	discarded atomic.Bool
}

var errSpoolFull = errors.New("the folder for messages on their way to a server is full")

// Receive implements mailstore.Receiver. The draft can be appended to mailboxes of this store only.
func (s *Store) Receive(ctx context.Context, r io.Reader, limit int64) (mailstore.Draft, error) {
	return accountReceiver{spool: s.spool}.Receive(ctx, r, limit)
}

// An accountReceiver receives the messages that one account appends.
type accountReceiver struct {
	spool   *spooler
	account mailbox.AccountID
}

// Receive implements mailstore.Receiver.
func (a accountReceiver) Receive(ctx context.Context, r io.Reader, limit int64) (mailstore.Draft, error) {
	d := &draft{Spool: spool.Spool{Dir: a.spool.o.Dir, Memory: a.spool.o.Memory}, owner: a.spool, account: a.account}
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
	switch {
	case in.ctx.Err() != nil:
		return 0, &mailbox.Error{Kind: mailbox.Unavailable, Op: "receive", Err: in.ctx.Err()}
	case size > in.limit:
		return 0, &mailbox.Error{Kind: mailbox.TooBig, Op: "receive"}
	}
	if more := size - d.Spool.Memory - d.reserved; more > 0 {
		if err := d.owner.reserve(d, more); err != nil {
			return 0, err
		}
	}
	d.nul = d.nul || bytes.IndexByte(b, 0) >= 0
	return d.Write(b)
}

// Discard implements mailstore.Draft.
func (d *draft) Discard() {
	if !d.discarded.Swap(true) {
		d.Close() // an error does not matter: the content is not needed any more
		d.owner.release(d)
	}
}

// Memory implements mailstore.Draft.
func (d *draft) Memory() int64 { return d.Size() }
