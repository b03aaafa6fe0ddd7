package main

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/cluster"
)

// An outcome is the exit code of a command, and a part of its output.
type outcome struct {
	code int
	text string
}

func refused(text string) outcome { return outcome{exitFailure, text} }

var (
	works      = outcome{}
	notRunning = refused("no server")
	forStore   = refused(missingStoreNote)
	emptyStore = outcome{0, missingStoreNote} // scripts may rely on the exit code of earlier releases
)

// proxyCommands has the outcome of each command on a proxy without a store. DIR is the test's
// directory.
var proxyCommands = []struct {
	line             string
	running, stopped outcome
}{
	{"account move ada --to second", forStore, forStore},
	{"account where", emptyStore, emptyStore},
	{"account where ada", forStore, forStore},
	{"acl accept ada bob", forStore, forStore},
	{"acl decline ada bob", forStore, forStore},
	{"acl delete ada INBOX bob", forStore, forStore},
	{"acl group $staff --add ada", forStore, forStore},
	{"acl groups", emptyStore, emptyStore},
	{"acl list ada", forStore, forStore},
	{"acl offers ada", forStore, forStore},
	{"acl set ada INBOX bob lr", forStore, forStore},
	{"auth test ada", refused("imapd check-upstream"), refused("imapd check-upstream")},
	{"auth unlock ada", works, notRunning},
	{"backup DIR/saved", refused("docs/guides/recovery.md"), refused("docs/guides/recovery.md")},
	{"backup list DIR/saved", refused("has no backup"), refused("has no backup")},
	{"backup restore DIR/saved DIR/restored", refused("has no backup"), refused("has no backup")},
	{"backup verify DIR/saved", refused("has no backup"), refused("has no backup")},
	{"check-config", works, works},
	{"check-store", forStore, forStore},
	{"check-upstream --user ada --password-file DIR/password --connections 1", works, works},
	{"cluster keys add DIR/key", refused("in a cluster"), notRunning},
	{"cluster keys list", refused("in a cluster"), notRunning},
	{"cluster keys new", works, works},
	{"cluster keys remove 12345678", refused("in a cluster"), notRunning},
	{"cluster keys use 12345678", refused("in a cluster"), notRunning},
	{"cluster members", refused("in a cluster"), refused("not running")},
	{"cluster rebalance", refused("in a cluster"), refused("not running")},
	{"cluster status", refused("in a cluster"), refused("not running")},
	{"events dead delete --all", works, notRunning},
	{"events dead list", works, notRunning},
	{"events dead redeliver --all", works, notRunning},
	{"events dead show 1", refused("no dead letter"), notRunning},
	{"events groups", works, notRunning},
	{"events lag", works, notRunning},
	{"events pause hook", refused("no such group"), notRunning},
	{"events rebuild hook", refused("no such group"), notRunning},
	{"events remove hook", refused("no such group"), notRunning},
	{"events resume hook", refused("no such group"), notRunning},
	{"events watches", forStore, forStore},
	{"export ada DIR/exported", forStore, forStore},
	{"import ada DIR/mbox", forStore, forStore},
	{"index fix --all", emptyStore, emptyStore},
	{"index rebuild --all", emptyStore, emptyStore},
	{"index status", emptyStore, emptyStore},
	{"index verify --all", emptyStore, emptyStore},
	{"kick ada", works, notRunning},
	{"mail copy --all --to Junk ALL", forStore, forStore},
	{"mail expunge --all --yes ALL", forStore, forStore},
	{"mail fetch --all ALL", forStore, forStore},
	{"mail flag --all --add Junk ALL", forStore, forStore},
	{"mail move --all --to Junk ALL", forStore, forStore},
	{"mail purge --all --yes ALL", emptyStore, emptyStore},
	{"mail restore --all ALL", emptyStore, emptyStore},
	{"mail search --all --deleted ALL", emptyStore, emptyStore},
	{"mail search --all ALL", forStore, forStore},
	{"mail search --user ada ALL", forStore, forStore},
	{"mailbox create team", forStore, forStore},
	{"mailbox seen ada INBOX", forStore, forStore},
	{"mailbox share ada INBOX bob", forStore, forStore},
	{"man DIR/man", works, works},
	{"migrate ada@example.org --to local", refused("has no store"), notRunning},
	{"oauth list", works, works},
	{"oauth login ada", refused("login = \"oauth\""), refused("login = \"oauth\"")},
	{"oauth remove ada", refused("no OAuth grant"), refused("no OAuth grant")},
	{"plan --proxy", works, works},
	{"quota get @example.org", forStore, forStore},
	{"quota get ada", forStore, forStore},
	{"quota list", emptyStore, emptyStore},
	{"quota recount", emptyStore, emptyStore},
	{"quota recount ada", forStore, forStore},
	{"quota set @example.org --storage 1GiB", forStore, forStore},
	{"quota set ada --storage 1GiB", forStore, forStore},
	{"resume-cleanup", forStore, forStore},
	{"sieve activate ada rules", forStore, forStore},
	{"sieve delete ada rules", forStore, forStore},
	{"sieve export DIR/scripts", forStore, forStore},
	{"sieve get ada rules", forStore, forStore},
	{"sieve import DIR", forStore, forStore},
	{"sieve list", emptyStore, emptyStore},
	{"sieve put ada rules -", forStore, forStore},
	{"sieve stop ada", forStore, forStore},
	{"sieve test ada -", forStore, forStore},
	{"status", works, notRunning},
	{"store-format", forStore, forStore},
	{"store-format 2", forStore, forStore},
	{"trace ada --duration 10ms", works, notRunning},
	{"upstream down mail", refused("not in a pool"), notRunning},
	{"upstream drain mail", refused("not in a pool"), notRunning},
	{"upstream list", works, notRunning},
	{"upstream map ada", works, notRunning},
	{"upstream migrations", works, notRunning},
	{"upstream move ada mail", works, notRunning},
	{"upstream status", works, notRunning},
	{"upstream up mail", refused("not in a pool"), notRunning},
	{"upstream weight mail 2", refused("not in a pool"), notRunning},
	{"user add ada --random", forStore, forStore},
	{"user aliases ada", forStore, forStore},
	{"user aliases ada eve", forStore, forStore},
	{"user app-password add ada --name phone", forStore, forStore},
	{"user app-password list ada", forStore, forStore},
	{"user app-password revoke ada phone", forStore, forStore},
	{"user device add ada ntfy", forStore, forStore},
	{"user device list ada", forStore, forStore},
	{"user device remove ada 1", forStore, forStore},
	{"user device resume ada", forStore, forStore},
	{"user device test ada 1", forStore, forStore},
	{"user forward ada bob@example.com", forStore, forStore},
	{"user vacation ada --text Away", forStore, forStore},
	{"user disable ada", forStore, forStore},
	{"user enable ada", forStore, forStore},
	{"user export", emptyStore, emptyStore},
	{"user import DIR/users", forStore, forStore},
	{"user list", emptyStore, emptyStore},
	{"user lock ada", forStore, forStore},
	{"user logins", emptyStore, emptyStore},
	{"user logins ada", forStore, forStore},
	{"user passwd ada --random", forStore, forStore},
	{"user remove ada --yes", forStore, forStore},
	{"user removed", emptyStore, emptyStore},
	{"user rename @example.org @example.net", forStore, forStore},
	{"user rename ada eve", forStore, forStore},
	{"user restore ada", forStore, forStore},
	{"reload", outcome{0, "is reloaded"}, notRunning},
	{"version", works, works},
	{"who", outcome{0, "No clients are connected."}, notRunning},
	{"who ada", works, notRunning},

	// These come last, because they change the status or end the node.
	{"deliver ada", outcome{75, "deliver it there"}, outcome{75, "deliver it there"}},
	{"cluster drain --delay 0s", works, notRunning},
	{"cluster leave --delay 0s", works, notRunning},
}

