package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/base/atomicfile"
	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/filters"
	"github.com/starling-mail/starling/internal/filters/scriptdir"
	"github.com/starling-mail/starling/internal/node"
	"github.com/starling-mail/starling/mailbox"
)

func (a *app) sieveImport() *cobra.Command {
	i := scriptImport{app: a}
	cmd := &cobra.Command{
		Use:   "import DIR",
		Short: "Copy Dovecot's scripts into the store",
		Long: `Copy Dovecot's scripts into the store. Those of alice@example.org are the files
DIR/example.org/alice/sieve/NAME.sieve, and the link DIR/example.org/alice/.dovecot.sieve leads to
the active one. Otherwise .sieve there counts, or else sieve/dovecot.sieve. Users without an active
script are named. If DIR has no script at all, the exit code is 1. No node needs to run, and nothing
in DIR is changed.

A directory that has not changed since its import is skipped, so a second run undoes no edit. The
first import after "imapd sieve export" compares the exported users' directories with the store again. Names without
a user are listed and skipped.

A user's scripts are not imported if the active one is faulty, if they exceed store.annotation_size,
if one sends mail and sieve.smtp is not set, or if the user has other scripts in the store. Nor
are those in the directory of an alias. The command then goes on with the others, and exits with 3.

A directory belongs to the account that had its name at the first import. If the name has another
owner now, the directory is not imported, even with --replace, and the command exits with 1.

If the link sieve-scripts in the data directory leads to DIR, a successful import removes it.`,
		Example: `  imapd sieve import /var/lib/starling-sieve --dry-run
  imapd sieve import /var/lib/starling-sieve`,
		Args: cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error { return i.run(args[0]) },
	}
	cmd.Flags().BoolVar(&i.dryRun, "dry-run", false, "only compile the active scripts; this needs neither configuration nor store")
	cmd.Flags().BoolVar(&i.replace, "replace", false, "delete the scripts that a user has in the store, if the user's directory is new or changed")
	cmd.MarkFlagsMutuallyExclusive("dry-run", "replace")
	return cmd
}

// A scriptImport is one run of "imapd sieve import".
type scriptImport struct {
	app             *app
	dryRun, replace bool
	dir             *scriptdir.Dir

	// These count homes with scripts.
	accepted, unchanged, unowned, failed int
	reused                               int // those of the failed ones whose name has another owner now
}

func (i *scriptImport) run(path string) (err error) {
	i.dir, err = scriptdir.Open(path)
	if err != nil {
		return err
	}
	defer i.dir.Close()
	homes, err := i.dir.Homes()
	if err != nil {
		return err
	}
	if i.dryRun {
		return i.check(homes, path)
	}
	c, err := i.app.configWithStore()
	if err != nil {
		return err
	}
	if err := i.refuseDomain(homes); err != nil {
		return err
	}
	for _, home := range homes {
		if err := i.importHome(home); err != nil {
			return fmt.Errorf("%s: %w", display.Printable(home.Name), err)
		}
	}
	const summary = "imported: %s; unchanged: %d; without a user: %d; failed: %d\n"
	err = i.app.printf(summary, display.Count(i.accepted, "user"), i.unchanged, i.unowned, i.failed)
	if err := errors.Join(err, i.failure()); err != nil {
		return err
	}
	if !isSameFile(filepath.Join(c.Server.DataDir, node.ScriptsLink), path) { // the node waits for its import
		if err := i.checkLayout(path); err != nil {
			return err
		}
	}
	return i.finish(c, path)
}

// refuseDomain returns an error if the directory is that of one domain. Its homes would go to the users with the same
// names in auth.default_domain.
func (i *scriptImport) refuseDomain(homes []scriptdir.Home) error {
	for _, home := range homes {
		if strings.Contains(home.Name, "@") {
			continue
		}
		address := home.Name + "@" + i.dir.Name()
		owner, err := i.app.do(admin.FindOwner{Name: address})
		if err != nil {
			return err
		}
		if owner.User != "" && i.app.normalized(address) != i.app.normalized(home.Name) {
			return fmt.Errorf("this is the directory of the domain %s: name the one above it", display.Printable(i.dir.Name()))
		}
	}
	return nil
}

// read returns the scripts of a home, and names those that no import takes.
func (i *scriptImport) read(home scriptdir.Home) (scriptdir.Scripts, error) {
	scripts, err := i.dir.Read(home)
	if !home.IsLink {
		for _, path := range scripts.OfPanel {
			i.report(home, path+" is not imported: add its rules to the user's script")
		}
	}
	return scripts, err
}

// check compiles the active scripts.
func (i *scriptImport) check(homes []scriptdir.Home, path string) error {
	for _, home := range homes {
		scripts, err := i.read(home)
		if err == nil && (home.IsLink || len(scripts.Texts) == 0) { // a link's target is checked by itself
			continue
		}
		if err == nil {
			err = filters.Import{Texts: scripts.Texts, Active: scripts.Active}.Check(true)
		}
		if err != nil {
			i.fail(home, err)
			continue
		}
		i.accepted++
		i.warnOfHome(home, scripts)
	}
	err := i.app.printf("without faults: %s; with faults: %d\n", display.Count(i.accepted, "user"), i.failed)
	return errors.Join(err, i.failure(), i.checkLayout(path))
}

