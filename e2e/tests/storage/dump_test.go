//go:build unix

package storage

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/node"
)

// TestRestoredDump backs up a running node as docs/guides/backup.md says: first the database by
// pg_dump, then the directory of the large messages. A message that is deleted in between is still in
// the restored store.
func TestRestoredDump(t *testing.T) {
	db := e2e.StartPostgres(t)
	settings := func(database, blobs string) node.Settings {
		return node.Settings{"store": {"kind": "postgres", "postgres": map[string]any{"dsn": db.URL(database), "connections": 4, "blobs": blobs}}}
	}
	dir := t.TempDir()
	blobs, copied := filepath.Join(dir, "blobs"), filepath.Join(dir, "copy")
	n := e2e.StartNode(t, settings("postgres", blobs))
	client := e2e.Login(t, n, nil)
	e2e.Append(t, client, "INBOX", e2e.Mail("small"))
	large := e2e.Mail("large") + strings.Repeat("A line of a message that is a file of its own.\r\n", 10_000)
	e2e.Append(t, client, "INBOX", large)

	dump, err := db.Tool("pg_dump", "--format=custom", "postgres").Output()
	if err != nil {
		t.Fatalf("pg_dump: %v", err)
	}
	if out, err := n.Run(t.Context(), "", "mail", "expunge", "--user", e2e.User, "--yes", "ALL"); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	e2e.Append(t, client, "INBOX", e2e.Mail("later")+large)
	if err := os.CopyFS(copied, os.DirFS(blobs)); err != nil {
		t.Fatal(err)
	}

	create, restore := db.Tool("createdb", "restored"), db.Tool("pg_restore", "--dbname=restored")
	restore.Stdin = bytes.NewReader(dump)
	for _, tool := range []*exec.Cmd{create, restore} {
		if out, err := tool.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", tool, err, out)
		}
	}
	restored, err := node.New(e2e.Binary, t.TempDir(), settings("restored", copied))
	if err != nil {
		t.Fatal(err)
	}
	e2e.Serve(t, restored)
	if out, err := restored.Run(t.Context(), "", "check-store", "--deep"); err != nil || !strings.Contains(out, " 0 with lost mail") {
		t.Errorf("check-store: %v\n%s", err, out)
	}
	c := e2e.Login(t, restored, nil)
	if selected, err := c.Select("INBOX", nil).Wait(); err != nil || selected.NumMessages != 2 {
		t.Errorf("INBOX of the restored store: %+v, %v", selected, err)
	}
}
