package upstream

import (
	"context"
	"sync"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// A nativeSyncer finds the changes since the known mod-sequence. New flags are usually complete in
// the unsolicited responses. For other changes it asks the server.
type nativeSyncer struct {
	n *nativeSource

	// The reports since the last resync. Only the watcher's goroutine uses these fields.
	rows    []imapclient.Row
	counted bool // they have EXISTS
	mustAsk bool // they have more than the rows

	mu    sync.Mutex
	known Known
}

// maxReportedRows limits nativeSyncer.rows.
const maxReportedRows = maxBacklog

func (f *nativeSyncer) begin(ctx context.Context, c *imapclient.Conn) (*mailbox.Change, error) {
	return f.refresh(ctx, c, allChanges, nil)
}

// continueOn reports whether the syncer can do without begin on a connection whose responses it has
// missed, and whether it must then refresh.
func (f *nativeSyncer) continueOn(c *imapclient.Conn) (possible, behind bool) {
	known := f.at().modseq
	reported := f.n.reportedOn(c)
	if known == 0 || reported < known {
		return false, false
	}
	f.mustAsk = f.mustAsk || f.counted || reported > known
	return true, f.mustAsk
}

func (f *nativeSyncer) update(u imapclient.Update) bool {
	switch {
	case u.Kind == imapclient.Fetched && u.Row.ModSeq != 0 && u.Row.ModSeq <= f.at().modseq:
		return false // a client on this node has written it
	case u.Kind == imapclient.Fetched && len(f.rows) < maxReportedRows:
		f.rows = append(f.rows, u.Row)
	case u.Kind == imapclient.Exists:
		f.counted = true
	case u.Kind == imapclient.Fetched, u.Kind == imapclient.Expunged:
		f.mustAsk = true
	case u.Kind == imapclient.Vanished && !u.Earlier, u.Kind == imapclient.Notice && u.Code == "UIDVALIDITY":
		f.mustAsk = true
	default:
		return false
	}
	return true
}

func (f *nativeSyncer) refresh(ctx context.Context, c *imapclient.Conn, scope refreshScope, written imap.UIDSet) (*mailbox.Change, error) {
	rows, counted, mustAsk := f.rows, f.counted, f.mustAsk
	f.rows = nil
	f.counted = false
	f.mustAsk = false
	if scope == reportedChanges && !mustAsk && !counted && len(rows)+len(written) == 0 {
		return nil, nil
	}
	f.mu.Lock()
	known := f.known
	f.mu.Unlock()

	s, err := f.n.read(ctx, func() (s *imapclient.Select, err error) {
		reported := f.n.reportedOn(c)
		switch {
		case scope == allChanges || reported < f.n.at().modseq:
		case reported == known.ModSeq && len(written) == 0:
			return f.n.reportedState(c), nil
		case !mustAsk && !counted && areAllChanges(rows, known, reported),
			!mustAsk && counted && f.includeNewMessages(rows, known, c):
			s = f.n.reportedState(c)
			s.Changed = rows
		default:
			s, err = f.n.fetchChanges(ctx, c, known.ModSeq)
		}
		if s != nil || err != nil {
			return s, err
		}
		return f.selectAgain(ctx, c, known)
	})
	if err != nil {
		f.mustAsk = true
		return nil, err
	}
	if known.ModSeq == 0 { // s has no changes, and a tracker may have set an earlier state meanwhile
		f.startAt(Known{UIDValidity: s.UIDValidity, ModSeq: s.HighestModSeq, UIDNext: s.UIDNext})
		if f.at().modseq < s.HighestModSeq {
			return f.refresh(ctx, c, scope, nil)
		}
	}
	return f.advance(s)
}

// areAllChanges reports whether rows have new flags of known messages for each mod-sequence after the
// known one, up to upTo. Then no other change can lie between them.
func areAllChanges(rows []imapclient.Row, known Known, upTo mailbox.ModSeq) bool {
	found := map[mailbox.ModSeq]bool{}
	for _, r := range rows {
		if r.UID == 0 || r.UID >= known.UIDNext || !r.HasFlags || r.ModSeq == 0 || r.ModSeq > upTo {
			return false
		}
		if r.ModSeq > known.ModSeq {
			found[r.ModSeq] = true
		}
	}
	return len(found) > 0 && known.ModSeq+mailbox.ModSeq(len(found)) == upTo
}

// includeNewMessages is areAllChanges after EXISTS. The rows must also have each new message.
func (f *nativeSyncer) includeNewMessages(rows []imapclient.Row, known Known, c *imapclient.Conn) bool {
	added := map[imap.UID]bool{}
	for _, r := range rows {
		if r.UID >= known.UIDNext {
			added[r.UID] = true
		}
	}
	before := f.n.at()
	hasAll := before.modseq == known.ModSeq && before.messages+uint32(len(added)) == c.Exists()
	return hasAll && areAllChanges(rows, Known{ModSeq: known.ModSeq, UIDNext: c.UIDNext()}, f.n.reportedOn(c))
}

// selectAgain selects the mailbox, for changes if it was selected so before.
func (f *nativeSyncer) selectAgain(ctx context.Context, c *imapclient.Conn, known Known) (*imapclient.Select, error) {
	name := f.n.box.name
	s := &imapclient.Select{Mailbox: name, ReadOnly: !isWritable(c, name)}
	if known.ModSeq > 0 {
		s.Since = known.Since()
	}
	if err := c.Do(ctx, s); err != nil {
		return nil, err
	}
	return s, f.n.check(s)
}

// advance makes s the known state, and returns the Change from the previous one, or nil. The effect of a
// client's command may have raised the known mod-sequence since the request.
func (f *nativeSyncer) advance(s *imapclient.Select) (change *mailbox.Change, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.known.ModSeq > 0 && s.HighestModSeq > f.known.ModSeq {
		change, err = f.n.box.Delta(f.known, s, nil)
		if err != nil {
			return nil, err
		}
	}
	f.known = Known{
		UIDValidity: s.UIDValidity,
		ModSeq:      max(s.HighestModSeq, f.known.ModSeq),
		UIDNext:     max(s.UIDNext, f.known.UIDNext),
	}
	return change, nil
}

// startAt sets the known state, unless there is one.
func (f *nativeSyncer) startAt(known Known) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.known.ModSeq == 0 {
		f.known = known
	}
}

// claim reports whether the caller must publish an effect, because it is the syncer's next change.
// behind means that the syncer has to publish earlier changes first, and will include the effect.
func (f *nativeSyncer) claim(effect *mailbox.Change) (claimed, behind bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.known.ModSeq == effect.Prev {
		f.known.ModSeq = effect.ModSeq
		return true, false
	}
	return false, f.known.ModSeq < effect.Prev
}

func (f *nativeSyncer) at() progress {
	f.mu.Lock()
	defer f.mu.Unlock()
	return progress{f.n.box.Line, f.known.ModSeq}
}
