package main

import (
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/config"
)

func TestSetupMode(t *testing.T) {
	p := newProxyMachine(t)
	args := []string{"imap.example.org", "--upstream", "127.0.0.1:1", "--no-check", "--yes"}
	for flag, want := range map[string]string{"": config.ModeTrack, "track": config.ModeTrack, "relay": config.ModeRelay} {
		p.mustSetUp(t, append(args, "--mode", flag)...)
		if got := loadConfig(t, p.file).Upstreams[0].Mode; got != want {
			t.Errorf("--mode %q: got the mode %q, want %q", flag, got, want)
		}
	}
	if code, out := p.setup(append(args, "--mode", "pipe")...); code != exitUsage || !strings.Contains(out, "--mode") {
		t.Errorf("an unknown mode: got the exit code %d, want %d:\n%s", code, exitUsage, out)
	}
}
