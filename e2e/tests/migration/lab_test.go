//go:build unix

package migration

import (
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/internal/migration"
)

const (
	guide  = "../docs/guides/migration.md"
	master = "mover" // as in the guide
)

// A lab is a cluster with the built-in store, in front of the Dovecots "old" and "new". All users begin at old.
type lab struct {
	plan     e2e.Plan
	nodes    []*node.Node
	dovecots map[string]*dovecot.Server
	dir      string
}

// userNames returns the test's user and further ones.
func userNames(n int) []string {
	names := []string{e2e.User}
	for i := 1; i < n; i++ {
		names = append(names, fmt.Sprintf("user%02d@example.org", i))
	}
	return names
}

var measurePauses = flag.Bool("measure-pauses", false, "keep the default limits and the full load, for docs/internals/performance.md")

// startLab starts a lab. Both [[upstream]] tables get the keys in more.
func startLab(t *testing.T, size int, users []string, more map[string]any) *lab {
	t.Helper()
	imap := map[string]any{}
	if more["mode"] != "relay" { // Dovecot 2.3 lacks it, unlike the built-in store
		imap["hide_capabilities"] = []string{"UTF8=ACCEPT"}
	}
	if *measurePauses {
		return startLabWith(t, size, users, more, map[string]any{}, imap)
	}
	// The tests' clients never rest, so each pause lasts for most of the grace period.
	return startLabWith(t, size, users, more, map[string]any{"grace_period": "5s"}, imap)
}

// startDefaultLab is startLab without the keys that old releases refuse.
func startDefaultLab(t *testing.T, size int, users []string, more map[string]any) *lab {
	t.Helper()
	return startLabWith(t, size, users, more, map[string]any{}, map[string]any{})
}

// startLabWith is startLab with these keys in [server] and [imap].
func startLabWith(t *testing.T, size int, users []string, more, server, imap map[string]any) *lab {
	t.Helper()
	l := &lab{dovecots: map[string]*dovecot.Server{}, dir: t.TempDir()}
	upstreams := map[string]any{}
	for name, pattern := range map[string]string{"old": "*@example.org", "new": "*@new.example.org"} {
		c := dovecot.Config{Services: true, Master: master, NoSync: true, Extra: copySettings(t)}
		if more["keep_separator"] == true { // the same as in the built-in store
			c.Extra += "\nnamespace inbox {\n  separator = /\n}"
		}
		d := e2e.StartDovecot(t, c, users...)
		keys := map[string]any{"address": d.IMAP, "tls": "none", "lmtp": d.LMTP, "pop3": d.POP3, "users": []string{pattern}}
		keys["keep_separator"] = false // clients see "/", as in the built-in store
		maps.Copy(keys, more)
		l.dovecots[name] = d
		upstreams[name] = keys
	}
	settings := e2e.OnPostgres(t)
	settings["upstream"] = upstreams
	settings["server"] = server
	imap["max_per_address"] = 1000
	settings["imap"] = imap
	settings["auth"] = map[string]any{"admin_login": true, "password_hash": "scram-sha-256"}
	l.plan = e2e.Plan{Repair: "2s", Spots: e2e.LoopbackSpots(t, size), Settings: settings}
	l.nodes = l.plan.Start(t) // adds the test's user
	e2e.Must(t, l.nodes[0].AddUsers(t.Context(), users[1:], e2e.Password))
	e2e.Administer(t, l.nodes[0], e2e.Password+"\n", "user", "add", master, "--admin", "--password-stdin")
	e2e.WriteFile(t, l.dir, "password", e2e.Password+"\n")
	return l
}

// copySettings returns the guide's settings for the installed Dovecot.
func copySettings(t *testing.T) string {
	series, _ := dovecot.Series() // without Dovecot, the test ends at its start
	marker := "imapc_user = %u"
	if series == "2.4" {
		marker = "imapc_user = %{user}"
	}
	here := strings.NewReplacer("= secret", "= "+e2e.Password, "imapc_ssl = imaps", "imapc_ssl = no")
	return here.Replace(e2e.BlockWith(t, guide, marker))
}

