package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"sync"
	"syscall"

	"github.com/emersion/go-imap/v2"
	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/format/capability"
	"github.com/starling-mail/starling/internal/proxy/upstream"
	"github.com/starling-mail/starling/internal/setup"
	"github.com/starling-mail/starling/internal/setup/upstreamcheck"
)

const modeUsage = "`mode` of the proxy: track interprets commands and adds extensions, relay passes bytes unchanged (default track)"

// addQuickstartUpstream adds the flags for f. They have the names of imapd setup.
func addQuickstartUpstream(cmd *cobra.Command, f *setup.QuickstartUpstream) {
	s := cmd.Flags()
	s.StringVar(&f.Address, "upstream", "",
		"`address` of an IMAP server, or imap://address for STARTTLS: with --quickstart, run as a proxy in front of it")
	s.StringVar(&f.Mode, "mode", "", modeUsage)
	s.StringVar(&f.TLS, "upstream-tls", "",
		"`kind` of TLS to the backend: implicit, starttls, or none on this machine (default: by the port)")
	s.StringVar(&f.CAFile, "upstream-ca", "", "PEM `file` with the private CA of the backend, or its self-signed certificate")
	s.StringVar(&f.ServerName, "upstream-name", "", "the `name` in the backend's certificate (default: the host of --upstream)")
}

// checkQuickstartUpstream returns the first fault of the flags.
func checkQuickstartUpstream(f setup.QuickstartUpstream) error {
	switch f.TLS {
	case "", config.UpstreamImplicit, config.UpstreamStartTLS, config.UpstreamNone:
	default:
		return fmt.Errorf("--upstream-tls must be implicit, starttls or none, not %q", f.TLS)
	}
	switch {
	case f.Mode != "" && f.Mode != config.ModeTrack && f.Mode != config.ModeRelay:
		return fmt.Errorf("--mode must be track or relay, not %q", f.Mode)
	case f.Mode != "" && f.Address == "":
		return errors.New("--mode needs --quickstart and --upstream")
	}
	if f.Address == "" && f != (setup.QuickstartUpstream{}) {
		return errors.New("--upstream-tls, --upstream-ca and --upstream-name need --quickstart and --upstream")
	}
	return nil
}

// quickstartOAuthFlags are the flags of a quick start in front of a server that accepts only tokens.
type quickstartOAuthFlags struct {
	user    string
	options setup.QuickstartOAuth
	how     signInFlags
}

const withOAuth = "with --oauth: "

func (f *quickstartOAuthFlags) add(cmd *cobra.Command) {
	s := cmd.Flags()
	s.StringVar(&f.user, "oauth", "", "with --upstream: sign this `user` in by OAuth, and print a password for clients")
	s.StringVar(&f.options.POP3, "pop3", "", withOAuth+"`host:port` of the POP3 server (default: Microsoft's or Google's)")
	s.StringVar(&f.options.Submission, "submission", "", withOAuth+"`host:port` of the SMTP server (default: Microsoft's or Google's)")
	addClientFlags(cmd, &f.options.Client, withOAuth)
	f.how.add(cmd, withOAuth)
}

// prepareQuickstart prepares the kind of quick start that the flags ask for, and sets a.configFile.
// Each kind has a data directory of its own, unless the command line names one.
func (a *app) prepareQuickstart(ctx context.Context, f *serveFlags, dataGiven bool) (*setup.Introduction, error) {
	q := setup.Quickstart{Program: os.Args[0], Data: f.data, Upstream: f.upstream, LoadConfig: a.config}
	switch {
	case dataGiven:
	case f.oauth.user != "":
		q.Data += "-oauth"
	case f.upstream.Address != "":
		q.Data += "-upstream"
	}
	if f.oauth.user != "" {
		q.OAuth = a.quickstartOAuth(&f.oauth)
	}
	if a.hasTerminal() {
		q.Confirm = func(question string) error { return a.confirmUntil(ctx, question) }
	}
	a.configFile = q.ConfigFile()
	return q.Prepare(ctx)
}

