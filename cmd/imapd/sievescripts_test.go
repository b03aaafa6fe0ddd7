package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/setup"
)

// TestServerKnowsOfSieve: the link is enough, because the server may not enter its target.
func TestServerKnowsOfSieve(t *testing.T) {
	dataDir := t.TempDir()
	c := config.Default()
	c.Server.DataDir = dataDir
	if setup.Scripts(c, "") != nil {
		t.Error("Sieve is set up in an empty directory")
	}
	if err := setup.LinkScripts(dataDir, filepath.Join(dataDir, "unreachable")); err != nil {
		t.Fatal(err)
	}
	if setup.Scripts(c, "") == nil {
		t.Error("the link is not noticed")
	}
}

// TestLeftScripts: a command moves the scripts that the console has had to leave, except those of a name
// that has a user again.
func TestLeftScripts(t *testing.T) {
	dataDir, root := t.TempDir(), t.TempDir()
	a := &app{configFile: filepath.Join(dataDir, "config.toml"), stderr: io.Discard}
	text := fmt.Sprintf(`server.data_dir = %q
tls.certificates = []
auth = { argon2_memory = "8KiB", argon2_time = 1 }
listen = [{ address = "unix:lmtp.sock", protocol = "lmtp" }]`, dataDir)
	sam, ada := filepath.Join(root, "example.org/sam"), filepath.Join(root, "example.org/ada")
	err := errors.Join(os.WriteFile(a.configFile, []byte(text), 0o600), setup.LinkScripts(dataDir, root),
		os.MkdirAll(sam, 0o700), os.MkdirAll(ada, 0o700))
	if err != nil {
		t.Fatal(err)
	}
	defer a.endControl()
	_, added := a.do(admin.NewUser{Name: "ada@example.org", Password: "password1"})
	_, noted := a.do(admin.LeftScripts{Add: map[string]string{"sam@example.org": "1", "ada@example.org": "2"}})
	if err := errors.Join(added, noted, a.setAsideFormerScripts("sam@example.org")); err != nil {
		t.Fatal(err)
	}
	left, err := a.do(admin.LeftScripts{})
	if exists(sam) || !exists(ada) || len(left) > 0 || err != nil {
		t.Errorf("got scripts of sam: %v, of ada: %v, the list %v, %v; want only those of ada", exists(sam), exists(ada), left, err)
	}
}

// TestLockNamesDovecotSessions: Starling cannot close the sessions of the Dovecot that filters mail.
func TestLockNamesDovecotSessions(t *testing.T) {
	for _, hasSieve := range []bool{false, true} {
		dataDir := t.TempDir()
		var stderr strings.Builder
		a := &app{configFile: filepath.Join(dataDir, "config.toml"), stderr: &stderr}
		text := fmt.Sprintf(`server.data_dir = %q
tls.certificates = []
listen = [{ address = "unix:lmtp.sock", protocol = "lmtp" }]`, dataDir)
		err := os.WriteFile(a.configFile, []byte(text), 0o600)
		if hasSieve {
			err = errors.Join(err, setup.LinkScripts(dataDir, t.TempDir()))
		}
		if err != nil {
			t.Fatal(err)
		}
		a.warnAfterLock("ada@example.org")
		a.endControl()
		if strings.Contains(stderr.String(), "doveadm kick ada@example.org") != hasSieve {
			t.Errorf("with Sieve %t: got %q", hasSieve, stderr.String())
		}
	}
}
