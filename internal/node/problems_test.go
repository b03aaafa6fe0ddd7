package node

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/status"
)

// TestProblemsOfRetentionAndBackups: the node starts with "6m", and reports it and vanished backups.
func TestProblemsOfRetentionAndBackups(t *testing.T) {
	s, err := Start(t.Context(), load(t, "[store]\ndeleted_retention = '6m'"), Options{Log: zerolog.Nop()})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	folder := t.TempDir()
	for n := range 3 {
		if n == 2 {
			err = os.WriteFile(filepath.Join(folder, "earlier-backups-missing"), nil, 0o600) // as below a bare mount point
		}
		if _, backupErr := s.local.BackUp(t.Context(), folder, 5); err != nil || backupErr != nil {
			t.Fatal(err, backupErr)
		}
	}
	got := s.problems()
	if len(got) != 2 || !strings.Contains(got[0].Text, `"180d"`) || got[1].Kind != status.BackupDamaged {
		t.Errorf("got %+v, want the retention and the backups", got)
	}
}
