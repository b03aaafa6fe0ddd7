package imapserver_test

import (
	"bytes"
	"context"
	"io"
	"math"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A fakeBackend is a complete mailstore.Backend whose server is a fakeUpstream. A test sets the parts that
// its commands reach.
type fakeBackend struct {
	source   fetchSource
	searcher mailstore.Searcher
	receiver mailstore.Receiver // nil: the store
	passer   *passer            // nil: the server knows no further commands

	trackedID func(mailbox.ID) mailbox.ID // nil: the same ID
}

// A fetchSource answers FETCH.
type fetchSource interface {
	Fetch(ctx context.Context, box mailbox.ID, uids imap.UIDSet, items *imapwire.FetchItems) mailstore.Relayed
}

// withoutFlags has the methods of a mailstore.Relayed whose server never sends flags.
type withoutFlags struct{}

func (withoutFlags) AskFlags()                    {}
func (withoutFlags) Flags() (mailbox.Flags, bool) { return mailbox.Flags{}, false }

// A boundBackend is a fakeBackend for one login.
type boundBackend struct {
	*fakeBackend
	store   mailstore.Store
	account mailbox.AccountID
}

func (f *fakeBackend) bind(store mailstore.Store, account mailbox.AccountID) mailstore.Backend {
	return &boundBackend{fakeBackend: f, store: store, account: account}
}

// A fakeSelection is a SELECT whose answer has no UNSEEN.
type fakeSelection struct {
	mailstore.ChangeReader
	backend *boundBackend
}

func (s fakeSelection) Find(ctx context.Context, name string) (mailstore.Info, error) {
	return s.backend.store.Lookup(ctx, s.backend.account, name)
}

func (fakeSelection) FirstUnseen() (number, messages uint32) { return 0, 0 }

func (b *boundBackend) BeginSelect(bool) mailstore.Selection { return fakeSelection{b.store, b} }

func (*boundBackend) CachedMailbox(string, bool) (mailstore.Info, bool) {
	return mailstore.Info{}, false
}
func (*boundBackend) PermanentFlags(mailbox.ID) ([]imap.Flag, bool)                     { return nil, false }
func (*boundBackend) IsPolled(context.Context, mailbox.ID) bool                         { return false }
func (*boundBackend) AwaitAppend(context.Context, mailbox.ID, imap.UID) *mailbox.Change { return nil }
func (*boundBackend) PollInterval() time.Duration                                       { return time.Minute }
func (*boundBackend) MayLackModSeqs() bool                                              { return true }
func (*boundBackend) ClientDelimiter() byte                                             { return 0 }
func (*boundBackend) ContentKey(mailbox.ID) uint64                                      { return 0 }
func (*boundBackend) Clients() int                                                      { return 2 }
func (*boundBackend) MayUseMaster() bool                                                { return false }
func (*boundBackend) Alerts(cursor uint32) ([]string, uint32)                           { return nil, cursor }
func (*boundBackend) IsOutage(string, error) bool                                       { return false }
func (b *boundBackend) Writer(mailbox.ID) mailstore.Writer                              { return b.store }

func (b *boundBackend) TrackedID(box mailbox.ID) mailbox.ID {
	if b.trackedID == nil {
		return box
	}
	return b.trackedID(box)
}

func (b *boundBackend) Poll(ctx context.Context, box mailbox.ID) (*mailbox.Change, error) {
	s, err := b.store.Snapshot(ctx, box)
	if err != nil {
		return nil, err
	}
	return &mailbox.Change{Mailbox: box, Account: b.account, Line: s.Line, ModSeq: s.ModSeq, Truncated: true}, nil
}

func (b *boundBackend) PollSelected(ctx context.Context, box mailbox.ID) *mailbox.Change {
	change, _ := b.Poll(ctx, box)
	return change
}

func (*boundBackend) WatchAccount(_ context.Context, _ mailstore.Interest, changed func(string)) (func(), error) {
	changed("")
	return func() {}, nil
}

func (b *boundBackend) NamesWithPrefix(ctx context.Context, _ string) ([]mailstore.Info, error) {
	return b.store.List(ctx, b.account)
}

func (b *boundBackend) Size(ctx context.Context, box mailbox.ID) (int64, error) {
	s, err := b.store.Snapshot(ctx, box)
	if err != nil {
		return 0, err
	}
	return s.Counts.Size, nil
}

func (b *boundBackend) Fetch(ctx context.Context, box mailbox.ID, uids, _ imap.UIDSet, items *imapwire.FetchItems) mailstore.Relayed {
	return b.source.Fetch(ctx, box, uids, items)
}

func (b *boundBackend) Search(ctx context.Context, box mailbox.ID, uids imap.UIDSet, key imapwire.SearchKey) (imap.UIDSet, error) {
	return b.searcher.Search(ctx, box, uids, key)
}

// Sort and Thread leave the work to the caller, as for a server without these extensions.
func (*boundBackend) Sort(context.Context, mailbox.ID, imap.UIDSet, []imapwire.SortCriterion) []imap.UID {
	return nil
}

func (*boundBackend) Thread(context.Context, mailbox.ID, imap.UIDSet, imap.ThreadAlgorithm) []byte {
	return nil
}

func (b *boundBackend) Receive(ctx context.Context, r io.Reader, limit int64) (mailstore.Draft, error) {
	if b.receiver != nil {
		return b.receiver.Receive(ctx, r, limit)
	}
	return b.store.Receive(ctx, r, limit)
}

func (b *boundBackend) Destination(ctx context.Context, name string) (mailstore.Info, func(), error) {
	info, err := b.store.Lookup(ctx, b.account, name)
	return info, func() {}, err
}

func (b *boundBackend) ExpungeOnClose(ctx context.Context, box mailbox.ID) (*mailbox.Change, error) {
	return b.store.Expunge(ctx, box, imap.UIDSet{{Start: 1, Stop: math.MaxUint32}})
}

func (b *boundBackend) Capabilities() imap.CapSet {
	if b.passer == nil {
		return imap.CapSet{imap.CapIMAP4rev1: {}}
	}
	return b.passer.Capabilities()
}

func (b *boundBackend) Pass(_ context.Context, command mailstore.Passed, w io.Writer) (mailstore.PassedReply, error) {
	if b.passer == nil {
		return mailstore.PassedReply{Type: imap.StatusResponseTypeBad, Text: "unknown command"}, nil
	}
	return b.passer.Pass(command, w)
}

// The methods of mailstore.Batcher take only the first request.

func firstOnly[T any](value T, err error) []mailstore.Result[T] {
	return []mailstore.Result[T]{{Value: value, Err: err}}
}

func (b *boundBackend) LookupAll(ctx context.Context, requests []mailstore.LookupRequest) []mailstore.Result[mailstore.Info] {
	return firstOnly(b.store.Lookup(ctx, b.account, requests[0].Name))
}

func (b *boundBackend) PassAll(ctx context.Context, requests []mailstore.Passed) []mailstore.Result[mailstore.PassedAnswer] {
	var responses bytes.Buffer
	reply, err := b.Pass(ctx, requests[0], &responses)
	return firstOnly(mailstore.PassedAnswer{Responses: responses.Bytes(), Reply: reply}, err)
}

func (b *boundBackend) FetchAll(ctx context.Context, box mailbox.ID, requests []mailstore.FetchRequest) ([]mailstore.Relayed, func()) {
	r := requests[0]
	return []mailstore.Relayed{b.Fetch(ctx, box, r.UIDs, r.Gaps, r.Items)}, func() {}
}

func (b *boundBackend) StoreAll(ctx context.Context, box mailbox.ID, requests []mailstore.StoreRequest) []mailstore.Result[mailstore.Flagged] {
	return firstOnly(b.store.UpdateFlags(ctx, box, requests[0].UIDs, requests[0].Update))
}

func (b *boundBackend) CopyAll(ctx context.Context, from mailbox.ID, requests []mailstore.CopyRequest) []mailstore.Result[mailstore.Copied] {
	return firstOnly(b.store.Copy(ctx, from, requests[0].To, requests[0].UIDs))
}

func (b *boundBackend) MoveAll(ctx context.Context, from mailbox.ID, requests []mailstore.CopyRequest) []mailstore.Result[mailstore.Copied] {
	return firstOnly(b.store.Move(ctx, from, requests[0].To, requests[0].UIDs))
}

func (b *boundBackend) AppendAll(ctx context.Context, _ mailbox.ID, requests []mailstore.AppendRequest) []mailstore.Result[mailstore.Appended] {
	return firstOnly(b.store.Append(ctx, requests[0].To, requests[0].Messages))
}
