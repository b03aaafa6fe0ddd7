//go:build unix

package postgres

import (
	"bufio"
	"fmt"
	"os"
	osexec "os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/blob/fs"
	"github.com/starling-mail/starling/mailbox"
)

// TestStalledNode suspends a process that has locked a mailbox in a transaction. Other nodes must
// not wait longer than StallTimeout. When the process continues, it must repeat its transaction.
func TestStalledNode(t *testing.T) {
	if url := os.Getenv("STARLING_TEST_STALL_URL"); url != "" {
		stall(t, url)
		return
	}
	o := Options{URL: database(t), Timeout: time.Hour, MaintainEvery: time.Hour}
	folder := t.TempDir()
	o.Blobs = blobsIn(t, folder)
	s := open(t, o)
	_, inbox := addAccount(t, s, "ada")
	uid := add(t, s, inbox, mail(1, 100))

	node := osexec.CommandContext(t.Context(), os.Args[0], "-test.run", "^TestStalledNode$")
	node.Env = append(os.Environ(), "STARLING_TEST_STALL_URL="+o.URL, "STARLING_TEST_STALL_BLOBS="+folder, "STARLING_TEST_STALL_BOX="+inbox.String())
	node.Stderr = os.Stderr
	out, err := node.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := node.Start(); err != nil {
		t.Fatal(err)
	}
	defer node.Process.Kill()
	if _, err := bufio.NewReader(out).ReadString('\n'); err != nil {
		t.Fatal(err)
	}
	// This is far below Timeout, so only StallTimeout can free the mailbox in time.
	deadline := time.AfterFunc(time.Minute, func() {
		t.Error("the stopped node still locks the mailbox")
		node.Process.Kill()
	})
	defer deadline.Stop()
	if next := add(t, s, inbox, mail(2, 100)); next != uid+1 {
		t.Errorf("UID %d after %d", next, uid)
	}
	if err := node.Process.Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	if err := node.Wait(); err != nil {
		t.Fatal(err)
	}
	var p mailstore.Page
	if err := s.Page(t.Context(), inbox, imap.UIDSet{{Start: uid, Stop: uid}}, mailstore.FieldFlags, 1, &p); err != nil {
		t.Fatal(err)
	}
	if len(p.Rows) != 1 || p.Rows[0].Flags.System == 0 {
		t.Errorf("the stopped node's change is missing: %+v", p.Rows)
	}
}

func blobsIn(t *testing.T, folder string) *fs.Store {
	files, err := fs.OS(folder)
	if err != nil {
		t.Fatal(err)
	}
	b, err := fs.Open(files)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// stall runs in the process that TestStalledNode starts. The process suspends itself when it has
// locked the mailbox.
func stall(t *testing.T, url string) {
	s := open(t, Options{URL: url, Blobs: blobsIn(t, os.Getenv("STARLING_TEST_STALL_BLOBS")), Timeout: time.Hour, MaintainEvery: time.Hour})
	id, err := mailbox.ParseID(os.Getenv("STARLING_TEST_STALL_BOX"))
	if err != nil {
		t.Fatal(err)
	}
	stopped := false
	if err := s.write(t.Context(), &request{op: "stall", boxes: []mailbox.ID{id}, reads: true, run: func(tx *tx) error {
		if _, err := tx.box("stall", id); err != nil {
			return err
		}
		if !stopped {
			stopped = true
			fmt.Println("locked")
			if err := syscall.Kill(os.Getpid(), syscall.SIGSTOP); err != nil {
				return err
			}
		}
		tx.Exec(`UPDATE messages SET flags = 1 WHERE (account, box) = (SELECT account, box FROM mailboxes WHERE id = $1)`, id[:])
		return nil
	}}); err != nil {
		t.Fatal(err)
	}
}
