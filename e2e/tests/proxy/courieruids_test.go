//go:build unix

package proxy

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/courier"
)

// courierWithFiles starts Courier. deliver writes a message into a file of INBOX.
func courierWithFiles(t *testing.T) (address string, deliver func(file, subject string)) {
	config := courier.Config{Users: []string{e2e.User}, Password: e2e.Password, MaxPerIP: courier.PackagedMaxPerIP}
	server, err := courier.Start(t.Context(), config)
	server = e2e.Started(t, server, err, courier.ErrMissing)
	maildir := server.Mail(e2e.User)
	return server.IMAP, func(file, subject string) {
		temporary := filepath.Join(maildir, "tmp", "message")
		e2e.Must(t, os.WriteFile(temporary, []byte("Subject: "+subject+"\n\ntext\n"), 0o644))
		e2e.Must(t, os.Rename(temporary, filepath.Join(maildir, file)))
	}
}

// TestCourierKeepsUIDsAfterExamine: Courier numbers messages without a saved UID by their file names.
func TestCourierKeepsUIDsAfterExamine(t *testing.T) {
	t.Parallel()
	backend, deliver := courierWithFiles(t)
	deliver("new/1700000000.a.mx", "old")
	n := dropInProxy(t, backend, nil)
	c := e2e.RawSession(t, n.IMAP, e2e.User, "SELECT INBOX")
	e2e.RawSession(t, n.IMAP, e2e.User, "EXAMINE INBOX")

	deliver("new/1700000001.z.mx", "spam")
	c.Succeed(t, "NOOP")
	e2e.WantOutput(t, c.Answer(t, "UID FETCH 2 ENVELOPE"), "spam")
	deliver("new/1700000001.b.mx", "contract")
	c.Succeed(t, "NOOP")
	c.Succeed(t, `UID STORE 2 +FLAGS (\Deleted)`)
	c.Succeed(t, "EXPUNGE")

	direct := e2e.RawSession(t, backend, e2e.User, "SELECT INBOX")
	e2e.WantOutput(t, direct.Answer(t, "FETCH 2 ENVELOPE"), "contract")
}

// TestCourierKeepsUIDsDuringStore: one client polls while another marks a large mailbox as read.
func TestCourierKeepsUIDsDuringStore(t *testing.T) {
	t.Parallel()
	const messages = 12_000 // so that the STORE lasts until the node opens a second connection
	backend, deliver := courierWithFiles(t)
	for i := range messages {
		deliver(fmt.Sprintf("cur/%d.M%dP1.mail.example.org:2,", 1700000000+i, i), "mail")
	}
	// In IDLE, Courier would also scan by itself.
	n := dropInProxy(t, backend, map[string]any{"idle": false})
	writer := e2e.RawSession(t, n.IMAP, e2e.User, "SELECT INBOX")
	poller := e2e.RawSession(t, n.IMAP, e2e.User, "SELECT INBOX")
	for _, sign := range []string{"+", "-", "+"} {
		stored := make(chan error, 1)
		go func() {
			_, err := writer.Try("UID STORE 1:* " + sign + `FLAGS.SILENT (\Seen)`)
			stored <- err
		}()
		for len(stored) == 0 {
			if strings.Contains(poller.Answer(t, "NOOP"), "EXPUNGE") {
				t.Error("got EXPUNGE, although nothing was deleted")
			}
		}
		e2e.Must(t, <-stored)
	}

	direct := e2e.RawSession(t, backend, e2e.User, "SELECT INBOX")
	e2e.WantOutput(t, direct.Answer(t, fmt.Sprintf("FETCH %d UID", messages)), fmt.Sprint("UID ", messages))
}