// confirmUntil is confirm for a command that handles Ctrl-C itself, by ending ctx.
func (a *app) confirmUntil(ctx context.Context, question string) error {
	answer := make(chan error, 1)
	go func() { answer <- a.confirm(question) }() // reading the terminal cannot be interrupted
	select {
	case err := <-answer:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// whileTerminalIsOpen returns a context that ends when the terminal is closed. Otherwise its SIGHUP
// would only reload a quick start, which would keep its ports in the background.
func (a *app) whileTerminalIsOpen(ctx context.Context) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	hangup := make(chan os.Signal, 1)
	signal.Notify(hangup, syscall.SIGHUP)
	var watching sync.WaitGroup
	watching.Go(func() {
		defer cancel()
		for ctx.Err() == nil && a.hasTerminal() {
			select {
			case <-hangup:
			case <-ctx.Done():
			}
		}
	})
	return ctx, func() {
		cancel()
		watching.Wait()
		signal.Stop(hangup)
	}
}

// quickstartOAuth returns the options for the flags. The user signs in on the terminal.
func (a *app) quickstartOAuth(f *quickstartOAuthFlags) *setup.QuickstartOAuth {
	o := f.options
	o.RedirectPort = int(f.how.port)
	o.EnsureGrant = func(ctx context.Context) (string, error) {
		server, err := a.signInServer(f.how, upstreamcheck.FlagNames)
		if err != nil {
			return "", err
		}
		user, err := server.EnsureGrant(ctx, f.user)
		return user, errors.Join(err, a.endControl()) // the server opens the store next
	}
	return &o
}

// introduceRunning prints the settings for a client if an earlier start is still running, and
// reports whether it is.
func (a *app) introduceRunning(ctx context.Context, i *setup.Introduction) (bool, error) {
	c, err := a.config()
	if err != nil {
		return false, err
	}
	running, err := admin.Dial(ctx, c.Server.ControlSocket)
	if err != nil {
		return false, nil
	}
	defer running.Close()
	i.Running = true
	return true, a.introduce(ctx, i, c, running.Service)
}

// introduce prints the next steps of a quick start.
func (a *app) introduce(ctx context.Context, i *setup.Introduction, c *config.Config, s *admin.Service) error {
	text, err := i.Complete(ctx, c, s)
	if err != nil {
		return err
	}
	return a.printf("%s", text)
}

// compareFeatures prints the features that a server with these capabilities lacks.
func compareFeatures(w io.Writer, server string, caps imap.CapSet, c *config.Config) {
	hidden := capability.NewFilter(c.IMAP.HideCapabilities)
	emulateUTF8 := c.Upstreams[0].EmulateUTF8 // a quick start has one backend
	var text bytes.Buffer
	var absent []string
	fmt.Fprintf(&text, "\nStarling adds to %s:\n", server)
	for _, f := range upstream.Features(caps, emulateUTF8) {
		name := upstreamcheck.FeatureName(f, caps, hidden)
		switch {
		case name == "":
		case f.How == upstream.Emulated:
			fmt.Fprintf(&text, "  %s: %s\n", name, f.Note)
		case f.How == upstream.Absent:
			absent = append(absent, name)
		}
	}
	if len(absent) > 0 {
		fmt.Fprintf(&text, "\nNot available with this server: %s\n", strings.Join(absent, ", "))
	}
	fmt.Fprintln(&text)
	_, _ = w.Write(text.Bytes())
}

// quickstartFile returns the configuration of a quick start in the working directory, or "".
func quickstartFile() string {
	for _, data := range []string{"data", "data-upstream", "data-oauth"} {
		file := filepath.Join(data, "config.toml")
		_, err := os.Stat(file)
		if err == nil {
			return file
		}
	}
	return ""
}
