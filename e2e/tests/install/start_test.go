//go:build linux

package install

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/pgtest"
	"github.com/starling-mail/starling/e2e/testhost"
	"github.com/starling-mail/starling/internal/testsupport/docstest"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// checkHeading is the last section with commands on the getting-started pages.
const checkHeading = "Check that it works"

const alice = "alice@example.org"

// typedPasswords replace the prompts for Alice's password, and her random one.
var typedPasswords = []string{
	"--show-error --user " + alice, "--show-error --user '" + alice + ":" + e2e.Password + "'",
	"check-upstream --user " + alice, "check-upstream --user " + alice + " --password-stdin <<<'" + e2e.Password + "'",
	"--user " + alice + " --count", "--user " + alice + " --password-file <(echo '" + e2e.Password + "') --max-latency 2m --wait 2m --count",
	alice + " --random", alice + " --password-stdin <<<'" + e2e.Password + "'",
}

// namedFile matches the comment with which an example names its file.
var namedFile = regexp.MustCompile(`^# (\S+\.toml)\n`)

// asScript returns the shell commands for a block of a page: its own, or those that write its file.
func asScript(b docstest.Block) string {
	if b.Language == "sh" {
		return b.Text
	}
	if file := namedFile.FindStringSubmatch(b.Text); file != nil {
		return "cat > " + file[1] + " <<'EOF'\n" + b.Text + "EOF\n"
	}
	return ""
}

// follow runs the commands of a page, and returns their output.
func (s *site) follow(t *testing.T, page string) (output string) {
	t.Helper()
	s.examples = append(s.examples, typedPasswords...)
	checked := false
	for _, b := range docstest.Blocks(t, page) {
		script := asScript(b)
		if script == "" {
			continue
		}
		machines := s.machines
		switch {
		case strings.HasPrefix(b.Text, "# On the first node"):
			machines = machines[:1]
		case strings.HasPrefix(b.Text, "# On each additional node"):
			machines = machines[1:]
		}
		script, endsWithStatus := strings.CutSuffix(script, statusCommand)
		for _, m := range machines {
			out, err := s.shell(t, m, script)
			if err != nil {
				t.Fatalf("%s:%d: %v\n%s\n%s", page, b.Line, err, script, out)
			}
			output += out
		}
		if strings.Contains(script, "systemctl restart") {
			s.awaitService(t)
		}
		if endsWithStatus {
			checked = true
			s.awaitHealth(t)
		}
	}
	if !checked {
		t.Errorf("%s does not end with %s", page, statusCommand)
	}
	t.Log(output)
	return output
}

const statusCommand = "imapd status\n"

// awaitHealth waits until imapd status finds no problem. On a busy machine it may report a slow
// store or backend, which it remembers for a minute.
func (s *site) awaitHealth(t *testing.T) {
	t.Helper()
	deadline := time.Now().Add(2 * e2e.Soon)
	for {
		out, err := s.shell(t, s.machines[0], statusCommand)
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("%s%v\n%s", statusCommand, err, out)
		}
		testwait.Pace(t.Context(), time.Second)
	}
}

// awaitService waits until all nodes serve and have found each other. A reader types more slowly.
func (s *site) awaitService(t *testing.T) {
	t.Helper()
	script := "curl --silent imaps://imap.example.org --connect-to ::127.0.0.1: --request CAPABILITY\n"
	if len(s.machines) > 1 {
		script += "imapd cluster members | grep out+in"
	}
	for _, m := range s.machines {
		testwait.Until(t, m.addr+" serves", func() bool {
			_, err := s.shell(t, m, script)
			return err == nil
		})
	}
}

// addDovecot starts the backend of the examples, with Alice's account.
func (s *site) addDovecot(t *testing.T, c dovecot.Config) {
	t.Helper()
	p := s.publish(t, e2e.StartDovecot(t, c, alice).IMAP, true)
	s.examples = append(s.examples,
		"--upstream dovecot.example.org", "--upstream dovecot.example.org:"+p,
		"--upstream 127.0.0.1:10993", "--upstream "+s.outside+":"+p)
}

// trustLoopback returns the page's login_trusted_networks, for the address at which Dovecot sees
// the nodes of a site.
func trustLoopback(t *testing.T, page string) string {
	return regexp.MustCompile(`\d+\.\d+\.\d+\.\d+`).ReplaceAllString(e2e.BlockWith(t, page, "login_trusted_networks"), "127.0.0.1")
}

func TestStartProxy(t *testing.T) {
	testhost.NeedReal(t)
	t.Parallel()
	const page = "../docs/start/proxy.md"
	s := newSite(t, 1)
	s.addDovecot(t, dovecot.Config{PerUser: dovecot.PackagedPerUser, Extra: trustLoopback(t, page)})
	e2e.WantOutput(t, s.follow(t, page), "Dovecot trusts this node", `"." "INBOX"`)
}