// standaloneCommands use neither an existing node nor its store.
var standaloneCommands = []string{"copy-certificates", "demo", "probe", "serve", "setup", "watch"}

// TestCommandsOnProxy: each command works on a proxy without a store, or says plainly why it cannot.
func TestCommandsOnProxy(t *testing.T) {
	t.Parallel()
	dir, file := proxyFolder(t)
	check := func(state, line string, want outcome) {
		args := append(strings.Fields(strings.ReplaceAll(line, "DIR", dir)), "-c", file)
		var stdout, stderr strings.Builder
		code := run(args, strings.NewReader("Subject: hello\n"), &stdout, &stderr)
		output := stdout.String() + stderr.String()
		if code != want.code || !strings.Contains(output, want.text) {
			t.Errorf("%s, %s: exit code %d, want %d and %q:\n%s", line, state, code, want.code, want.text, output)
		}
		if want.text != missingStoreNote && strings.Contains(output, missingStoreNote) {
			t.Errorf("%s, %s: the command claims to need a store", line, state)
		}
	}
	for _, c := range proxyCommands {
		check("stopped", c.line, c.stopped)
	}
	start(t, "serve", "-c", file).await("serving")
	for _, c := range proxyCommands {
		check("running", c.line, c.running)
	}
}

// proxyFolder starts a backend with the user ada. It returns the directory and the configuration of
// a proxy for it, with the files that proxyCommands read.
func proxyFolder(t *testing.T) (dir, file string) {
	t.Helper()
	backend := freeAddr(t)
	_, backendFile := folder(t, "")
	listener := fmt.Sprintf("[[listen]]\naddress = %q\nprotocol = 'imap'\n[imap]\nplaintext_auth = 'loopback'\n", backend)
	write(t, backendFile, testConfig+listener)
	addAda(t, backendFile)
	start(t, "serve", "-c", backendFile).await("serving")

	dir, file = folder(t, "")
	write(t, file, fmt.Sprintf(`
		server = { data_dir = "data", log_format = "json" }
		tls.certificates = []
		store.kind = "none"
		listen = [{ address = "127.0.0.1:0", protocol = "imap" }]
		upstream = [{ name = "mail", address = %q, tls = "none", users = ["*"] }]`, backend))
	for name, text := range map[string]string{
		"key":      cluster.NewKey().String(),
		"mbox":     "From ada Thu Jan  1 00:00:00 2026\nSubject: hello\n\ntext",
		"password": "secret",
		"users":    "ada:{PLAIN}secret",
	} {
		write(t, filepath.Join(dir, name), text+"\n")
	}
	return dir, file
}

