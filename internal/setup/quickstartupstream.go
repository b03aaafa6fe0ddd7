package setup

import (
	"bytes"
	"cmp"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/base/atomicfile"
	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/base/usage"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/proxy"
	"github.com/starling-mail/starling/internal/setup/upstreamcheck"
)

// A QuickstartUpstream is the IMAP server behind a quick start. Empty fields have defaults.
type QuickstartUpstream struct {
	Address    string // host, host:port, imaps://host or imap://host
	Mode       string
	TLS        string
	CAFile     string
	ServerName string
}

// settings returns the keys of the [[upstream]] that q asks for.
func (q QuickstartUpstream) settings() (config.Upstream, error) {
	u := config.Upstream{Address: q.Address, Mode: q.Mode, TLS: config.UpstreamImplicit, ServerName: q.ServerName}
	scheme, address, isURL := strings.Cut(q.Address, "://")
	switch {
	case isURL && scheme != "imap" && scheme != "imaps":
		return u, usage.Errorf("--upstream: %s://; allowed: host, host:port, imaps://host or imap://host", scheme)
	case isURL:
		u.Address = strings.TrimSuffix(address, "/")
	}
	_, port, _ := net.SplitHostPort(u.Address)
	if isURL && scheme == "imap" || !isURL && port == "143" {
		u.TLS = config.UpstreamStartTLS
	}
	u.TLS = cmp.Or(q.TLS, u.TLS)
	if q.CAFile == "" {
		return u, nil
	}
	var err error
	u.CAFile, err = filepath.Abs(q.CAFile) // a relative path would begin in the data directory
	return u, err
}

// checkSame refuses flags that would have no effect, because the configuration of an earlier start has
// other values. wanted is the result of settings.
func (q QuickstartUpstream) checkSame(file string, wanted, has *config.Upstream) error {
	return checkUnchanged(file, []quickstartSetting{
		{"mode", q.Mode, has.Mode},
		{"tls", q.TLS, has.TLS},
		{"ca_file", wanted.CAFile, has.CAFile},
		{"server_name", wanted.ServerName, has.ServerName},
	})
}

// A quickstartSetting is a key with its values in the flags, if any, and in the configuration.
type quickstartSetting struct{ key, wanted, has string }

const otherQuickstart = "change this file, or give another directory with --data"

func checkUnchanged(file string, settings []quickstartSetting) error {
	for _, s := range settings {
		if s.wanted != "" && s.wanted != s.has {
			return fmt.Errorf("%s is from an earlier start, and has another %s: %s", file, s.key, otherQuickstart)
		}
	}
	return nil
}

// quickstartUpstreamConfig is the first configuration of a quick start with a backend.
//
//go:embed templates/quickstartupstream.toml
var quickstartUpstreamConfig string

// prepareProxy is Prepare for a proxy in front of the wanted server.
func (q *Quickstart) prepareProxy(ctx context.Context, wanted config.Upstream) error {
	isFirstStart := !exists(q.ConfigFile())
	err := q.createProxy(ctx, wanted)
	cert := findUnknownCertificate(&wanted, err, nil)
	if cert == nil || !isFirstStart || wanted.CAFile != "" {
		return err
	}
	wanted.CAFile, err = q.pin(cert)
	if err != nil {
		return err
	}
	wanted.ServerName = cert.serverName()
	return q.createProxy(ctx, wanted)
}

// pin saves the certificate if the user trusts it, and returns its file.
func (q *Quickstart) pin(cert *unknownCertificate) (file string, err error) {
	if q.Confirm == nil {
		flags := "--upstream-ca FILE"
		if name := cert.serverName(); name != cert.backend.ServerName {
			flags += " --upstream-name " + display.Printable(name)
		}
		return "", errors.New(cert.description() + "Run this command in a terminal to accept it, or add " + flags)
	}
	if err := q.Confirm(cert.question()); err != nil {
		return "", err
	}
	file, err = filepath.Abs(filepath.Join(q.Data, pinnedFile))
	if err != nil {
		return "", err
	}
	return file, atomicfile.Write(file, cert.asPEM(), 0o600)
}

// A dialError is a failed connection to the backend, explained for the user.
type dialError struct {
	backend *config.Upstream
	cause   error
}

func (e *dialError) Error() string {
	return display.Printable(upstreamcheck.Explain(e.backend, e.cause, upstreamcheck.FlagNames))
}

func (e *dialError) Unwrap() error { return e.cause }

// createProxy creates the missing files of a proxy, and connects to the wanted server.
func (q *Quickstart) createProxy(ctx context.Context, wanted config.Upstream) error {
	var text bytes.Buffer
	err := display.Fill(&text, quickstartUpstreamConfig, wanted)
	if err != nil {
		return err
	}
	return q.createData(text.Bytes(), func() error { return q.tryUpstream(ctx, &wanted) })
}

// tryUpstream connects to the wanted server, which must be the configured backend.
func (q *Quickstart) tryUpstream(ctx context.Context, wanted *config.Upstream) error {
	address := wanted.Address
	c, err := q.LoadConfig()
	if err != nil {
		return err
	}
	if len(c.Upstreams) == 0 || c.Upstreams[0].Address != address {
		return fmt.Errorf("%s is not for the backend %s: give another directory with --data", q.ConfigFile(), address)
	}
	u := &c.Upstreams[0]
	if u.Login == config.LoginOAuth {
		return fmt.Errorf("%s is for OAuth: give --oauth as at the first start, or run \"imapd serve --config %[1]s\"", q.ConfigFile())
	}
	err = q.Upstream.checkSame(q.ConfigFile(), wanted, u)
	if err != nil {
		return err
	}
	d, err := proxy.Dialer(u)
	if err != nil {
		return err
	}
	server, err := d.Dial(ctx)
	if err != nil {
		return &dialError{u, err}
	}
	defer server.Close()
	caps := server.Caps()
	if caps.Has(imap.CapLoginDisabled) && !caps.Has("AUTH=PLAIN") && caps.Has("AUTH=XOAUTH2") {
		return fmt.Errorf("%s accepts only OAuth tokens: add --oauth with your user name (docs/guides/oauth.md)", address)
	}
	return nil
}
