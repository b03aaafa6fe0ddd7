package dovecot

import (
	"context"
	"os"
	"path/filepath"
	"time"

	"github.com/starling-mail/starling/internal/base/pause"
)

// SetMasterPassword changes the password of the master user, and waits until Dovecot has read it.
// Sessions stay open.
func (s *Server) SetMasterPassword(ctx context.Context, master, password string) error {
	file := filepath.Join(filepath.Dir(s.file), "masters")
	err := os.WriteFile(file, []byte(usersFile([]string{master}, password)), 0o644)
	if err != nil {
		return err
	}
	return pause.Sleep(ctx, passwdFileCheck)
}

// passwdFileCheck exceeds the second for which Dovecot does not look at a file again.
const passwdFileCheck = 1100 * time.Millisecond
