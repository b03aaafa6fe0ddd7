package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/starling-mail/starling/internal/certificates"
	"github.com/starling-mail/starling/internal/config"
)

func TestReload(t *testing.T) {
	dir, file := folder(t, "")
	addr := freeAddr(t)
	conf := strings.Replace(testConfig, "certificates = []", `certificates = [{cert = "../a.crt", key = "../a.key"}]`, 1) +
		"[[listen]]\naddress = '" + addr + "'\nprotocol = 'imaps'\n"
	write(t, file, conf)
	crt, key := filepath.Join(dir, "a.crt"), filepath.Join(dir, "a.key")
	if err := certificates.SelfSigned(crt, key); err != nil {
		t.Fatal(err)
	}
	p := start(t, "serve", "-c", file)
	p.await("serving")
	imapd(t, "user", "add", "alice", "--random", "-c", file)

	serial := func() string {
		t.Helper()
		s, err := leafSerial(addr)
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	before := serial()
	for _, f := range []string{crt, key} {
		if err := os.Remove(f); err != nil {
			t.Fatal(err)
		}
	}
	if err := certificates.SelfSigned(crt, key); err != nil {
		t.Fatal(err)
	}
	write(t, file, strings.Replace(conf, `hostname = "test.example"`, "hostname = 'other'\nlog_level = 'debug'", 1)+
		"[quota]\ndefault_storage = '1GiB'\n[imap]\nmax_per_user = 3\n")
	p.Process.Signal(syscall.SIGHUP)
	p.await("certificates are reloaded")
	if line := p.await("the configuration is reloaded"); line["keys"] != "server.log_level imap.max_per_user quota.default_storage" {
		t.Errorf("reloaded keys: %v", line["keys"])
	}
	if line := p.await("these changes need a restart"); line["keys"] != "server.hostname" {
		t.Errorf("keys that need a restart: %v", line["keys"])
	}
	if after := serial(); after == before {
		t.Error("the certificate is still the old one")
	}
	if out := imapd(t, "quota", "get", "alice", "-c", file); !strings.Contains(out, "1G") {
		t.Errorf("quota after the reload:\n%s", out)
	}

	// A reload with faults changes nothing.
	write(t, file, "[server]\nlog_level = 'loud'\n")
	write(t, crt, "broken")
	p.Process.Signal(syscall.SIGHUP)
	p.await("certificates are not reloaded")
	if line := p.await("the configuration is not reloaded"); !strings.Contains(fmt.Sprint(line["error"]), "config.toml:2: server.log_level") {
		t.Errorf("%v", line)
	}
	serial()
	p.stop()
}

// TestReloadCommand: the command ends after the reload, and tells its result.
func TestReloadCommand(t *testing.T) {
	dir, file := folder(t, "")
	crt, key := filepath.Join(dir, "a.crt"), filepath.Join(dir, "a.key")
	if err := certificates.SelfSigned(crt, key); err != nil {
		t.Fatal(err)
	}
	conf := strings.Replace(testConfig, "certificates = []", `certificates = [{cert = "../a.crt", key = "../a.key"}]`, 1)
	reload := func(text string, wantCode int, want string) {
		t.Helper()
		write(t, file, text)
		code, out := tryImapd("", "reload", "-c", file)
		if code != wantCode || !strings.Contains(out, want) || strings.Contains(out, "is reloaded") != (code == 0) {
			t.Errorf("exit code %d, want %d and %q:\n%s", code, wantCode, want, out)
		}
	}
	reload(conf, exitFailure, "no server is running")
	if entries, _ := os.ReadDir(dir); len(entries) != 3 {
		t.Errorf("without a server, the command has created files: %v", entries)
	}

	p := start(t, "serve", "-c", file)
	p.await("serving")
	imapd(t, "user", "add", "alice", "--random", "-c", file)
	reload(conf+"[quota]\ndefault_storage = '1GiB'\n", 0, "The configuration is reloaded.")
	if out := imapd(t, "quota", "get", "alice", "-c", file); !strings.Contains(out, "1G") {
		t.Errorf("quota after the reload:\n%s", out)
	}
	reload(strings.Replace(conf, "test.example", "other.example", 1), 0, "need a restart: server.hostname\n")
	reload(conf+"[imap]\nmax_conections = 5\n", exitFailure, "max_conections")
	reload(conf+"[imap\n", exitFailure, "the reload has failed")
	reload(conf, 0, "The configuration is reloaded.")
	write(t, crt, "broken")
	reload(conf, exitFailure, "a.crt")
	p.stop()
}

// TestReloadTakesWhatIsMarked: a reload takes exactly the keys that need no restart.
func TestReloadTakesWhatIsMarked(t *testing.T) {
	current, next := config.Default(), config.Default()
	next.Server.LogLevel, next.Server.Hostname = "debug", "other"
	next.IMAP = config.IMAP{PlaintextAuth: config.PlaintextAlways}
	next.Quota = config.Quota{DefaultStorage: 5, DefaultMessages: 6}
	next.Listen = nil
	merged, _, _ := config.Reload(current, next)
	_, left, _ := config.Reload(&merged, next)
	_, taken, kept := config.Reload(current, &merged)
	if len(left) > 0 || len(kept) > 0 || len(taken) < 10 {
		t.Errorf("not reloaded: %v; reloaded without being marked: %v; reloaded: %v", left, kept, taken)
	}
}
