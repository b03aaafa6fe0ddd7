//go:build unix

package migration

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e"
)

// TestMigrateLarge moves a user with 50,000 messages in INBOX, who gets mail and changes it meanwhile. The
// pauses are logged, since they depend on the machine's load.
func TestMigrateLarge(t *testing.T) {
	e2e.SkipIfShort(t)
	const messages = 50_000
	maildir := t.TempDir()
	for _, name := range []string{"cur", "new", "tmp"} {
		e2e.Must(t, os.Mkdir(filepath.Join(maildir, name), 0o700))
	}
	for i := range messages {
		text := e2e.Mail(fmt.Sprint("old", i)) + strings.Repeat("Some text.\r\n", 300+i%100)
		e2e.WriteFile(t, filepath.Join(maildir, "cur"), fmt.Sprintf("%d.M1.test:2,S", 1_700_000_000+i), text)
	}
	for _, target := range []string{"local", "new"} {
		t.Run(target, func(t *testing.T) {
			l := startLab(t, 1, userNames(1), nil)
			e2e.Must(t, l.dovecots["old"].SetMail("ada", maildir))
			u := &user{name: e2e.User, nodes: l.nodes, mails: map[string]bool{}, flagged: map[int]bool{}, subjects: map[int]string{}}
			stop := work(t, 200*time.Millisecond, u)
			args := []string{u.name}
			if !*measurePauses { // a busy machine needs more than the default
				args = append(args, "--max-pause", "5m")
			}
			results := l.migrate(t, target, args...)
			stop()
			if results[0].Messages < messages {
				t.Errorf("got %d messages, want at least %d", results[0].Messages, messages)
			}
			logPauses(t, target, results)
		})
	}
}
