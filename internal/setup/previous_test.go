package setup

import (
	"fmt"
	"io"
	"net"
	"net/textproto"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/config"
)

// greetingBackend returns the address of a server that names a product, and refuses all commands.
func greetingBackend(t *testing.T, product string) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			fmt.Fprintf(c, "* OK [CAPABILITY IMAP4rev1] %s ready\r\n", product)
			text := textproto.NewConn(c)
			for line, err := text.ReadLine(); err == nil; line, err = text.ReadLine() {
				tag, _, _ := strings.Cut(line, " ")
				fmt.Fprintf(c, "%s NO refused\r\n", tag)
			}
			c.Close()
		}
	}()
	return l.Addr().String()
}

// A trialSite is a machine on which a test runs the setup of a proxy.
type trialSite struct {
	Options
	said string // the warnings and reports of the last run
}

// newTrialSite has a backend that names this product. previous is the old configuration, or empty.
func newTrialSite(t *testing.T, product, previous string) *trialSite {
	t.Helper()
	dir := t.TempDir()
	o := Options{Program: "imapd", ConfigFile: filepath.Join(dir, "config.toml"), Data: dir, Host: "imap.example.org", Replace: true}
	o.Cert = filepath.Join(dir, "missing.pem")
	o.Proxy = &ProxyOptions{ListenIMAP: "127.0.0.1:0", ListenIMAPS: "127.0.0.2:0"}
	o.Proxy.Upstream = config.Upstream{Address: greetingBackend(t, product), TLS: config.UpstreamNone}
	if previous != "" {
		if err := os.WriteFile(o.ConfigFile, []byte(previous), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return &trialSite{Options: o}
}

func (s *trialSite) try(t *testing.T) (Result, error) {
	s.said = ""
	env := Environment{Warn: func(text string) { s.said += text + "\n" }}
	env.Report = func(text string) error {
		env.Warn(text)
		return nil
	}
	env.Open = func(path string) (io.ReadCloser, error) { return os.Open(path) }
	return Run(t.Context(), s.Options, env)
}

// setUp returns the new configuration and all output. A second run must write the same file.
func (s *trialSite) setUp(t *testing.T) (*config.Config, string) {
	t.Helper()
	result, err := s.try(t)
	if err != nil {
		t.Fatal(err)
	}
	output := s.said + result.NextSteps
	s.Replace = false
	if _, err := s.try(t); err != nil {
		t.Errorf("the second run: %v", err)
	}
	c, err := config.Load(s.ConfigFile)
	if err != nil {
		t.Fatal(err)
	}
	return c, output
}

func TestSetupKeepsKeysForNames(t *testing.T) {
	const (
		minimal  = "[[upstream]]\n"
		upgraded = minimal + "keep_separator = false\nemulate_utf8 = true\n"
		bothKeys = "imap.hide_capabilities = ['utf8']\n" + minimal + "keep_separator = true\n"
	)
	type names struct{ slash, emulates, hides bool }
	for name, test := range map[string]struct {
		previous, mode string
		want           names
		says           string
	}{
		"new":               {},
		"minimal":           {previous: minimal},
		"upgraded":          {previous: upgraded, want: names{slash: true, emulates: true}},
		"both keys":         {previous: bothKeys, want: names{hides: true}},
		"file from Windows": {previous: "\ufeff" + strings.ReplaceAll(upgraded, "\n", "\r\n"), want: names{slash: true, emulates: true}},
		"built-in store":    {previous: "imap.hide_capabilities = ['UTF8=ACCEPT']", want: names{hides: true}},
		"second backend":    {previous: minimal + upgraded + "address = 'BACKEND'", want: names{slash: true, emulates: true}},
		"damaged file":      {previous: upgraded + "name = ", says: "copy keep_separator, emulate_utf8 and hide_capabilities"},
		"to relay mode":     {previous: upgraded, mode: config.ModeRelay, says: "may download nested mailboxes again"},
		"hidden in relay":   {previous: bothKeys, mode: config.ModeRelay, want: names{hides: true}},
	} {
		t.Run(name, func(t *testing.T) {
			site := newTrialSite(t, "Dovecot", "")
			if test.previous != "" {
				text := strings.Replace(test.previous, "BACKEND", site.Proxy.Upstream.Address, 1)
				if err := os.WriteFile(site.ConfigFile, []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			site.Proxy.Upstream.Mode = test.mode
			c, output := site.setUp(t)
			got := names{!c.Upstreams[0].KeepSeparator, c.Upstreams[0].EmulateUTF8, len(c.IMAP.HideCapabilities) > 0}
			if got != test.want || !strings.Contains(output, test.says) {
				t.Errorf("got %+v, want %+v and %q:\n%s", got, test.want, test.says, output)
			}
		})
	}
}

func TestSetupChoosesRelayModeForCourier(t *testing.T) {
	const courier = "Courier-IMAP"
	for name, test := range map[string]struct{ product, previous, flag, want string }{
		"new":                  {product: courier, want: config.ModeRelay},
		"after the own store":  {product: courier, previous: string(quickstartConfig), want: config.ModeRelay},
		"with --mode":          {product: courier, flag: config.ModeTrack, want: config.ModeTrack},
		"an existing proxy":    {product: courier, previous: "[[upstream]]\n", want: config.ModeTrack},
		"an existing relay":    {product: courier, previous: "[[upstream]]\nmode = 'relay'", want: config.ModeRelay},
		"with another backend": {product: "Dovecot", want: config.ModeTrack},
	} {
		site := newTrialSite(t, test.product, test.previous)
		site.Proxy.Upstream.Mode = test.flag
		c, output := site.setUp(t)
		if got := c.Upstreams[0].Mode; got != test.want {
			t.Errorf("%s: got the mode %q, want %q\n%s", name, got, test.want, output)
		}
	}
}
