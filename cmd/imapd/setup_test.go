package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestSetup: the first run writes a valid configuration and adds an administrator. Further runs
// change nothing without permission.
func TestSetup(t *testing.T) {
	dir := t.TempDir()
	file, data := filepath.Join(dir, "etc", "config.toml"), filepath.Join(dir, "data")
	setup := func(args ...string) (string, error) {
		cmd := exec.Command("imapd", append([]string{"setup", "-c", file, "--data", "data"}, args...)...)
		cmd.Dir = dir // --data begins here, not in the directory of the configuration
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	first, err := setup("mail.example.org")
	if err != nil || !strings.Contains(first, "The first administrator is postmaster@example.org with the password ") {
		t.Fatalf("%v\n%s", err, first)
	}
	if _, err := os.Stat(filepath.Join(data, "mail.db")); err != nil {
		t.Error(err)
	}
	// The settings for Postfix are those of the documentation, which e2e tests with Postfix.
	text, err := os.ReadFile("../../docs/guides/postfix.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(text), "\n## Postfix\n")
	section, _, _ = strings.Cut(section, "\n## ")
	blocks := strings.Split(section, "```")
	if len(blocks) != 5 {
		t.Fatalf("docs/guides/postfix.md has %d parts, want 2 blocks of settings between 3 texts", len(blocks))
	}
	for _, want := range []string{blocks[1], blocks[3], "\nexample.org. MX 10 mail.example.org.\n"} {
		if !strings.Contains(first, want) {
			t.Errorf("the first run printed\n%s\nwithout\n%s", first, want)
		}
	}

	// The certificate and the directory for Postfix are among the remaining steps. There are no other
	// faults.
	faults := func() string {
		out, err := exec.Command("imapd", "check-config", "-c", file).Output()
		const folder = "/var/spool/postfix/starling"
		if _, missing := os.Stat(folder); missing != nil {
			begin, rest, found := strings.Cut(string(out), ": listen[3].address: the directory "+folder+" does not exist\n")
			if err == nil || !found || rest != "" {
				t.Errorf("check-config: %v\n%s", err, out)
			}
			return begin[:strings.LastIndex(begin, file)]
		}
		return strings.TrimSuffix(string(out), file+": no faults\n")
	}
	if got := faults(); !strings.HasPrefix(got, file+":8: tls.certificates[0].cert: open /etc/ssl/mail.pem: ") || strings.Count(got, "\n") != 1 {
		t.Errorf("check-config: %s", got)
	}

	if again, err := setup("mail.example.org"); err != nil || !strings.Contains(again, "stays as it is") || strings.Contains(again, "first administrator") {
		t.Errorf("the second run: %v\n%s", err, again)
	}
	// With another store, such as PostgreSQL, there is no administrator yet.
	old, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	write(t, file, string(old)+"\n[store]\ninline = \"32KiB\"\n")
	if err := os.RemoveAll(data); err != nil {
		t.Fatal(err)
	}
	if again, err := setup("mail.example.org"); err != nil || !strings.Contains(again, "stays as it is") || !strings.Contains(again, "first administrator") {
		t.Errorf("after a change of the store: %v\n%s", err, again)
	}
	before, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if out, err := setup("mail.example.net"); err == nil || !strings.Contains(out, "nothing was changed") {
		t.Errorf("another domain: %v\n%s", err, out)
	}
	if now, err := os.ReadFile(file); err != nil || string(now) != string(before) {
		t.Errorf("a refused run changed the configuration, or: %v", err)
	}
	if err := os.Chmod(file, 0o640); err != nil {
		t.Fatal(err)
	}
	if out, err := setup("mail.example.net", "--yes"); err != nil || !strings.Contains(out, "example.net. MX 10 mail.example.net.") {
		t.Errorf("with --yes: %v\n%s", err, out)
	}
	if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o640 {
		t.Errorf("the new configuration has another mode than the old one: %v, %v", info, err)
	}
	kept, err := filepath.Glob(file + ".*")
	if err != nil || len(kept) != 1 {
		t.Fatalf("old configurations: %q, %v", kept, err)
	}
	if old, err := os.ReadFile(kept[0]); err != nil || string(old) != string(before) {
		t.Errorf("the old configuration was not kept, or: %v", err)
	}
	if err := os.WriteFile(file, installedConfig, 0o644); err != nil {
		t.Fatal(err)
	}
	if out, err := setup("mail.example.org"); err != nil || !strings.Contains(out, "The configuration is "+file) {
		t.Errorf("after a new installation: %v\n%s", err, out)
	}
	if out, err := setup("mail.example.org", "--acme", "--yes"); err != nil || !strings.Contains(out, "smtpd_tls_cert_file = "+filepath.Join(data, "acme.pem")) {
		t.Errorf("with a certificate by ACME: %v\n%s", err, out)
	}
	if got := faults(); got != "" {
		t.Errorf("with a certificate by ACME: %s", got)
	}
	for _, name := range []string{"mail", "a b.example.org", "@example.org", "-x.org"} {
		if out, err := setup("--", name); err == nil || !strings.Contains(out, "is not a full name in DNS") {
			t.Errorf("%q: %v\n%s", name, err, out)
		}
	}
}
