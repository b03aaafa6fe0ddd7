package main

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/config"
)

// quickstartServerFlags describe the upstream of a quick start. They have the names of imapd setup.
type quickstartServerFlags struct {
	address, tls, caFile, serverName string
}

func (f *quickstartServerFlags) add(cmd *cobra.Command) {
	s := cmd.Flags()
	s.StringVar(&f.address, "upstream", "",
		"`address` of an IMAP server, or imap://address for STARTTLS: with --quickstart, run as a proxy in front of it")
	s.StringVar(&f.tls, "upstream-tls", "",
		"`kind` of TLS to the upstream: implicit, starttls, or none on this machine (default: by the port)")
	s.StringVar(&f.caFile, "upstream-ca", "", "PEM `file` with the private CA of the upstream, or its self-signed certificate")
	s.StringVar(&f.serverName, "upstream-name", "", "the `name` in the upstream's certificate (default: the host of --upstream)")
}

// check returns the first fault of the flags.
func (f *quickstartServerFlags) check() error {
	switch f.tls {
	case "", config.UpstreamImplicit, config.UpstreamStartTLS, config.UpstreamNone:
	default:
		return fmt.Errorf("--upstream-tls: %q; allowed: implicit, starttls, none", f.tls)
	}
	if f.address == "" && *f != (quickstartServerFlags{}) {
		return errors.New("--upstream-tls, --upstream-ca and --upstream-name need --quickstart and --upstream")
	}
	return nil
}

// upstream returns the keys of the [[upstream]] that the flags ask for.
func (f *quickstartServerFlags) upstream() (config.Upstream, error) {
	u := config.Upstream{Address: f.address, TLS: config.UpstreamImplicit, ServerName: f.serverName}
	scheme, address, isURL := strings.Cut(f.address, "://")
	switch {
	case isURL && scheme != "imap" && scheme != "imaps":
		return u, usageErrorf("--upstream: %s://; allowed: host, host:port, imaps://host or imap://host", scheme)
	case isURL:
		u.Address = strings.TrimSuffix(address, "/")
	}
	_, port, _ := net.SplitHostPort(u.Address)
	if isURL && scheme == "imap" || !isURL && port == "143" {
		u.TLS = config.UpstreamStartTLS
	}
	u.TLS = cmp.Or(f.tls, u.TLS)
	if f.caFile == "" {
		return u, nil
	}
	var err error
	u.CAFile, err = filepath.Abs(f.caFile) // a relative path would begin in the data directory
	return u, err
}

// checkSame refuses flags that would have no effect, because the configuration of an earlier start has
// other values. wanted is the result of upstream.
func (f *quickstartServerFlags) checkSame(file string, wanted, has *config.Upstream) error {
	return checkUnchanged(file, []quickstartSetting{
		{"tls", f.tls, has.TLS},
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
