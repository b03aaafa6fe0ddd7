package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/starling-mail/starling/internal/admin/migrationplan"
	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/migration"
	"github.com/starling-mail/starling/internal/proxy/placement"
)

// migrateFlags are the flags of the command migrate.
type migrateFlags struct {
	migration.Migrator
	userList     string
	copy         string
	passwordFile string
	parallel     int
}

// notMigrated names the data that stays at the source of at least one user.
func notMigrated(results []migration.Result) []string {
	list := []string{"POP3 UIDLs"}
	copies := func(r migration.Result) bool { return r.CopiesScripts }
	leaves := func(r migration.Result) bool {
		return !r.CopiesScripts && (r.Outcome == migration.Migrated || r.Outcome == migration.Planned)
	}
	if !slices.ContainsFunc(results, copies) || slices.ContainsFunc(results, leaves) {
		list = append(list, "Sieve scripts")
	}
	return append(list, "rights", "quota", "annotations", "special uses", "push devices")
}

func (a *app) migrateCommand() *cobra.Command {
	f := new(migrateFlags)
	cmd := &cobra.Command{
		Use:   "migrate [USER...] --to TARGET",
		Short: "Move users with their mail to another backend or to the built-in store",
		Long: `Move users with their mail to another backend or to the built-in store, while they work. The command
copies an account, pauses the user on all nodes, copies again, and switches if both sides agree.
Clients reconnect, and download nothing again. The source is never changed.

TARGET is the name of an [[upstream]], a server as UPSTREAM/HOST:PORT, or "local" for the built-in store.
Starling fills the built-in store itself. For other targets, --copy specifies a program that mirrors one
account. It gets IMAPD_USER, and IMAPD_SOURCE_ and IMAPD_TARGET_ with USER, HOST and PORT, in its
environment. IMAPD_SOURCE_SHARED has patterns for the shared folders that it must skip, one per line.
docs/guides/migration.md has such a program for Dovecot.

Run the command again to continue. For users who were switched it copies nothing, and only reports
mail that has reached the source since (exit code 3). The exit code is also 3 if the copier has put
mail aside that only the target had, or if the target serves a user without a known migration.

A user who is refused or fails stays at the source, even if the route changes. "imapd upstream
migrations" lists these users too, and "imapd upstream move USER --back" gives up.`,
		Example: `  imapd migrate alice@example.org --to local
  imapd migrate --user-list users.csv --to new --copy /etc/imapd/copy --parallel 8`,
		Args: f.check,
		RunE: func(_ *cobra.Command, args []string) error { return a.migrate(f, args) },
	}
	s := cmd.Flags()
	s.StringVar(&f.To, "to", "", "the `target`: an [[upstream]], UPSTREAM/HOST:PORT, or local")
	s.StringVar(&f.userList, "user-list", "", "`file` with the users, as for import")
	s.IntVar(&f.parallel, "parallel", 4, "number of users to move at the same time")
	s.BoolVar(&f.DryRun, "dry-run", false, "only check both sides, and count the mail")
	s.StringVar(&f.copy, "copy", "", "the `program` that copies an account to a backend; arguments may follow after spaces")
	s.StringVar(&f.Master.User, "master-user", "",
		"`name` of a user who may log in as any other, on the backends without master_user, and on Starling during the pause")
	s.StringVar(&f.passwordFile, "password-file", "", "`file` with the password of --master-user in its first line (default: ask)")
	s.DurationVar(&f.MaxPause, "max-pause", 30*time.Second, "time after which a paused user is resumed at the source")
	s.BoolVar(&f.AllowNewUIDs, "allow-new-uids", false, "switch although clients must download mailboxes again")
	s.BoolVar(&f.AllowRenames, "allow-renames", false, "switch although clients will see different mailbox names, or a different separator or encoding")
	return a.withJSON("a JSON object with the result for each user", cmd)
}

func (f *migrateFlags) check(_ *cobra.Command, args []string) error {
	switch {
	case f.To == "":
		return errors.New("--to must name the target")
	case (len(args) > 0) == (f.userList != ""):
		return errors.New("give either user names or --user-list")
	case f.parallel < 1 || f.parallel > 100:
		return errors.New("--parallel must be 1 to 100")
	case f.MaxPause <= 0 || f.MaxPause > time.Hour:
		return errors.New("--max-pause must be positive, and at most 1h")
	case f.passwordFile != "" && f.Master.User == "":
		return errors.New("--password-file needs --master-user")
	}
	return nil
}

