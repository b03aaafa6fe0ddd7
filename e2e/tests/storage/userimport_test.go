//go:build unix

package storage

import (
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2/imapclient"
	"golang.org/x/sync/errgroup"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/node"
)

// TestUserImport imports many users from Dovecot, with password hashes of many schemes. The users
// log in with their old passwords, which replaces the hashes, and then log in again.
func TestUserImport(t *testing.T) {
	e2e.Need(t, "doveadm")
	users, perScheme := 2000, 4
	if testing.Short() {
		users, perScheme = 30, 1
	}
	schemes := strings.Fields("BLF-CRYPT SHA512-CRYPT SHA256-CRYPT SSHA SSHA256 SSHA512 SHA SHA256 SHA512 MD5-CRYPT PBKDF2 SCRAM-SHA-256 PLAIN ARGON2ID ARGON2I")
	const cheap = 13 // the other schemes take long to verify, so few users have them
	var passwords, hashes []string
	for i := range perScheme * len(schemes) {
		passwords = append(passwords, fmt.Sprintf("pass word %d é", i))
		out, err := exec.CommandContext(t.Context(), "doveadm", "pw", "-s", schemes[i%len(schemes)], "-p", passwords[i]).Output()
		if err != nil {
			t.Fatalf("doveadm: %v", err)
		}
		hashes = append(hashes, strings.TrimSpace(string(out)))
	}
	name := func(i int) string { return fmt.Sprintf("user%d@example.org", i) }
	kind := func(i int) int {
		k := i % len(hashes)
		if k%len(schemes) >= cheap && i > 10*len(schemes) {
			return k - cheap
		}
		return k
	}
	var file strings.Builder
	for i := range users {
		fmt.Fprintf(&file, "%s:%s:5000:5000::/home/%d::userdb_quota_rule=*:storage=1G\n", name(i), hashes[kind(i)], i)
	}
	list := e2e.WriteFile(t, t.TempDir(), "users", file.String())

	n := e2e.StartNode(t, node.Settings{"auth": {"argon2_memory": "1MiB", "argon2_time": 1}})
	start := time.Now()
	out, err := n.Run(t.Context(), "", "user", "import", list)
	if err != nil || !strings.HasPrefix(out, fmt.Sprintf("%d users: %[1]d added", users)) {
		t.Fatalf("%s%v", out, err)
	}
	t.Logf("imported in %v", time.Since(start))

	login := func(i int, password string) error {
		c, err := imapclient.DialInsecure(n.IMAP, nil)
		if err != nil {
			return err
		}
		defer c.Close()
		return c.Login(name(i), password).Wait()
	}
	loginAll := func() {
		t.Helper()
		start := time.Now()
		var clients errgroup.Group
		clients.SetLimit(16)
		for i := range users {
			clients.Go(func() error {
				if err := login(i, passwords[kind(i)]); err != nil {
					return fmt.Errorf("%s, %s: %w", name(i), schemes[kind(i)%len(schemes)], err)
				}
				return nil
			})
		}
		if err := clients.Wait(); err != nil {
			t.Fatal(err)
		}
		t.Logf("all logged in within %v", time.Since(start))
	}
	if err := login(1, hashes[1]); err == nil {
		t.Error("a hash is accepted as the password")
	}
	loginAll()
	out, err = n.Run(t.Context(), "", "user", "export", "--format", "passwd-file")
	if renewed := strings.Count(out, "@example.org:{ARGON2ID}$argon2id$v=19$m=1024,t=1,p=1$"); err != nil || renewed != users+1 { // all imported users and the node's first user
		t.Errorf("%d hashes were renewed, %v", renewed, err)
	}
	if log := n.Log(); strings.Contains(log, "pass word") || strings.Contains(log, hashes[0]) {
		t.Error("the log has a password or hash")
	}
	if err := errors.Join(n.Close(), n.Start(t.Context())); err != nil { // the restart clears the cache of verified logins
		t.Fatal(err)
	}
	loginAll()
}
