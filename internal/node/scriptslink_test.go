package node

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rs/zerolog"
)

// TestScriptsLink: a node neither passes its check nor starts while Dovecot's scripts await their import.
func TestScriptsLink(t *testing.T) {
	c := load(t, "")
	if err := Check(c); err != nil {
		t.Fatal(err)
	}
	if err := os.MkdirAll(c.Server.DataDir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink("/not/mounted", filepath.Join(c.Server.DataDir, ScriptsLink)); err != nil {
		t.Fatal(err)
	}
	s, startErr := Start(t.Context(), c, Options{Log: zerolog.Nop()})
	if startErr == nil {
		s.Close()
	}
	for _, err := range []error{Check(c), startErr} {
		if err == nil || !strings.Contains(err.Error(), "imapd sieve import /not/mounted") {
			t.Errorf("got %v", err)
		}
	}
}