// complete fills in the fields of the Migrator that are no flags.
func (f *migrateFlags) complete(a *app) (err error) {
	f.Config, err = a.config()
	if err != nil {
		return err
	}
	f.Imports = filepath.Join(f.Config.Server.DataDir, journals)
	f.Records = filepath.Join(f.Config.Server.DataDir, migrationplan.Folder)
	f.Copy = strings.Fields(f.copy)
	if len(f.Copy) > 0 {
		if _, err := exec.LookPath(f.Copy[0]); err != nil {
			return fmt.Errorf("--copy: %w", err)
		}
	}
	if f.Master.User != "" {
		f.Master.Password, err = a.importPassword(&importFrom{passwordFile: f.passwordFile})
	}
	return err
}

func (a *app) migrate(f *migrateFlags, args []string) error {
	users, err := a.listedUsers(f.userList, args)
	if err != nil {
		return err
	}
	if err := f.complete(a); err != nil {
		return err
	}
	c, err := a.control()
	if err != nil {
		return err
	}
	show := a.newImportProgress(len(users))
	f.Server = c.Service
	f.Say = show.warn
	f.Warn = show.warnOnce
	f.Copied = show.add

	report := migrationReport{stdout: a.stdout, json: a.json, progress: show}
	results := make([]migration.Result, len(users))
	var workers errgroup.Group
	workers.SetLimit(f.parallel)
	for i, user := range users {
		workers.Go(func() error {
			results[i] = f.Migrate(c.ctx, user)
			report.show(c.ctx, results[i])
			return nil
		})
	}
	_ = workers.Wait() // the results have the errors
	show.finish()
	return report.summarize(c.ctx, results)
}

// A migrationReport prints the results of "imapd migrate".
type migrationReport struct {
	stdout   io.Writer
	json     bool
	progress *importProgress
}

// show prints the result for one user.
func (m migrationReport) show(ctx context.Context, r migration.Result) {
	m.progress.mu.Lock()
	defer m.progress.mu.Unlock()
	m.progress.clear()
	m.progress.ready++
	interrupted := ctx.Err() != nil && r.Outcome == migration.Failed
	if m.json || interrupted {
		return
	}
	isNew := func(warning string) bool { return m.progress.repeated.isNew(r.User, warning) }
	for i, line := range migrationLines(r, isNew) {
		line = display.Printable(strings.ReplaceAll(line, "\n", "; "))
		if i == 0 {
			fmt.Fprintf(m.stdout, "[%d/%d] %s: %s\n", m.progress.ready, m.progress.users, r.User, line)
		} else {
			fmt.Fprintf(m.stdout, "  %s\n", line)
		}
	}
}