// importHome reports the faults of a home itself. It returns an error only if the store fails.
func (i *scriptImport) importHome(home scriptdir.Home) error {
	owner, err := i.app.do(admin.FindOwner{Name: home.Name})
	if err != nil {
		return err
	}
	scripts, readErr := i.read(home)
	isEmpty := readErr == nil && len(scripts.Texts) == 0
	isUser := owner.User != "" && !owner.IsAlias
	switch {
	case owner.IsAlias && home.IsLink && !isEmpty: // an alias needs no link: its user's script filters its mail
		return i.app.change(admin.ClaimScriptLink{Name: home.Name})
	case !isUser && (isEmpty || home.IsLink):
	case owner.User == "":
		i.unowned++
		i.report(home, "skipped, because no user has this name")
	case owner.IsAlias:
		const format = "this is an alias, and the script of %s now filters its mail: add its rules there, and move %s away"
		i.fail(home, fmt.Errorf(format, owner.User, home.Path))
	case readErr != nil:
		i.fail(home, readErr)
	default:
		return i.store(home, owner.User, scripts)
	}
	return nil
}

func (i *scriptImport) store(home scriptdir.Home, user string, scripts scriptdir.Scripts) error {
	for name := range scripts.Texts {
		if err := filters.CheckName(name); err != nil { // JSON would repair it
			i.fail(home, err)
			return nil
		}
	}
	i.warnOfHome(home, scripts)
	set := admin.NewScriptSet(scripts.Texts, scripts.Active)
	changed, err := i.app.do(admin.ImportScripts{User: user, Scripts: set, Digest: scripts.Digest(), Replace: i.replace})
	switch kind := mailbox.KindOf(err); {
	case kind == mailbox.AlreadyExists:
		i.fail(home, fmt.Errorf("%w: --replace deletes them, or move %s away to keep them", err, home.Path))
	case kind == mailbox.NoPerm:
		i.reused++
		i.fail(home, fmt.Errorf(`%w: move %s away, and store the scripts that the new user needs with "imapd sieve put"`, err, home.Path))
	case kind == mailbox.Cannot || kind == mailbox.TooBig || kind == mailbox.Limit:
		i.fail(home, err)
	case err != nil:
		return err
	case changed:
		i.accepted++
	case len(scripts.Texts) > 0:
		i.unchanged++
	}
	return nil
}

// warnOfHome names the faults that do not prevent the import of a home.
func (i *scriptImport) warnOfHome(home scriptdir.Home, scripts scriptdir.Scripts) {
	if len(scripts.Texts) > 0 && scripts.Active == "" {
		i.report(home, "no script is active, because no link .dovecot.sieve, .sieve or sieve/dovecot.sieve leads to one")
	}
	for _, warning := range (filters.Scripts{Texts: scripts.Texts, Active: scripts.Active}).Warnings() {
		i.app.warn(display.Printable(home.Name + ": " + warning))
	}
	for _, path := range scripts.Skipped {
		i.app.warn(display.Printable(path) + " is skipped, because it is not a regular file")
	}
}

func (i *scriptImport) report(home scriptdir.Home, text string) {
	fmt.Fprintln(i.app.stdout, display.Printable(home.Name+": "+text))
}

func (i *scriptImport) fail(home scriptdir.Home, err error) {
	i.failed++
	i.report(home, err.Error())
}

// failure returns an error if a home has failed.
func (i *scriptImport) failure() error {
	if i.failed == 0 {
		return nil
	}
	if i.reused > 0 {
		return fmt.Errorf("the scripts of %s were not imported, because they belong to earlier users", display.Count(i.reused, "name"))
	}
	const format = "the scripts of %s cannot be imported: correct them, or move their directories away, and repeat the command"
	return &exitError{exitFaults, fmt.Errorf(format, display.Count(i.failed, "name"))}
}

// checkLayout returns an error if no home had scripts. In the directory of "imapd setup --sieve" of earlier
// releases that is no mistake.
func (i *scriptImport) checkLayout(path string) error {
	if i.accepted+i.unchanged+i.unowned+i.failed > 0 || hasSetupRules(path) {
		return nil
	}
	const format = "no script was found: those of alice@example.org must be the files %s, " +
		"with a link such as .dovecot.sieve beside that directory. For other layouts, copy them so, or use imapd migrate"
	return fmt.Errorf(format, display.Printable(filepath.Join(path, "example.org/alice/sieve/NAME.sieve")))
}

func hasSetupRules(path string) bool {
	_, err := os.Stat(filepath.Join(path, "spam.sieve"))
	return err == nil
}

// finish removes the link that keeps the node from starting, if it leads to the imported directory.
func (i *scriptImport) finish(c *config.Config, path string) error {
	if hasSetupRules(path) && c.Sieve.Before == "" && c.Sieve.After == "" {
		i.app.warn("the rules in spam.sieve no longer run: copy that file, and name the copy in sieve.before")
	}
	link := filepath.Join(c.Server.DataDir, node.ScriptsLink)
	target, err := os.Readlink(link)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if !isSameFile(link, path) {
		i.app.warn(fmt.Sprintf("the node does not start yet, because %s leads to another directory: %s", link, target))
		return nil
	}
	if err := os.Remove(link); err != nil {
		return err
	}
	if err := atomicfile.SyncFolder(c.Server.DataDir); err != nil {
		return err
	}
	return i.app.printf("removed the link %s\n", link)
}

func isSameFile(a, b string) bool {
	first, firstErr := os.Stat(a)
	second, secondErr := os.Stat(b)
	return firstErr == nil && secondErr == nil && os.SameFile(first, second)
}
