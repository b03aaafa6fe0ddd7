package upstream

import (
	"context"
	"encoding/binary"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// A nativeSource is the changeSource of a mailbox whose server has QRESYNC (RFC 7162): the server
// numbers the changes, and can report all changes since a given mod-sequence. Each node asks the
// server itself.
//
// Only mod-sequences of the selected mailbox count. That of STATUS may be higher: at Stalwart it is
// the last change in the whole account.
type nativeSource struct {
	host        host
	box         *box
	sizeRefused atomic.Bool // in a STATUS of this mailbox

	mu    sync.Mutex
	state nativeState // the latest one that the server has reported
}

// A nativeState is the state of a mailbox at a mod-sequence.
type nativeState struct {
	modseq   mailbox.ModSeq
	messages uint32
	uidNext  imap.UID
}

// newNative returns the source of b, and sets the epoch of b, which never changes and is the same
// on all nodes.
func newNative(h host, b *box) *nativeSource {
	b.Line = nativeLine(b.ID)
	return &nativeSource{host: h, box: b}
}

func nativeLine(box mailbox.ID) uint64 {
	id := hash("starling upstream line", string(box[:]))
	return max(binary.BigEndian.Uint64(id[:]), 1)
}

// errUnnumbered means that only STATUS has reported a mod-sequence. Dovecot does so with INDEX=MEMORY.
var errUnnumbered = errors.New("the mailbox has a mod-sequence in STATUS, but none in SELECT")

// at returns the latest state that the server has reported. It is zero before the first answer.
func (n *nativeSource) at() nativeState {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.state
}

// syncer returns the syncer of the mailbox's watcher, or nil if there is none.
func (n *nativeSource) syncer() *nativeSyncer {
	w := n.box.currentWatcher()
	if w == nil {
		return nil
	}
	f, _ := w.syncer.(*nativeSyncer)
	return f
}

// newSyncer implements changeSource.
func (n *nativeSource) newSyncer() syncer { return &nativeSyncer{n: n} }

// startWatcherAt lets a new watcher begin at the state that a tracker has just read. So it publishes
// all later changes, and need not select the mailbox again.
func (n *nativeSource) startWatcherAt(s *imapclient.Select) {
	if f := n.syncer(); f != nil {
		f.startAt(Known{UIDValidity: s.UIDValidity, ModSeq: s.HighestModSeq, UIDNext: s.UIDNext})
	}
}

// check returns an error if s shows that the mailbox was replaced, or has no mod-sequences.
func (n *nativeSource) check(s *imapclient.Select) error {
	switch {
	case s.UIDValidity != n.box.uidValidity:
		return ErrUIDValidity
	case s.NoModSeq && n.at().modseq == 0:
		return errUnnumbered
	case s.NoModSeq || s.HighestModSeq == 0:
		return ErrNoModSeq
	}
	return nil
}

// Number of attempts, and pause between them, while the server answers with an old state.
const (
	behindTries = 15
	behindPause = 20 * time.Millisecond
)

// read calls ask for the mailbox's state, and records it. If the server consists of several processes
// or machines, some may know changes a moment later than others. So read repeats the call while the
// state is older than the known one. If it stays so, the server has lost its index or was restored, and
// the error is ErrBackwards.
func (n *nativeSource) read(ctx context.Context, ask func() (*imapclient.Select, error)) (*imapclient.Select, error) {
	known := n.at().modseq
	for try := 1; ; try++ {
		s, err := ask()
		if err == nil && s.HighestModSeq < known {
			err = ErrBackwards
		}
		if err == nil {
			n.record(s)
			return s, nil
		}
		if try == behindTries || err != ErrBackwards && err != errCount {
			return nil, err
		}
		if err := pause.Sleep(ctx, behindPause); err != nil {
			return nil, err
		}
	}
}

// readForTracker is read on a connection of its own. It returns the error for the caller of op.
func (n *nativeSource) readForTracker(
	ctx context.Context, op string, client *clientSelect, ask func(*imapclient.Conn) (*imapclient.Select, error),
) (*imapclient.Select, error) {
	want := n.box.want(n.box.opensReadOnly(client))
	if client != nil {
		want.uidValidity = 0 // the mailbox is selected again, so the watcher's connection is no better
	}
	s, err := n.read(ctx, func() (s *imapclient.Select, err error) {
		err = n.box.session.Run(ctx, want.need(), func(c *imapclient.Conn) error {
			s, err = ask(c)
			return err
		})
		return s, err
	})
	if err != nil {
		return nil, n.box.fault(n.host, op, err)
	}
	n.startWatcherAt(s)
	return s, nil
}

func (n *nativeSource) record(s *imapclient.Select) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if s.HighestModSeq >= n.state.modseq {
		n.state = nativeState{modseq: s.HighestModSeq, messages: s.Exists, uidNext: s.UIDNext}
	}
}

// open selects the mailbox as a client does, with the following commands in the same write. The
// caller must check their results.
func (n *nativeSource) open(ctx context.Context, c *imapclient.Conn, o *opening, following ...imapclient.Command) error {
	o.sel.Mailbox = n.box.name
	o.sel.ReadOnly = n.box.opensReadOnly(o.client)
	if err := o.run(ctx, c, following...); err != nil {
		return err
	}
	n.box.opened(o)
	return n.check(&o.sel)
}
