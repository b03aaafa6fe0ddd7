package main

import (
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/admin/userlist"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/mailbox"
)

// userBatch is the number of users written in one transaction. All other changes to the store must
// wait until the transaction ends.
const userBatch = 50

// importMemory is the soft limit for the memory of "user import", in bytes.
const importMemory = 850 << 20

// A userImport has the flags of "user import".
type userImport struct {
	o        userlist.Options
	existing string
	dry      bool
}

func (a *app) userImport() *cobra.Command {
	var f userImport
	cmd := &cobra.Command{
		Use:   "import FILE",
		Short: "Add many users, with their passwords",
		Long: `Add the users in FILE, with the passwords that they have. FILE is a passwd-file of Dovecot,
or a list with a header: CSV, an Excel workbook (.xlsx) or JSON. "-" is standard input.

The columns may be named name, hash or password, aliases, quota, quota messages, quota
mailboxes, admin and disabled, in any order; only the name is required. Headings in other
languages, and those of Google, Microsoft 365 and Postfixadmin, are known too.

Password hashes are kept until the next login, which replaces them by new ones.
docs/guides/import.md#import-users lists the schemes. NULL and \N count as empty cells. An import
can lock users, but only "imapd user enable" lifts a lock.

All lines are checked first. If one is invalid, its number is printed and nothing is changed.
FILE can be up to 64 MiB, with up to 1,000,000 users.

Exit codes: 0 all users were imported; 1 failure; 2 wrong usage.`,
		Example: `  imapd user import /etc/dovecot/users --dry-run
  imapd user import users.csv --existing update`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			switch auth.Existing(f.existing) {
			case auth.FailExisting, auth.SkipExisting, auth.UpdateExisting:
			default:
				return usageErrorf("--existing must be fail, skip or update")
			}
			in, err := a.open(args[0])
			if err != nil {
				return err
			}
			defer in.Close()
			// The largest list needs about 700 MiB, which the garbage collector would let double.
			usual := debug.SetMemoryLimit(min(debug.SetMemoryLimit(-1), importMemory))
			defer debug.SetMemoryLimit(usual)
			list, err := userlist.Read(in, f.o)
			if err != nil {
				return fmt.Errorf("%s has errors, so nothing was changed:\n%w", args[0], err)
			}
			return a.importUserList(list, f)
		},
	}
	cmd.Flags().StringVar(&f.existing, "existing", string(auth.FailExisting),
		`users who exist already: "fail" changes nothing, "skip" leaves them, "update" changes them as listed`)
	cmd.Flags().StringVar(&f.o.Scheme, "scheme", "",
		"`scheme` of hashes that do not name theirs, such as SHA256 (Dovecot's default_pass_scheme)")
	cmd.Flags().BoolVar(&f.o.Literal, "literal", false, `take the column "password" as plain text, even if it looks like a hash, a lock or NULL`)
	cmd.Flags().BoolVar(&f.dry, "dry-run", false, "check the file and the users, and change nothing")
	return cmd
}

func (a *app) importUserList(list *userlist.List, f userImport) error {
	if len(list.Ignored) > 0 {
		ignored := display.Printable(strings.Join(list.Ignored, ", "))
		fmt.Fprintf(a.stderr, "imapd: ignored columns and fields, which Starling does not use: %s\n", ignored)
	}
	existing := auth.Existing(f.existing)
	accounts := map[string]string{}
	actions, err := a.checkUsers(list, existing, accounts)
	if err != nil {
		return err
	}
	if f.dry {
		a.sumUp(list.Users, actions, "; dry run: nothing was changed")
		return nil
	}
	show := a.newProgress(int64(len(list.Users)), "users")
	defer show.finish()
	done := 0
	for batch := range batches(list.Users) {
		o := admin.ImportUsers{Users: batch, Existing: existing, Typed: list.Typed, Accounts: map[string]string{}}
		for _, u := range batch {
			o.Accounts[u.Name] = accounts[u.Name]
		}
		listings, err := a.do(o)
		for _, l := range listings {
			if l.Fault != "" { // another administrator has changed the users since checkUsers
				err = errors.New(l.Fault)
			}
		}
		if mailbox.KindOf(err) == mailbox.NonExistent { // a repetition would change the name's next owner
			return fmt.Errorf("%w\nImported so far: %s. Take that user out of the list, or write the new name after a rename, "+
				"and run the command again", err, display.Count(done, "user"))
		}
		if err != nil {
			next := auth.SkipExisting
			if existing == auth.UpdateExisting { // "skip" would leave out the remaining changes
				next = existing
			}
			return fmt.Errorf("%w\nImported so far: %s. "+
				"To continue, run the command again with --existing %s", err, display.Count(done, "user"), next)
		}
		done += len(batch)
		show.add("users", int64(len(batch)))
	}
	show.finish()
	a.sumUp(list.Users, actions, "")
	return nil
}