func TestStartOwnStore(t *testing.T) {
	testhost.NeedReal(t)
	e2e.Need(t, "swaks")
	t.Parallel()
	e2e.WantOutput(t, newSite(t, 1).follow(t, "../docs/start/own-store.md"), "The first administrator", "Delivered-To: "+alice)
}

func TestStartCluster(t *testing.T) {
	testhost.NeedReal(t)
	t.Parallel()
	t.Run("proxies", func(t *testing.T) {
		t.Parallel()
		s := newSite(t, 2)
		s.addDovecot(t, dovecot.Config{})
		e2e.WantOutput(t, s.follow(t, "../docs/start/cluster.md"), "out+in")
	})
	t.Run("built-in store", func(t *testing.T) {
		t.Parallel()
		const page = "../docs/start/store-cluster.md"
		s := newSite(t, 2)
		db, err := pgtest.Start()
		e2e.Must(t, err)
		t.Cleanup(func() { db.Close() })
		psql := db.Tool("psql", "--set", "ON_ERROR_STOP=1", "postgres")
		psql.Stdin = strings.NewReader(e2e.BlockWith(t, page, "CREATE ROLE"))
		if out, err := psql.CombinedOutput(); err != nil {
			t.Fatalf("psql: %v\n%s", err, out)
		}
		s.examples = append(s.examples, "db.example.org", "db.example.org:"+s.publish(t, db.Addr(), false))
		e2e.WantOutput(t, s.follow(t, page), "out+in")
	})
}

// TestContainerRecipes follows the guides for mail servers in containers. A Dovecot with their
// relevant settings stands for the container.
func TestContainerRecipes(t *testing.T) {
	testhost.NeedReal(t)
	t.Parallel()
	for name, c := range map[string]struct {
		dovecot   dovecot.Config
		cert, key string
		want      []string
	}{
		"docker-mailserver": {dovecot.Config{PerUser: dovecot.PackagedPerUser},
			"/etc/letsencrypt/live/mail.example.org/fullchain.pem", "/etc/letsencrypt/live/mail.example.org/privkey.pem",
			[]string{"Dovecot trusts this node", `"." "INBOX"`}},
		"mailcow": {dovecot.Config{PerUser: 500, Shared: true, Metadata: true, Deflate: true},
			"data/assets/ssl/cert.pem", "data/assets/ssl/key.pem",
			[]string{`with the hierarchy separator "/"`, `"/" "INBOX"`}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			page := "../docs/guides/" + name + ".md"
			s := newSite(t, 1)
			c.dovecot.Extra = trustLoopback(t, page)
			s.addDovecot(t, c.dovecot)
			script := fmt.Sprintf("mkdir -p /etc/cron.daily; install -D /etc/ssl/mail.pem %s; install -D -m 600 /etc/ssl/private/mail.key %s", c.cert, c.key)
			if out, err := s.shell(t, s.machines[0], script); err != nil {
				t.Fatalf("%v\n%s", err, out)
			}
			e2e.WantOutput(t, s.follow(t, page), c.want...)
		})
	}
}

// withoutKubernetes stands for the programs that need a registry or a kubelet. Helm renders the
// release that it would install. TestPods runs such pods.
const withoutKubernetes = `set -euo pipefail
skopeo() { :; }
kubectl() { :; }
helm() { "$HELM" "${1/install/template}" "${@:2}"; }
`

func TestStartKubernetes(t *testing.T) {
	t.Parallel()
	program := e2e.Conda(t, "helm")
	e2e.Need(t, "openssl")
	packaging, err := filepath.Abs("../packaging")
	e2e.Must(t, err)
	for skip, store := range map[string]string{"Proxy nodes": "postgres", "Nodes with the built-in store": "none"} {
		t.Run(store, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			cert, key, err := testhost.SelfSigned(t.TempDir())
			e2e.Must(t, err)
			e2e.Must(t, os.Symlink(packaging, filepath.Join(dir, "packaging")))
			script := withoutKubernetes + fmt.Sprintf("cp %q tls.crt; cp %q tls.key\n", cert, key)
			for _, b := range docstest.Blocks(t, "../docs/guides/kubernetes.md") {
				if b.Heading != skip && b.Heading != checkHeading {
					script += asScript(b)
				}
			}
			cmd := exec.CommandContext(t.Context(), "bash", "-c", script)
			cmd.Dir = dir
			cmd.Env = []string{"PATH=" + filepath.Dir(e2e.Binary) + ":/usr/bin:/bin", "HELM=" + program, "HOME=" + dir, "KUBECONFIG=" + e2e.WriteFile(t, dir, "kubeconfig", "")}
			out, err := cmd.CombinedOutput()
			if err != nil {
				t.Fatalf("%v\n%s", err, out)
			}
			e2e.WantOutput(t, string(out), "rendered.toml: no faults", "kind: StatefulSet", fmt.Sprintf("kind = %q", store), "secretName: starling-tls")
		})
	}
}
