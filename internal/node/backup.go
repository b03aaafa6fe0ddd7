package node

import (
	"context"
	"path/filepath"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/cleanup"
	"github.com/starling-mail/starling/internal/mailstore/sqlite"
	"github.com/starling-mail/starling/mailbox"
)

// ErrLostLog is wrapped by the error of BackupFolder.Restore if it has restored all but the last changes.
var ErrLostLog = cleanup.ErrLostLog

// ErrLostRoutes is wrapped by that error if the records of moved and migrated users are missing.
var ErrLostRoutes = sqlite.ErrLostRoutes

// A BackupFolder is a directory with backups of the embedded store.
type BackupFolder interface {
	List() []mailstore.BackupPoint
	Verify(ctx context.Context, report func(fault string)) error
	Vanished() string // one of the faults of Verify, or ""
	Restore(ctx context.Context, at time.Time, dir string) (time.Time, error)
	Close() error
}

func OpenBackups(dir string) (BackupFolder, error) { return sqlite.OpenBackups(dir) }

// UnverifiedBackup is sqlite.UnverifiedBackup.
func UnverifiedBackup(dir string) string { return sqlite.UnverifiedBackup(dir) }

// openBackup implements admin.Service.OpenBackup. Instead of a directory, the path may name a
// configuration file, see openRestored.
func openBackup(ctx context.Context, path string, at time.Time) (mailstore.Store, error) {
	if filepath.Ext(path) == ".toml" {
		return openRestored(ctx, path)
	}
	s, err := sqlite.OpenBackupStore(ctx, path, at)
	if err != nil {
		return nil, err
	}
	return s, nil
}

// openRestored opens a backup of PostgreSQL that was restored into a database of its own. A
// configuration file names this database, and the copy of the large messages.
func openRestored(ctx context.Context, file string) (mailstore.Store, error) {
	c, err := config.Load(file)
	if err != nil {
		return nil, err
	}
	if c.Store.Kind != config.StorePostgres {
		return nil, &mailbox.Error{Kind: mailbox.Cannot, Op: "open backup", Text: file + " does not specify a PostgreSQL database"}
	}
	opener := storeOpener{base: newBase(c, zerolog.Nop()), restored: true}
	return opener.openPostgres(ctx, c)
}

var _ admin.OmissionLister = (*sqlite.BackupStore)(nil)
