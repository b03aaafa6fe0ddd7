package setup

import (
	"fmt"
	"io"
	"net"
	"net/textproto"
	"os"
	"path/filepath"
	"slices"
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

// stateOfUTF8Setting returns "active", "comment" or "absent".
func stateOfUTF8Setting(t *testing.T, file string) string {
	t.Helper()
	c, err := config.Load(file)
	if err != nil {
		t.Fatal(err)
	}
	switch {
	case slices.Contains(c.IMAP.HideCapabilities, "UTF8=ACCEPT"):
		return "active"
	case strings.Contains(readPrevious(file).text, "\n#"+hideUTF8Setting+"\n"):
		return "comment"
	}
	return "absent"
}

func TestSetupHidesUTF8(t *testing.T) {
	const (
		tracking = "[[upstream]]\nkeep_separator = true\n"
		relaying = tracking + "mode = 'relay'\n"
		hiding   = "imap.hide_capabilities = ['utf8']\n" + tracking
	)
	for name, test := range map[string]struct {
		product, mode, previous string
		joins                   bool
		want, says              string
	}{
		"new":                  {product: "Dovecot", want: "active", says: "before the first client connects"},
		"another backend":      {product: "Cyrus IMAP", want: "absent"},
		"relay mode":           {product: "Dovecot", mode: config.ModeRelay, want: "absent"},
		"after the own store":  {product: "Dovecot", previous: string(quickstartConfig), want: "active"},
		"after relay mode":     {product: "Dovecot", previous: relaying, want: "active"},
		"offered before":       {product: "Dovecot", previous: tracking, want: "absent"},
		"file from Windows":    {product: "Dovecot", previous: "\ufeff" + strings.ReplaceAll(tracking, "\n", "\r\n"), want: "absent"},
		"damaged file":         {product: "Dovecot", previous: tracking + "name = ", want: "absent"},
		"hidden before":        {product: "Cyrus IMAP", previous: hiding, want: "active", says: "before the first client connects"},
		"join":                 {product: "Dovecot", joins: true, want: "comment", says: "copy what the other nodes have"},
		"join, hidden before":  {product: "Dovecot", joins: true, previous: hiding, want: "active"},
		"join, offered before": {product: "Dovecot", joins: true, previous: tracking, want: "absent"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			o := Options{ConfigFile: filepath.Join(dir, "config.toml"), Data: dir, Host: "imap.example.org", Replace: true}
			o.Cert = filepath.Join(dir, "missing.pem")
			o.Proxy = &ProxyOptions{ListenIMAP: "127.0.0.1:0", ListenIMAPS: "127.0.0.2:0"}
			o.Proxy.Upstream = config.Upstream{Address: greetingBackend(t, test.product), TLS: config.UpstreamNone, Mode: test.mode}
			if test.joins {
				o.Proxy.Join = []string{"127.0.0.1", "127.0.0.2"}
				o.Proxy.NodeAddress = "127.0.0.1"
				o.Proxy.NewCluster = true
			}
			if test.previous != "" {
				if err := os.WriteFile(o.ConfigFile, []byte(test.previous), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			env := Environment{Report: func(string) error { return nil }, Warn: func(string) {}}
			env.Open = func(path string) (io.ReadCloser, error) { return os.Open(path) }
			result, err := Run(t.Context(), o, env)
			if err != nil {
				t.Fatal(err)
			}
			if got := stateOfUTF8Setting(t, o.ConfigFile); got != test.want {
				t.Errorf("the setting is %s, want %s", got, test.want)
			}
			if !strings.Contains(result.NextSteps, test.says) {
				t.Errorf("the steps lack %q:\n%s", test.says, result.NextSteps)
			}
			o.Replace = false
			if _, err := Run(t.Context(), o, env); err != nil {
				t.Errorf("a second run must write the same file: %v", err)
			}
		})
	}
}

func TestQuickstartHidesUTF8(t *testing.T) {
	for _, test := range []struct{ product, mode, want string }{
		{"Dovecot", "", "active"},
		{"Dovecot", config.ModeRelay, "absent"},
		{"Cyrus IMAP", "", "absent"},
	} {
		dir := t.TempDir()
		file := filepath.Join(dir, "config.toml")
		upstream := QuickstartUpstream{Address: greetingBackend(t, test.product), TLS: config.UpstreamNone, Mode: test.mode}
		start := func(want string) {
			t.Helper()
			q := &Quickstart{Data: dir, Upstream: upstream}
			q.LoadConfig = func() (*config.Config, error) { return config.Load(file) }
			intro, err := q.Prepare(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			text, err := intro.Complete(t.Context(), config.Default(), nil)
			got := stateOfUTF8Setting(t, file)
			if err != nil || got != want || !strings.Contains(text, "follow its notes") {
				t.Errorf("%+v: the setting is %s, want %s; the introduction: %v\n%s", test, got, want, err, text)
			}
		}
		start(test.want)

		edited := strings.Replace(readPrevious(file).text, hideUTF8Setting, "", 1)
		if err := os.WriteFile(file, []byte(edited), 0o600); err != nil {
			t.Fatal(err)
		}
		start("absent")
	}
}