// TestProxyCommandsAreComplete fails until a new command has a row in proxyCommands.
func TestProxyCommandsAreComplete(t *testing.T) {
	root := (&app{}).root()
	lines := slices.Clone(standaloneCommands)
	for _, c := range proxyCommands {
		lines = append(lines, c.line)
	}
	listed := map[*cobra.Command]bool{}
	for _, line := range lines {
		cmd, _, err := root.Find(strings.Fields(line))
		if err != nil {
			t.Errorf("%s: %v", line, err)
		}
		listed[cmd] = true
	}
	var walk func(*cobra.Command)
	walk = func(cmd *cobra.Command) {
		isOnlyGroup := cmd.HasSubCommands() && cmd.Use == cmd.Name()
		if !isOnlyGroup && !listed[cmd] {
			t.Errorf("%q is missing in proxyCommands", cmd.CommandPath())
		}
		for _, sub := range cmd.Commands() {
			walk(sub)
		}
	}
	walk(root)
}

// A proxy has no metrics about backups, so it is not told the result.
func TestProxyVerifiesBackupOfAnotherNode(t *testing.T) {
	t.Parallel()
	dir, storeFile := folder(t, "")
	saved := filepath.Join(dir, "saved")
	addAda(t, storeFile)
	imapd(t, "backup", saved, "-c", storeFile)
	_, file := proxyFolder(t)
	start(t, "serve", "-c", file).await("serving")
	if code, out := tryImapd("", "backup", "verify", saved, "-c", file); code != 0 || strings.Contains(out, "metrics") {
		t.Errorf("exit code %d: %s", code, out)
	}
}
