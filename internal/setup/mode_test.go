package setup

import (
	"bytes"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/config"
)

func TestModeAdvice(t *testing.T) {
	for _, c := range []struct {
		address, mode string
		want          bool
	}{
		{"outlook.office365.com", "", true},
		{"IMAP.Gmail.com:993", "", true},
		{"imap.gmail.com", config.ModeTrack, false},
		{"imap.gmail.com", config.ModeRelay, false},
		{"imap.acme.com", "", false}, // it only ends like me.com
		{"127.0.0.1:143", "", false},
	} {
		if got := modeAdvice(&config.Upstream{Address: c.address, Mode: c.mode}) != ""; got != c.want {
			t.Errorf("%s with mode %q: advice is %v, want %v", c.address, c.mode, got, c.want)
		}
	}
}

// TestAdviceIsShown fills the texts for a hosted provider.
func TestAdviceIsShown(t *testing.T) {
	hosted := config.Upstream{Address: "imap.gmail.com"}
	intro := &Introduction{ModeAdvice: modeAdvice(&hosted)}
	for template, values := range map[string]any{
		setupProxyText:         &proxySetup{setup: &setup{}, Upstream: hosted},
		quickstartUpstreamText: intro,
		quickstartOAuthText:    intro,
	} {
		var text strings.Builder
		if err := display.Fill(&text, template, values); err != nil || !strings.Contains(text.String(), relayAdvice+"\n\n") {
			t.Errorf("got %v and\n%s\nwant the advice as a paragraph", err, &text)
		}
	}
}

// TestQuickstartRelays: the configurations of the quick starts have the mode, and no key without effect.
func TestQuickstartRelays(t *testing.T) {
	wanted, err := QuickstartUpstream{Address: "127.0.0.1:1", Mode: config.ModeRelay}.settings()
	if err != nil {
		t.Fatal(err)
	}
	wanted.OAuth = config.UpstreamOAuth{Provider: "openid", Issuer: "https://127.0.0.1:1", ClientID: "starling"}
	for _, template := range []string{quickstartUpstreamConfig, quickstartOAuthConfig} {
		var text bytes.Buffer
		if err := display.Fill(&text, template, wanted); err != nil {
			t.Fatal(err)
		}
		c, err := config.Parse("", text.Bytes())
		if err != nil {
			t.Fatal(err)
		}
		if got, unused := c.Upstreams[0].Mode, config.UnusedByRelay(c); got != config.ModeRelay || unused != nil {
			t.Errorf("got the mode %q and the warnings %q, want relay and none", got, unused)
		}
	}
}
