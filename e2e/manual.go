//go:build unix

package e2e

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/testsupport/docstest"
)

// PublicFolder returns a temporary directory that Dovecot's system users can enter, unlike t.TempDir.
func PublicFolder(t *testing.T) string {
	dir, err := os.MkdirTemp("", "snippet")
	Must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	Must(t, os.Chmod(dir, 0o755))
	return dir
}

// BlockWith returns the first block of a page that contains a text.
func BlockWith(t *testing.T, page, text string) string {
	t.Helper()
	blocks := docstest.Blocks(t, page)
	i := slices.IndexFunc(blocks, func(b docstest.Block) bool { return strings.Contains(b.Text, text) })
	if i < 0 {
		t.Fatalf("%s has no example with %q", page, text)
	}
	return blocks[i].Text
}
