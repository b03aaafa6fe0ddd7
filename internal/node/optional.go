package node

import (
	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/auth/source"
	"github.com/starling-mail/starling/internal/base/optional"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/internal/mailstore/cleanup"
	"github.com/starling-mail/starling/internal/mailstore/postgres"
	"github.com/starling-mail/starling/internal/mailstore/routed"
	"github.com/starling-mail/starling/internal/mailstore/sharded"
	"github.com/starling-mail/starling/internal/mailstore/sqlite"
	"github.com/starling-mail/starling/internal/proxy/upstream"
	"github.com/starling-mail/starling/internal/search"
)

// A blobCounter is a store that keeps bodies as blobs.
type blobCounter interface {
	Blobs() blob.Stats
}

// A cleanerLister is a store that deletes data only with the consent of cleaners.
type cleanerLister interface {
	Cleaners() []*cleanup.Cleaner
}

// A databaseIdentifier is a store that identifies its running database; see cluster.Feed.
type databaseIdentifier interface {
	Source() uint64
}

// A damagedLogLister is a store that sets damaged write-ahead logs aside.
type damagedLogLister interface {
	DamagedLogs() []string
}

// An ignoredFieldLister is a source of users that may have fields which Starling ignores.
type ignoredFieldLister interface {
	Ignored() []string
}

// A databaseStore has the optional methods of all built-in stores.
type databaseStore interface {
	blobCounter
	cleanerLister
	mailstore.Entries
	optional.CleaningStore
	optional.ModSeqRaiser
	optional.NameLister[mailstore.Info]
}

// A serverStore has those of the stores in PostgreSQL.
type serverStore interface {
	databaseStore
	databaseIdentifier
	sharedFiles
	mailstore.RecipientFinder
	optional.FormatChanger
}

// Type assertions find these methods, and would fail silently after a change to one.
var (
	_ databaseStore                            = (*sqlite.Store)(nil)
	_ damagedLogLister                         = (*sqlite.Store)(nil)
	_ optional.OmissionLister                  = (*sqlite.BackupStore)(nil)
	_ serverStore                              = (*postgres.Store)(nil)
	_ serverStore                              = (*sharded.Store)(nil)
	_ ignoredFieldLister                       = (*source.SQL)(nil)
	_ ignoredFieldLister                       = (*source.PasswdFile)(nil)
	_ optional.Rebalancer[admin.RebalanceStep] = adminClients{}
	_ admin.Lockouts                           = adminClients{}
	_ admin.Refusals                           = adminClients{}
	_ admin.UserReporter                       = adminClients{}
	_ admin.MailboxChecker                     = adminClients{}
	_ optional.ConsoleLogins                   = adminClients{}

	_ optional.Unlocker[admin.Selection, admin.Unlocked] = adminClients{}

	_ optional.RoutingStore[auth.Recipient] = deliveryStore{}
	_ optional.DeferringStore               = deliveryStore{}
	_ optional.SourcedStore                 = deliveryStore{}
	_ optional.OutageDetector               = proxyAuth{}
	_ optional.EventSender                  = (*running)(nil)
	_ optional.SourcedFeed                  = feed{}
	_ optional.ReplaceableBlobs             = (*watchedFolder)(nil)
	_ optional.RemoteBlobs                  = bucket{}
	_ optional.IdentifiedDatabase           = (*postgres.Store)(nil)
	_ optional.CredentialFinder             = (*upstream.Store)(nil)
	_ optional.RoutedStore                  = (*routed.Store)(nil)
	_ optional.VersionedSources             = (*source.Set)(nil)
	_ auth.KeyStore                         = (*auth.Authenticator)(nil)
	_ auth.KeyStore                         = recordedAuth{}
	_ mailstore.LearningSearcher            = (*search.Memory)(nil)
	_ mailstore.AttachmentSearcher          = (*search.Searcher)(nil)
)
