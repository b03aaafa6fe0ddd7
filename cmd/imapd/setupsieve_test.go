package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/sieve"
)

// TestSetupSieve: --sieve writes the listeners and the spam rule, and keeps the administrator's changes.
func TestSetupSieve(t *testing.T) {
	dir := t.TempDir()
	file, rules := filepath.Join(dir, "config.toml"), filepath.Join(dir, "after.sieve")
	setup := func(flags ...string) string {
		t.Helper()
		args := append([]string{"setup", "mail.example.org", "-c", file, "--data", filepath.Join(dir, "data")}, flags...)
		out, err := exec.Command("imapd", args...).CombinedOutput()
		if err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return string(out)
	}
	setup()
	if _, err := os.Stat(rules); err == nil {
		t.Error("the spam rule is written without --sieve")
	}

	out := setup("--sieve", "--yes")
	if !strings.Contains(out, rules) || !strings.Contains(out, "mynetworks") || strings.Contains(out, "Dovecot") {
		t.Errorf("the steps:\n%s", out)
	}
	c, err := config.Load(file)
	if err != nil {
		t.Fatal(err)
	}
	if c.Sieve.After != rules || c.Sieve.Before != "" {
		t.Errorf("[sieve] is %+v", c.Sieve)
	}
	for _, want := range []string{c.Sieve.SMTP + " inet ", "unverified_recipient_defer_code=250", "address_verify_virtual_transport", "X-Sieve-Redirected-From"} {
		if !strings.Contains(out, want) {
			t.Errorf("the steps lack %q", want)
		}
	}
	for _, protocol := range []string{config.ProtocolManageSieve, config.ProtocolPOP3, config.ProtocolPOP3S} {
		if !slices.ContainsFunc(c.Listen, func(l config.Listen) bool { return l.Protocol == protocol }) {
			t.Errorf("no listener for %s", protocol)
		}
	}
	text, err := os.ReadFile(rules)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := sieve.Compile(string(text)); err != nil {
		t.Errorf("the spam rule: %v", err)
	}
	if inCompose, err := os.ReadFile("../../packaging/compose/imapd/after.sieve"); string(inCompose) != string(text) {
		t.Errorf("the rule for Compose differs: %v\n%s", err, inCompose)
	}

	if err := os.WriteFile(rules, []byte("keep;"), 0o644); err != nil {
		t.Fatal(err)
	}
	setup("--sieve", "--yes")
	if text, err := os.ReadFile(rules); string(text) != "keep;" {
		t.Errorf("the administrator's rules are now %q, %v", text, err)
	}
}