// migrationLines describes a result: first the outcome, and then the details. Unless the migration has
// failed, it leaves out the warnings for which isNew is false.
func migrationLines(r migration.Result, isNew func(warning string) bool) (lines []string) {
	add := func(format string, args ...any) { lines = append(lines, fmt.Sprintf(format, args...)) }
	warn := func(text string) {
		if r.Outcome == migration.Failed || isNew(text) { // it may be the reason of a refusal
			lines = append(lines, text)
		}
	}
	size := display.Count(r.Messages, "message") + " in " + display.Count(r.Mailboxes, "folder")
	switch r.Outcome {
	case migration.Migrated:
		add("migrated from %s to %s: %s, paused for %.1f s", r.From, r.To, size, r.PausedSeconds)
	case migration.Planned:
		add("would be migrated from %s to %s: %s", r.From, r.To, size)
	case migration.Unchanged:
		add("is at %s already", r.To)
		if r.NoMigrationKnown {
			add("no migration has brought the user there")
		}
	default:
		add("failed: %s", r.Error)
	}
	lines = append(lines, r.Differences...)
	if len(r.Differences) > 0 {
		add("if another run finds the same differences, check the copier, and the limits of the target for names and keywords")
	}
	for _, name := range r.NewUIDs {
		add("%s: new UIDs", name)
	}
	if r.NewSeparator {
		warn("the hierarchy separator changes: Thunderbird loads all folders again")
	}
	if r.NewPrefix {
		warn("the prefix of the namespace changes: clients see the folders in another place")
	}
	for _, name := range r.NewEncoding {
		add("%s: only one side offers the name in UTF-8: Thunderbird loads this folder again", name)
	}
	if len(r.NewEncoding) > 0 {
		warn(`if only the target offers UTF8=ACCEPT, hide_capabilities = ["UTF8=ACCEPT"] in [imap] keeps these folders; ` +
			"first read docs/guides/client-setup.md#folder-names-in-thunderbird")
	}
	for _, rename := range r.Renamed {
		add("%s: renamed to %s", rename.From, rename.To)
	}
	for _, text := range r.Shared {
		warn(text)
	}
	if r.Sieve != "" {
		add("%s", r.Sieve)
	}
	for _, name := range r.LeftOut {
		warn(name + ": left out, because all its messages are in other folders")
	}
	if unproven := r.Unproven; unproven != nil {
		add("%s: has %s of the earlier copy that the source no longer has, UID %s: the user has probably deleted them",
			unproven.Mailbox, display.Count(unproven.Messages, "message"), cmp.Or(unproven.UIDs, "unknown"))
	}
	if kept := r.Kept; kept != nil {
		add("%s: has %s that the source has not shown, UID %s: the target got them itself, or the user deleted them during the copy",
			kept.Mailbox, display.Count(kept.Messages, "message"), kept.UIDs)
	}
	if r.Kept != nil && r.Outcome == migration.Failed {
		add("if the copier goes on failing, save this mail, remove the account at the target, and create it again")
	}
	for _, late := range r.Late {
		add("%s: %s reached %s after the switch: UID %s", late.Mailbox, display.Count(late.Messages, "message"), r.From, late.UIDs)
	}
	switch {
	case len(r.Late) == 0:
	case r.To == placement.LocalName:
		add(`fetch this mail with "imapd import %s --from URL --user-there %s", without --expunge`,
			display.ShellWord(r.User), display.ShellWord(r.FromUser))
	default:
		add(`fetch this mail with "doveadm import", never with the copier (docs/guides/migration.md)`)
	}
	return lines
}

// summarize prints the summary, and returns the error for the exit code.
func (m migrationReport) summarize(ctx context.Context, results []migration.Result) error {
	count := map[string]int{}
	late, kept, unknown := 0, 0, 0
	for _, r := range results {
		count[r.Outcome]++
		if len(r.Late) > 0 {
			late++
		}
		if r.Kept != nil {
			kept++
		}
		if r.NoMigrationKnown {
			unknown++
		}
	}
	if err := m.printSummary(results, count); err != nil {
		return err
	}
	switch failed := count[migration.Failed]; {
	case failed > 0 && ctx.Err() != nil:
		return errors.New("interrupted: run the same command again to continue")
	case failed > 0:
		return fmt.Errorf("%d of %d migrations failed: correct the causes, and run the same command again", failed, len(results))
	case unknown > 0:
		return &exitError{exitFaults, fmt.Errorf("the target serves %s without a known migration: if their mail is still at the source, "+
			"change their route back, and run the same command again; leave out users who were created at the target", display.Count(unknown, "user"))}
	case late > 0:
		return &exitError{exitFaults, fmt.Errorf("mail for %s has reached the source after the switch", display.Count(late, "user"))}
	case kept > 0:
		return &exitError{exitFaults, fmt.Errorf("the copier has put mail of %s aside at the target", display.Count(kept, "user"))}
	}
	return nil
}

func (m migrationReport) printSummary(results []migration.Result, count map[string]int) error {
	if m.json {
		return printJSON(m.stdout, struct {
			Users       []migration.Result `json:"users"`
			NotMigrated []string           `json:"not_migrated"`
		}{results, notMigrated(results)})
	}
	var parts []string
	for _, outcome := range []string{migration.Migrated, migration.Planned, migration.Unchanged, migration.Failed} {
		if count[outcome] > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", count[outcome], outcome))
		}
	}
	text := display.Count(len(results), "user") + ": " + strings.Join(parts, ", ") + "\n"
	if count[migration.Migrated]+count[migration.Planned] > 0 {
		text += "Starling neither copies nor compares: " + strings.Join(notMigrated(results), ", ") + ".\n"
	}
	if count[migration.Migrated] > 0 {
		text += `Once the configuration or the lookup has the new routes, "imapd upstream move --back" can drop the records.` + "\n"
	}
	_, err := io.WriteString(m.stdout, text)
	return err
}
