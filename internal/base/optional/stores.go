package optional

import (
	"context"

	"github.com/starling-mail/starling/mailbox"
)

// A SourcedFeed is a cluster.Feed of a database that all nodes are meant to share. A node on a copy of that
// database has the same mailboxes and ModSeqs, so only the source tells its events from true ones.
type SourcedFeed interface {
	// Source identifies the running database, or is 0 if there is none. It does not block.
	Source() uint64
	// IsExternal reports whether an event concerns something outside the database, so that no feed
	// has it. It does not block.
	IsExternal(*mailbox.Event) bool
}

// ReplaceableBlobs is a blob store that notices if its directory was replaced, also by a copy with the marker.
type ReplaceableBlobs interface{ Replaced() bool }

// RemoteBlobs is a blob store that takes a request for each check.
type RemoteBlobs interface{ Remote() }

// A CredentialFinder is a routed.Upstream whose requests must name a credential.
type CredentialFinder interface {
	ForMailbox(ctx context.Context, box mailbox.ID) (_ context.Context, ok bool)
}

// A ChangeReader is a imapimport.Store that tells the changes of a mailbox.
type ChangeReader interface {
	// ChangesSince returns the changes after a mod-sequence, or nil if they are not known.
	ChangesSince(ctx context.Context, box mailbox.ID, since mailbox.ModSeq) (*mailbox.Change, error)
}

// A RoutedStore has accounts on backends, which it reads only with a credential.
type RoutedStore interface {
	ForMailbox(ctx context.Context, account mailbox.AccountID, box mailbox.ID) (_ context.Context, ok bool)
}

// A MailboxRemover is a imapimport.Store that can remove mailboxes and subscriptions.
type MailboxRemover interface {
	Delete(ctx context.Context, name string) error
	Unsubscribe(ctx context.Context, name string) error
}

// A BytesScanner is a destination for a column of SQLite that takes the column's bytes.
type BytesScanner interface {
	ScanBytes(b []byte) error
}

// An IdentifiedDatabase is a database that all nodes must share. An embedded store is none.
type IdentifiedDatabase interface {
	Identity(context.Context) (string, error)
}