// batches splits a list into parts that are small enough for ImportUsers.
func batches(list []userlist.Entry) iter.Seq[[]auth.ListedUser] {
	const maxBytes = 100_000
	return func(yield func([]auth.ListedUser) bool) {
		var batch []auth.ListedUser
		size := 0
		for _, u := range list {
			bytes := len(u.Name) + len(u.Secret.Hash) + len(u.Secret.Password) + len(u.Secret.LockedPassword) +
				len(strings.Join(u.Aliases, `","`)) // as in JSON
			if len(batch) == userBatch || len(batch) > 0 && size+bytes > maxBytes {
				if !yield(batch) {
					return
				}
				batch, size = nil, 0
			}
			batch = append(batch, u.ListedUser)
			size += bytes
		}
		if len(batch) > 0 {
			yield(batch)
		}
	}
}

// checkUsers checks all users against the store and against each other. It returns how often each
// action would occur, and prints what else would follow.
// It fills accounts for admin.ImportUsers.Accounts.
func (a *app) checkUsers(list *userlist.List, existing auth.Existing, accounts map[string]string) (map[auth.Action]int, error) {
	const most = 20
	actions, lineOf := map[auth.Action]int{}, map[string]int{}
	var faults []error // the first ones
	faulty := 0
	exist := false
	var notable []auth.Listing     // with app passwords that end, or a lock that stays
	overridden := map[string]int{} // the number of users, by their login source
	i := 0
	for batch := range batches(list.Users) {
		listings, err := a.do(admin.ImportUsers{Users: batch, Existing: existing, Typed: list.Typed, Dry: true})
		if err != nil {
			return nil, err
		}
		for _, l := range listings {
			line := list.Users[i].Line
			accounts[list.Users[i].Name] = l.Account
			i++
			for _, name := range l.Names {
				if first, ok := lineOf[name]; ok && l.Fault == "" {
					l.Fault = fmt.Sprintf("the name %s is in line %d too", name, first)
				}
				lineOf[name] = line
			}
			if l.Fault != "" {
				faulty++
				if faulty <= most {
					faults = append(faults, fmt.Errorf("line %d: %s", line, l.Fault))
				}
				exist = exist || l.Exists && existing == auth.FailExisting
			}
			actions[l.Action]++
			if len(l.Revoked) > 0 || l.StaysLocked {
				notable = append(notable, l.Listing)
			}
			if l.Source != "" {
				overridden[l.Source]++
			}
		}
	}
	if len(faults) == 0 {
		a.tellConsequences(notable, overridden)
		return actions, nil
	}
	if n := faulty - most; n > 0 {
		faults = append(faults, errors.New("and "+display.Count(n, "more line")))
	}
	if exist {
		faults = append(faults, errors.New("--existing skip or --existing update accepts users who exist already"))
	}
	return nil, fmt.Errorf("nothing was changed:\n%w", errors.Join(faults...))
}

// tellConsequences prints the effects of an import that its list does not show.
func (a *app) tellConsequences(notable []auth.Listing, overridden map[string]int) {
	for _, l := range notable {
		a.tellRevoked(l.Names[0], l.Revoked)
		if l.StaysLocked {
			a.warnOfLock(l.Names[0])
		}
	}
	for _, source := range slices.Sorted(maps.Keys(overridden)) {
		const format = "the list gives %s a first password in the store: if the login source %s has them, it no longer affects their logins"
		a.warn(fmt.Sprintf(format, display.Count(overridden[source], "user"), source))
	}
}

// sumUp prints the result of an import.
func (a *app) sumUp(list []userlist.Entry, actions map[auth.Action]int, suffix string) {
	without, locked := 0, 0
	for _, u := range list {
		if u.Secret == (auth.Secret{}) {
			without++
		}
		if u.Secret.Locked() {
			locked++
		}
	}
	text := fmt.Sprintf("%s: %d added, %d updated, %d skipped",
		display.Count(len(list), "user"), actions[auth.Added], actions[auth.Updated], actions[auth.Skipped])
	if without > 0 {
		text += fmt.Sprintf(", %d listed without a password", without)
	}
	if locked > 0 {
		text += fmt.Sprintf(", %d listed as locked", locked)
	}
	fmt.Fprintln(a.stdout, text+suffix)
}

// userFormats has the writer for each value of --format.
var userFormats = map[string]func(io.Writer, []auth.ListedUser) error{
	"csv":         userlist.WriteCSV,
	"passwd-file": userlist.WritePasswdFile,
}

func (a *app) userExport() *cobra.Command {
	var format string
	cmd := &cobra.Command{
		Use:   "export",
		Short: "Print all users, with their password hashes",
		Long: `Print all users with their password hashes, for "imapd user import" on another server
or for Dovecot. Keep the output secret: passwords can be guessed from it.

In CSV, an apostrophe precedes a name that a spreadsheet would take for a formula, or the import
for a comment or a list. The import removes it again.

The format passwd-file has no aliases and no administrators, and no names that contain ":" or
begin with "#".`,
		Example: `  (umask 077; imapd user export > users.csv)
  (umask 077; imapd user export --format passwd-file > users)`,
		Args: noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			write, ok := userFormats[format]
			if !ok {
				return usageErrorf("--format must be csv or passwd-file")
			}
			users, err := a.all(admin.ExportUsers{})
			if err != nil {
				return err
			}
			return write(a.stdout, users)
		},
	}
	cmd.Flags().StringVar(&format, "format", "csv", "csv or passwd-file")
	return cmd
}