// copier returns the guide's programs for a target as one, without its first line.
func (l *lab) copier(t *testing.T, target string) string {
	doveadm := l.dovecots[target].DoveadmCommand()
	doveconf := slices.Clone(doveadm)
	i := slices.IndexFunc(doveconf, func(word string) bool { return filepath.Base(word) == "doveadm" })
	doveconf[i] = "doveconf"
	pull := e2e.BlockWith(t, guide, "lazy_expunge=migration-kept \\")
	if series, _ := dovecot.Series(); series == "2.4" {
		const options = "-o mail_plugins/lazy_expunge=yes -o lazy_expunge_mailbox=migration-kept"
		pull = strings.Replace(pull, `-o mail_plugins="$plugins,lazy_expunge" -o plugin/lazy_expunge=migration-kept`, options, 1)
	}
	pull = strings.NewReplacer("doveadm", quote(doveadm), "doveconf", quote(doveconf), "/run/lock", l.dir).Replace(pull)
	onTarget := e2e.WriteFile(t, t.TempDir(), "pull-account", pull+"\n")
	here := strings.NewReplacer(
		"#!/bin/sh\n", "",
		`ssh -o BatchMode=yes root@"$IMAPD_TARGET_HOST" /usr/local/sbin/pull-account`, "sh "+quote([]string{onTarget}),
		"mail.example.org", "127.0.0.1",
		"993", e2e.Port(l.nodes[0].IMAP),
	)
	return here.Replace(e2e.BlockWith(t, guide, "IMAPD_TARGET_USER")) + "\n"
}

// quote returns a command line for a shell.
func quote(words []string) string {
	var line strings.Builder
	for _, word := range words {
		line.WriteString("'" + strings.ReplaceAll(word, "'", `'\''`) + "' ")
	}
	return line.String()
}

// script writes a shell script, and returns its path.
func script(t *testing.T, text string) string {
	t.Helper()
	path := e2e.WriteFile(t, t.TempDir(), "script", "#!/bin/sh\nset -e\n"+text)
	e2e.Must(t, os.Chmod(path, 0o700))
	return path
}

// command returns the arguments that migrate users to a target. A later --copy replaces the guide's.
func (l *lab) command(t *testing.T, target string, more ...string) []string {
	args := []string{"migrate", "--to", target, "--master-user", master, "--password-file", filepath.Join(l.dir, "password")}
	if target != "local" {
		args = append(args, "--copy", script(t, l.copier(t, target)))
	}
	return append(args, more...)
}

// tryMigrate runs the command on the first node.
func (l *lab) tryMigrate(t *testing.T, target string, more ...string) ([]migration.Result, error) {
	t.Helper()
	out, err := l.nodes[0].Run(t.Context(), "", append(l.command(t, target, more...), "--json")...)
	var report struct{ Users []migration.Result }
	if jsonErr := json.Unmarshal([]byte(out), &report); jsonErr != nil {
		t.Fatalf("%v; output %q: %v", err, out, jsonErr)
	}
	return report.Users, err
}

// migrate is tryMigrate for users who must all be migrated.
func (l *lab) migrate(t *testing.T, target string, more ...string) []migration.Result {
	t.Helper()
	results, err := l.tryMigrate(t, target, more...)
	for _, r := range results {
		if r.Outcome != migration.Migrated {
			t.Fatalf("got %+v, want the outcome migrated; %v", r, err)
		}
	}
	e2e.Must(t, err)
	return results
}

// wantRefusal runs a migration of one user that must fail with a text.
func (l *lab) wantRefusal(t *testing.T, text, target string, more ...string) migration.Result {
	t.Helper()
	results, err := l.tryMigrate(t, target, more...)
	if err == nil || !strings.Contains(results[0].Error, text) {
		t.Fatalf("got %+v and %v, want a failure with %q", results[0], err, text)
	}
	return results[0]
}

// empty removes the mail of a user on a Dovecot.
func (l *lab) empty(t *testing.T, name, user string) {
	t.Helper()
	local, _, _ := strings.Cut(user, "@")
	maildir := l.dovecots[name].Mail(local)
	e2e.Must(t, os.RemoveAll(maildir))
}
