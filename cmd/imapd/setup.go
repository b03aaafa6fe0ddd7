package main

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/starling-mail/starling/internal/setup"
)

// installedConfig is the configuration in Starling's Debian package.
//
//go:embed installed.toml
var installedConfig []byte

func (a *app) setupCommand() *cobra.Command {
	o := setup.Options{Program: os.Args[0]}
	var proxy setup.ProxyOptions
	proxyFlags := proxySetupFlags(&proxy)
	cmd := &cobra.Command{
		Use:   "setup HOST",
		Short: "Write the configuration of a new server or proxy, and print the next steps",
		Long: `Write the configuration of a new server or proxy, and print the next steps. HOST is the
DNS name that clients use. The command asks before it replaces an existing configuration,
and keeps the old file. The new file is generated from the flags alone, so repeat your
earlier flags. The command lists any settings that would be lost or changed.

With --upstream, Starling is a proxy in front of this IMAP server, and HOST defaults to the
machine's name. The command first connects to the backend, and writes nothing if that fails.
Without --acme, --cert or a certificate from certbot, clients get a self-signed certificate.
For a cluster, pass --join on every node, --new-cluster on the first node, and --cluster-key
on the others.

With --mta, the node accepts mail from these machines by LMTP, and passes it to the backend, so
that new mail appears at once. Together with --domain, it serves only that domain. With
--balancer, it expects the PROXY protocol from these machines, and answers their health checks
on port 8993. The command prints the lines for Dovecot, Postfix and HAProxy.

A new proxy in front of Courier gets relay mode, unless you give --mode. The keys of an old file
that decide on folder names are kept: keep_separator, emulate_utf8, and a hidden UTF8=ACCEPT.

Without --upstream, Starling keeps the mail itself. The command adds the first
administrator, and prints DNS records and the settings of Postfix. Existing users are kept.
An existing configuration is kept if it has the same names, data directory and certificate.
With --sieve, it also writes a rule that files spam into Junk, and turns on ManageSieve and POP3.`,
		Example: `  imapd setup imap.example.org --upstream dovecot.example.org --acme
  imapd setup --upstream 192.0.2.5 --upstream-ca ca.pem --upstream-name dovecot.internal
  imapd setup --upstream dovecot.example.org --join 192.0.2.11,192.0.2.12 --new-cluster
  imapd setup --upstream dovecot.example.org --join 192.0.2.11,192.0.2.12 --cluster-key cluster.keys
  imapd setup --upstream dovecot.example.org --domain example.org --mta 192.0.2.25 --balancer 192.0.2.10
  imapd setup mail.example.org
  imapd setup mail.example.org --acme
  imapd setup mail.example.org --console
  imapd setup mail.example.org --sieve
  imapd setup mx1.example.net --domain example.org`,
		Args:        func(cmd *cobra.Command, args []string) error { return checkSetupUsage(cmd, args, proxyFlags) },
		Annotations: staysRoot,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				o.Host = args[0]
			}
			o.UseMachineName = len(args) == 0
			o.ConfigFile = a.configFile
			o.CertNamed = cmd.Flags().Changed("cert") || cmd.Flags().Changed("key")
			if cmd.Flags().Changed("upstream") {
				o.Proxy = &proxy
			}
			env := a.setupEnvironment()
			if !o.Replace && !cmd.Flags().Changed("console") && a.hasTerminal() {
				env.WantsConsole = a.askForConsole
			}
			return a.setUp(cmd.Context(), o, env)
		},
	}
	cmd.Flags().StringVar(&o.Domain, "domain", "",
		"the `domain` of the users' addresses (default: HOST without mail., imap. or mx.; none for a proxy)")
	cmd.Flags().StringVar(&o.Data, "data", "/var/lib/imapd", "data `directory` of the server")
	cmd.Flags().StringVar(&o.Cert, "cert", "/etc/ssl/mail.pem", "`file` of the certificate; certbot's, if it has one for HOST")
	cmd.Flags().StringVar(&o.Key, "key", "/etc/ssl/private/mail.key", "`file` of the certificate's key")
	cmd.Flags().BoolVar(&o.ACME, "acme", false, "get the certificate from Let's Encrypt, whose terms you accept")
	cmd.MarkFlagsMutuallyExclusive("acme", "cert")
	cmd.MarkFlagsMutuallyExclusive("acme", "key")
	cmd.Flags().BoolVar(&o.Console, "console", false,
		"turn on the web console, on port 8443 (default: ask on a terminal)")
	cmd.Flags().BoolVar(&o.Sieve, "sieve", false, "file spam into Junk, let filters send mail, and serve ManageSieve and POP3")
	for _, name := range removedSetupFlags {
		cmd.Flags().String(name, "", "no longer works")
		cmd.Flags().Lookup(name).Hidden = true
	}
	cmd.Flags().BoolVar(&o.Replace, "yes", false, "replace an existing configuration without asking")
	cmd.Flags().AddFlagSet(proxyFlags)
	annotateFlags(cmd, explicitFalse, "console") // it answers the question
	annotateFlags(cmd, emptyValue, "mode")
	cmd.MarkFlagsMutuallyExclusive("upstream-fingerprint", "upstream-ca")
	cmd.MarkFlagsMutuallyExclusive("upstream-fingerprint", "no-check")
	cmd.MarkFlagsMutuallyExclusive("new-cluster", "cluster-key")
	return cmd
}

