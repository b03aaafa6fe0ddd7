// Imapd is the server of Starling, with subcommands for administration.
//
// This package has only the command line: flags, prompts and output, in files named after their
// subcommands. The running server is in internal/node, and the operations of administrators are in
// package admin.
//
// Read main.go first, then serve.go, which loads the configuration and runs a node. Continue with
// internal/node/start.go.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/base/usage"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/node"
	"github.com/starling-mail/starling/internal/setup"
)

// Exit codes of most commands. deliver uses those of sysexits.h, and probe has its own.
const (
	exitFailure = 1
	exitUsage   = 2
	exitFaults  = 3 // a check found faults
)

func main() {
	os.Exit(run(os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
}

// run runs one command and returns its exit code.
func run(args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	stdout = guarded(stdout)
	stderr = guarded(stderr)
	a := &app{stdin: stdin, stdout: stdout, stderr: stderr}
	root := a.root()
	// Registering completions visits all flags, and cobra keeps them until the process ends.
	if slices.ContainsFunc(args, isCompletionRequest) {
		a.completeValues(root)
	}
	root.SetArgs(args)
	root.SetIn(stdin)
	root.SetOut(stdout)
	root.SetErr(stderr)
	cmd, err := root.ExecuteContextC(context.Background())
	defer a.noteMissingStore(cmd, err) // below the error
	if err == nil {
		return 0
	}
	// After an unknown flag, the following ones are not parsed.
	if a.nagios || cmd.Flag("nagios") != nil && slices.Contains(args, "--nagios") {
		return int(nagiosFailure(stdout, err))
	}
	if text := err.Error(); text != "" {
		fmt.Fprintf(stderr, "imapd: %s%s\n", text, a.permissionHint(err))
	}
	if e, ok := errors.AsType[*exitError](err); ok {
		return e.code
	}
	if _, ok := errors.AsType[*usage.Error](err); ok {
		return exitUsage
	}
	if !a.began {
		if cmd.HasParent() {
			fmt.Fprintln(stderr, "Usage:", cmd.UseLine())
		}
		fmt.Fprintf(stderr, "Try \"%s --help\".\n", cmd.CommandPath())
		return exitUsage
	}
	return exitFailure
}

// An exitError is an error that determines the exit code.
type exitError struct {
	code int
	err  error // nil: the message was already printed
}

func (e *exitError) Error() string {
	if e.err == nil {
		return ""
	}
	return e.err.Error()
}

func (e *exitError) Unwrap() error { return e.err }

// usageErrorf returns an error for wrong usage.
func usageErrorf(format string, args ...any) error {
	return &exitError{exitUsage, fmt.Errorf(format, args...)}
}

// noArguments is cobra.NoArgs, but calls an argument a command only if there are subcommands.
func noArguments(cmd *cobra.Command, args []string) error {
	if len(args) == 0 || cmd.HasSubCommands() {
		return cobra.NoArgs(cmd, args)
	}
	return fmt.Errorf("unexpected argument %q: this command takes only flags", args[0])
}

// An app is one run of imapd.
type app struct {
	stdin          io.Reader
	stdout, stderr io.Writer
	configFile     string
	dataDir        string // empty until the configuration is loaded
	withoutStore   bool   // the loaded configuration has store.kind = "none"
	began          bool   // the command line was valid and the command has started
	json           bool   // the flag --json
	nagios         bool   // the flag --nagios
	opened         *control
	subjects       admin.Subjects // outlasts endControl
}

// configVariable is the environment variable that replaces the default of --config.
const configVariable = "IMAPD_CONFIG"

// permissionHint returns advice to print after err if this user has no access to the data directory.
func (a *app) permissionHint(err error) string {
	e, ok := errors.AsType[*fs.PathError](err)
	if !ok || a.dataDir == "" || !errors.Is(e, fs.ErrPermission) {
		return ""
	}
	inside, above := strings.HasPrefix(e.Path, a.dataDir), strings.HasPrefix(a.dataDir, e.Path)
	if !inside && !above {
		return ""
	}
	return "\nRun imapd as root, or as the server's user, who needs access to " + a.dataDir
}

func (a *app) root() *cobra.Command {
	root := &cobra.Command{
		Use:   "imapd",
		Short: "Starling, an IMAP proxy and server",
		Long: `Starling, an IMAP proxy and server. It runs in front of your IMAP servers, or keeps
the mail itself.

Commands for users and their mail work whether the server is running or not: they
use its control socket, or else open the store themselves. Run them as root or as
the user that the server runs as.

An empty argument or value is wrong usage, and so is a flag in place of a value.
A switch with =false counts as not given.

Exit codes: 0 success; 1 failure; 2 wrong usage; 3 a check found faults. deliver
has the exit codes of sysexits.h; the help of probe and check-upstream lists theirs.`,
		Example: `  imapd serve --quickstart
  imapd serve --quickstart --upstream imap.example.org
  imapd serve --config /etc/imapd/config.toml
  imapd user add alice@example.org --random`,
		SilenceUsage:  true,
		SilenceErrors: true,
	}
	file := cmp.Or(os.Getenv(configVariable), setup.DefaultConfigFile)
	root.PersistentFlags().StringVarP(&a.configFile, "config", "c", file, "configuration `file`; its default can be set by "+configVariable)
	addGroup(root, "server", "Run a node:",
		a.serveCommand(), a.statusCommand(), a.setupCommand(), a.checkConfigCommand(), a.reloadCommand(),
		a.copyCertificatesCommand(), a.demoCommand(), a.planCommand())
	addGroup(root, "proxy", "In front of other servers:",
		a.upstreamCommand(), a.migrateCommand(), a.checkUpstreamCommand(), a.oauthCommand(), a.watchCommand())
	addGroup(root, "users", "Users and their clients:",
		a.userCommand(), a.authCommand(), a.whoCommand(), a.traceCommand(), a.kickCommand(), a.eventsCommand())
	addGroup(root, "mail", "Mail in the built-in store:",
		a.mailCommand(), a.deliverCommand(), a.importCommand(), a.exportCommand(), a.indexCommand(),
		a.quotaCommand(), a.sieveCommand(), a.aclCommand(), a.mailboxCommand())
	addGroup(root, "store", "The built-in store and its backups:",
		a.backupCommand(), a.checkStoreCommand(), a.resumeCleanupCommand(), a.storeFormatCommand(), a.accountCommand())
	addGroup(root, "cluster", "Cluster:",
		a.clusterCommand(), a.probeCommand())
	addGroup(root, "about", "About imapd:",
		a.manCommand(), a.versionCommand())
	root.SetHelpCommandGroupID("about")
	root.SetCompletionCommandGroupID("about")
	addCommandLineCheck(root)
	a.noteBegin(root)
	printUsage := root.UsageFunc()
	root.SetUsageFunc(func(cmd *cobra.Command) error {
		withPlainSwitches(cmd.Flags())
		return printUsage(cmd)
	})
	root.Version = versionText()
	root.SetVersionTemplate("{{.Version}}\n")
	return root
}

// addGroup adds commands that the help lists under one title.
func addGroup(root *cobra.Command, id, title string, commands ...*cobra.Command) {
	root.AddGroup(&cobra.Group{ID: id, Title: title})
	for _, cmd := range commands {
		cmd.GroupID = id
		root.AddCommand(cmd)
	}
}

// noteBegin makes each command set a.began when it starts. An error before that means wrong usage.
func (a *app) noteBegin(cmd *cobra.Command) {
	if run := cmd.RunE; run != nil {
		cmd.RunE = func(cmd *cobra.Command, args []string) error {
			a.began = true
			if cmd.Annotations["root"] == "" {
				if err := a.becomeOwner(); err != nil {
					return err
				}
			}
			return errors.Join(run(cmd, args), a.endControl())
		}
	}
	for _, sub := range cmd.Commands() {
		a.noteBegin(sub)
	}
}

// group returns a command that only has subcommands. It fails if the subcommand is missing or unknown.
func group(cmd *cobra.Command, subcommands ...*cobra.Command) *cobra.Command {
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		err := fmt.Errorf("%q needs a command", cmd.CommandPath())
		if len(args) > 0 {
			err = fmt.Errorf("unknown command %q for %q", args[0], cmd.CommandPath())
		}
		return usageErrorf("%w; see \"%s --help\"", err, cmd.CommandPath())
	}
	cmd.AddCommand(subcommands...)
	return cmd
}

// config loads the configuration. If this fails, the error lists the faults, or says how to name
// another file.
func (a *app) config() (*config.Config, error) {
	c, err := config.Load(a.configFile)
	if err == nil {
		a.dataDir = c.Server.DataDir
		a.withoutStore = c.Store.Kind == config.StoreNone
		return c, nil
	}
	if _, serr := os.Stat(a.configFile); errors.Is(serr, fs.ErrNotExist) {
		if file := quickstartFile(); file != "" {
			return nil, fmt.Errorf("no configuration: %w\nFor the quick start in this directory, add: -c %s", err, file)
		}
		return nil, fmt.Errorf("no configuration: %w\n"+
			"Name the file with --config or %s. To try Starling without one: imapd serve --quickstart", err, configVariable)
	}
	return nil, fmt.Errorf("the configuration has faults:\n%w", err)
}

// names loads the configuration, and returns its rules for the names of users too.
func (a *app) names() (*config.Config, *auth.Normalizer, error) {
	c, err := a.config()
	if err != nil {
		return nil, nil, err
	}
	names, err := node.Normalizer(c)
	return c, names, err
}
