package contract

import (
	"context"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/base/optional"
	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// MailboxesOf binds remote to a credential, which may be nil. It adds a fallback for each method that
// remote lacks.
func MailboxesOf(remote mailstore.Remote, credential mailbox.Credential) Mailboxes {
	if scoped, ok := remote.(mailstore.CredentialScoped); ok && credential != nil {
		remote = scoped.For(credential)
	}
	if complete, ok := remote.(Mailboxes); ok {
		return complete
	}
	return &adapter{Remote: remote, credential: credential}
}

// MessagesOf adds a fallback for each method that relay lacks.
func MessagesOf(relay mailstore.Relay) Messages {
	if complete, ok := relay.(Messages); ok {
		return complete
	}
	return &adapter{Relay: relay}
}

// WatcherOf returns nil if passer is nil or cannot watch an account. NOTIFY then relies on the event
// bus and on polling.
func WatcherOf(passer mailstore.Passer) mailstore.AccountWatcher {
	if complete, ok := passer.(Passer); ok {
		return complete
	}
	return nil
}

// AskFlags is Answer.AskFlags. It does nothing if the answer cannot report flags.
func AskFlags(answer mailstore.Relayed) {
	if complete, ok := answer.(Answer); ok {
		complete.AskFlags()
	}
}

// Flags is Answer.Flags. sent is false if the answer cannot report flags.
func Flags(answer mailstore.Relayed) (flags mailbox.Flags, sent bool) {
	if complete, ok := answer.(Answer); ok {
		return complete.Flags()
	}
	return mailbox.Flags{}, false
}

// An adapter completes the Remote or the Relay of another program's store. Each method calls the
// store's own method if there is one.
type adapter struct {
	mailstore.Remote // nil in Messages
	mailstore.Relay  // nil in Mailboxes
	credential       mailbox.Credential
}

func (a *adapter) ForwardsSelect() bool {
	_, ok := a.Remote.(SelectForwarder)
	return ok
}

func (a *adapter) BeginSelect(ctx context.Context, writes bool) context.Context {
	if store, ok := a.Remote.(SelectForwarder); ok {
		return store.BeginSelect(ctx, writes)
	}
	return ctx
}

func (a *adapter) FirstUnseen(ctx context.Context) (number, messages uint32) {
	if store, ok := a.Remote.(SelectForwarder); ok {
		return store.FirstUnseen(ctx)
	}
	return 0, 0
}

func (a *adapter) TrackedID(box mailbox.ID) mailbox.ID {
	if store, ok := a.Remote.(TrackingScope); ok {
		return store.TrackedID(box)
	}
	return box
}

func (a *adapter) Owner() uint64 {
	if store, ok := a.Remote.(mailstore.Owned); ok {
		return store.Owner()
	}
	return 0
}

func (a *adapter) Poll(ctx context.Context, box mailbox.ID) (*mailbox.Change, error) {
	if store, ok := a.Remote.(mailstore.Poller); ok {
		return store.Poll(ctx, box)
	}
	return nil, nil // the backend need not be asked
}

func (a *adapter) IsPolled(ctx context.Context, box mailbox.ID) bool {
	if store, ok := a.Remote.(PollReporter); ok {
		return store.IsPolled(ctx, box)
	}
	return false
}

func (a *adapter) IsOutage(command string, err error) bool {
	if store, ok := a.Remote.(OutageReporter); ok {
		return store.IsOutage(command, err)
	}
	return false
}

func (a *adapter) Destination(ctx context.Context, name string) (mailstore.Info, func(), error) {
	if store, ok := a.Remote.(DestinationFinder); ok {
		return store.Destination(ctx, name)
	}
	if info, ok := a.Known(name, false); ok {
		return info, func() {}, nil
	}
	return mailstore.Info{}, nil, ErrNotForwarded
}

func (a *adapter) Appended(ctx context.Context, box mailbox.ID, uid imap.UID) *mailbox.Change {
	if store, ok := a.Remote.(AppendReporter); ok {
		return store.Appended(ctx, box, uid)
	}
	return nil
}

func (a *adapter) MayUseMaster() bool {
	if store, ok := a.Remote.(MasterReporter); ok {
		return store.MayUseMaster()
	}
	return true
}

func (a *adapter) Close(ctx context.Context, box mailbox.ID) (*mailbox.Change, error) {
	if store, ok := a.Remote.(CloseForwarder); ok {
		return store.Close(ctx, box)
	}
	return nil, ErrNotForwarded
}

func (a *adapter) Size(ctx context.Context, box mailbox.ID) (int64, error) {
	if store, ok := a.Remote.(Sizer); ok {
		return store.Size(ctx, box)
	}
	return 0, nil
}

func (a *adapter) NamesWithPrefix(ctx context.Context, prefix string) ([]mailstore.Info, error) {
	if store, ok := a.Remote.(mailstore.PrefixLister); ok {
		return store.NamesWithPrefix(ctx, prefix)
	}
	return a.Names(ctx)
}

func (a *adapter) MayLackModSeqs() bool {
	if store, ok := a.Remote.(ModSeqReporter); ok {
		return store.MayLackModSeqs()
	}
	return true
}

func (a *adapter) ContentKey(box mailbox.ID) uint64 {
	if store, ok := a.Remote.(ContentKeyer); ok {
		return store.ContentKey(box)
	}
	if keyed, ok := a.credential.(optional.KeyedCredential); ok {
		return keyed.Key()
	}
	return a.Owner()
}

func (a *adapter) Clients() int {
	if store, ok := a.Remote.(ClientCounter); ok {
		return store.Clients()
	}
	return 2 // there may be another client
}

func (a *adapter) ClientDelimiter() byte {
	if store, ok := a.Remote.(DelimiterReporter); ok {
		return store.ClientDelimiter()
	}
	return 0
}

func (a *adapter) Alerts(cursor uint32) (texts []string, next uint32) {
	if store, ok := a.Remote.(mailstore.Alerter); ok {
		return store.Alerts(cursor)
	}
	return nil, cursor
}

func (a *adapter) FetchAcross(ctx context.Context, box mailbox.ID, uids, gaps imap.UIDSet, items *imapwire.FetchItems) mailstore.Relayed {
	if store, ok := a.Relay.(SpanFetcher); ok {
		return store.FetchAcross(ctx, box, uids, gaps, items)
	}
	return a.Fetch(ctx, box, uids, items)
}

func (a *adapter) Sort(ctx context.Context, box mailbox.ID, uids imap.UIDSet, criteria []imapwire.SortCriterion) []imap.UID {
	if store, ok := a.Relay.(Sorter); ok {
		return store.Sort(ctx, box, uids, criteria)
	}
	return nil
}

func (a *adapter) Thread(ctx context.Context, box mailbox.ID, uids imap.UIDSet, algorithm imap.ThreadAlgorithm) []byte {
	if store, ok := a.Relay.(Threader); ok {
		return store.Thread(ctx, box, uids, algorithm)
	}
	return nil
}