// proxySetupFlags returns the flags that only a proxy has.
func proxySetupFlags(p *setup.ProxyOptions) *pflag.FlagSet {
	f := pflag.NewFlagSet("proxy", pflag.ContinueOnError)
	f.StringVar(&p.Upstream.Address, "upstream", "", "configure a proxy in front of the IMAP server at this `host` or host:port")
	f.StringVar(&p.Upstream.Mode, "mode", "", modeUsage)
	f.StringVar(&p.Upstream.TLS, "upstream-tls", "",
		"TLS `mode` of the backend: implicit, starttls or none (default: starttls for port 143, otherwise implicit)")
	f.BoolVar(&p.Upstream.Plaintext, "upstream-plaintext", false,
		"with --upstream-tls none: send passwords in clear text to another machine")
	f.StringVar(&p.CAFile, "upstream-ca", "", "PEM `file` with the private CA of the backend, or its self-signed certificate")
	f.StringVar(&p.Fingerprint, "upstream-fingerprint", "", "trust the backend's certificate if it has this SHA-256 `fingerprint`")
	f.StringVar(&p.Upstream.ServerName, "upstream-name", "", "the `name` in the backend's certificate (default: the host of --upstream)")
	f.BoolVar(&p.NoCheck, "no-check", false, "do not connect to the backend")
	f.StringVar(&p.ListenIMAP, "listen-imap", ":143", "`address` of the proxy for clients with STARTTLS")
	f.StringVar(&p.ListenIMAPS, "listen-imaps", ":993", "`address` of the proxy for clients with TLS")
	f.StringSliceVar(&p.MTA, "mta", nil, "IP `addresses` or networks of the MTAs that deliver through the proxy, separated by commas")
	f.Uint16Var(&p.BackendLMTPPort, "upstream-lmtp", 0, "with --mta: LMTP `port` of the backend (default 24)")
	f.StringVar(&p.ListenLMTP, "listen-lmtp", "",
		"with --mta: `address` of the proxy for LMTP (default :24, or :2424 if the backend has port 24 on a node's machine)")
	f.StringSliceVar(&p.Balancer, "balancer", nil, "IP `addresses` or networks of the load balancers, separated by commas")
	f.StringSliceVar(&p.Join, "join", nil, "`addresses` of all proxy nodes of a cluster, separated by commas")
	f.BoolVar(&p.NewCluster, "new-cluster", false, "create the cluster key, on the first node")
	f.StringVar(&p.KeySource, "cluster-key", "", "`file` with the first node's cluster key; - is standard input")
	f.StringVar(&p.NodeName, "node-name", "", "`name` of this node in the cluster (default: the machine's host name)")
	f.StringVar(&p.NodeAddress, "node-address", "",
		"IP `address` of this node for the others (default: the one in --join that this machine has)")
	f.StringVar(&p.ACMEDir, "acme-dir", "", "`directory` for the certificate of --acme that all nodes of a cluster share")
	return f
}

// removedSetupFlags have configured a Dovecot beside the store.
var removedSetupFlags = []string{"scripts", "dovecot"}

// checkSetupUsage returns an error if the arguments fit neither a proxy nor a server.
func checkSetupUsage(cmd *cobra.Command, args []string, proxyFlags *pflag.FlagSet) (err error) {
	for _, name := range removedSetupFlags {
		if cmd.Flags().Changed(name) {
			return fmt.Errorf("--%s no longer works, because Starling runs Sieve without Dovecot: leave it out, "+
				`and copy existing scripts with "imapd sieve import DIR" (docs/guides/upgrading.md)`, name)
		}
	}
	if cmd.Flags().Changed("upstream") {
		if cmd.Flags().Changed("sieve") {
			return errors.New("--sieve is only for a server that keeps the mail itself; " +
				"with --upstream, the filters stay on the backend")
		}
		return cobra.MaximumNArgs(1)(cmd, args)
	}
	if len(args) != 1 {
		return errors.New("give the name of this server, such as mail.example.org, or --upstream for a proxy")
	}
	proxyFlags.VisitAll(func(f *pflag.Flag) {
		if f.Changed {
			err = fmt.Errorf("--%s is for a proxy, and needs --upstream; "+
				"docs/start/store-cluster.md explains a cluster with the built-in store", f.Name)
		}
	})
	return err
}

// setUp writes the files, and prints the next steps.
func (a *app) setUp(ctx context.Context, o setup.Options, env setup.Environment) error {
	result, err := setup.Run(ctx, o, env)
	if err != nil {
		return err
	}
	if err := a.giveToService(); err != nil {
		return err
	}
	return a.printf("\n%s", result.NextSteps)
}

// setupEnvironment connects a setup to the terminal and the store.
func (a *app) setupEnvironment() setup.Environment {
	env := setup.Environment{
		Report:          func(text string) error { return a.printf("%s\n", text) },
		Warn:            a.warn,
		Open:            a.open,
		LoadConfig:      a.config,
		Control:         appControl{a},
		InstalledConfig: installedConfig,
	}
	if a.hasTerminal() {
		env.Confirm = a.confirm
	}
	return env
}

func (a *app) askForConsole() (bool, error) {
	answer, err := a.ask("Turn on the web console, on port 8443? Type yes or no:")
	return strings.EqualFold(answer, "yes"), err
}
