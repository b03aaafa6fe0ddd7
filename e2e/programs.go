//go:build unix

package e2e

import (
	"os"
	"os/exec"
	"testing"

	"github.com/starling-mail/starling/e2e/testhost"
)

// Conda returns the path of a program of conda-forge.
func Conda(t *testing.T, name string) string {
	t.Helper()
	testhost.NeedReal(t)
	path, err := exec.LookPath("/opt/starling-tests/conda/bin/" + name)
	if err != nil {
		t.Fatalf("%s is not installed: run scripts/install-conda-packages", name)
	}
	return path
}

// InstallBrowser returns a directory with the scripts of e2e/browser and their library, and the path
// of Chromium.
func InstallBrowser(t *testing.T) (dir, chromium string) {
	t.Helper()
	dir = t.TempDir()
	err := os.CopyFS(dir, os.DirFS("browser"))
	if err != nil {
		t.Fatal(err)
	}
	install := exec.CommandContext(t.Context(), "npm", "ci", "--no-audit", "--no-fund", "--ignore-scripts")
	install.Dir = dir
	out, err := install.CombinedOutput()
	if err != nil {
		t.Fatalf("npm: %v\n%s", err, out)
	}
	chromium, err = exec.LookPath("chromium")
	if err != nil {
		t.Fatal(err)
	}
	return dir, chromium
}

// Need skips the test if a program is missing. If strict returns true, the test fails instead.
func Need(t *testing.T, tools ...string) {
	t.Helper()
	for _, tool := range tools {
		if _, err := exec.LookPath(tool); err == nil {
			continue
		}
		if Strict() {
			t.Fatalf("%s is not installed: run make packages", tool)
		}
		t.Skipf("%s is not installed: run make packages", tool)
	}
}

// Strict reports whether a missing program is a failure.
func Strict() bool { return os.Getenv("STARLING_E2E") != "" }

// Run runs a client and returns its output. If the client fails, so does the test.
func Run(t *testing.T, name string, args ...string) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), name, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", name, err, out)
	}
	return string(out)
}

const Mbsyncrc = `
IMAPAccount starling
Host localhost
Port %s
User %s
Pass "%s"
SSLType IMAPS
CertificateFile %s
AuthMechs LOGIN
Timeout 120

IMAPStore remote
Account starling

MaildirStore local
Path %[5]s/
Inbox %[5]s/INBOX
SubFolders Verbatim

Channel all
Far :remote:
Near :local:
Patterns *
Create Both
Expunge Both
CopyArrivalDate yes
SyncState *
`

// Thunderbird runs steps in Thunderbird. Thunderbird does not poll here, so it sees only changes
// that are announced in IDLE.
func Thunderbird(t *testing.T, args ...string) {
	t.Helper()
	t.Log(Run(t, "python3", append([]string{"thunderbird/tb.py", "--user", User, "--password", Password}, args...)...))
}
