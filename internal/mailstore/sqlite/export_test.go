package sqlite

import "context"

// keepBackups is the number of backups that Backup keeps in a directory.
const keepBackups = 30

// Backup is like BackUp, and keeps the last 30 backups of the directory.
func (s *Store) Backup(ctx context.Context, dir string) error {
	_, err := s.BackUp(ctx, dir, keepBackups)
	return err
}
