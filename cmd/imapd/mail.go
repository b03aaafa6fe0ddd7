package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/base/atomicfile"
	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/mailbox"
)

func (a *app) mailCommand() *cobra.Command {
	return group(&cobra.Command{
		Use:   "mail",
		Short: "Find, read, flag, move, delete and restore users' mail",
		Long: `Find messages of one user or of all users, and read, flag, move, copy or delete them.
Deleted messages can be restored for a while.
Mail clients see each change immediately.

KEYS are those of the IMAP command SEARCH (RFC 9051, section 6.4.4), for example:

  FROM bob@example.com SUBJECT invoice      both must match
  OR FROM bob@example.com FROM "Bob Lee"    one of two
  HEADER Message-ID "<1@example.com>"       one message, wherever it is
  SINCE 1-Jun-2026 LARGER 1000000 NOT SEEN
  ALL

Put single quotes around KEYS with parentheses or several words: 'SUBJECT "your invoice"'.
Commands that change mail refuse an empty text or keyword, also after HEADER, and a 0 that
matches every message, as in OLDER 0 or LARGER 0.`,
	}, a.mailSearch(), a.mailFetch(), a.mailFlag(), a.mailMove(), a.mailCopy(), a.mailExpunge(),
		a.mailRestore(), a.mailPurge())
}

// worksOnMail completes a subcommand with the flags for its work on mail. The function run does the
// work.
func (a *app) worksOnMail(w *admin.MailWork, cmd *cobra.Command, run func() error) *cobra.Command {
	var all bool
	var since string
	cmd.Use += " (--user USER | --all) [--mailbox MAILBOX] KEYS"
	cmd.Args = cobra.MinimumNArgs(1)
	changes := w.Do != admin.MailSearch && w.Do != admin.MailFetch
	if !changes { // HEADER X-Spam "" finds the messages that have this field
		cmd.Annotations = map[string]string{blankArguments: "yes"}
	}
	cmd.RunE = func(_ *cobra.Command, args []string) (err error) {
		w.Keys = searchKeys(args)
		if changes && admin.HasEmptyKey(w.Keys) {
			return usageErrorf(admin.EmptyKeyRefusal)
		}
		if w.Since, err = parseSince(since, time.Now()); err != nil {
			return usageErrorf("--since: %w", err)
		}
		return run()
	}
	flags := cmd.Flags()
	flags.StringVarP(&w.User, "user", "u", "", "the mail of this `user`")
	flags.BoolVar(&all, "all", false, "the mail of all users")
	flags.StringVar(&w.Mailbox, "mailbox", "", "only the `mailbox` of this name, without the ones below it")
	flags.IntVar(&w.Parallel, "parallel", 0, "the `number` of users to work on at the same time (default 16)")
	cmd.MarkFlagsOneRequired("user", "all")
	cmd.MarkFlagsMutuallyExclusive("user", "all")
	switch w.Do {
	case admin.MailFetch:
		return cmd
	case admin.MailSearch:
		return a.withJSON(mailJSON, cmd)
	case admin.MailMove, admin.MailCopy:
		flags.StringVar(&w.To, "to", "", "the destination: a `mailbox` of the same user")
		flags.BoolVar(&w.Create, "create", false, "create the destination for users who do not have it")
		_ = cmd.MarkFlagRequired("to") // fails only without such a flag
	case admin.MailRestore, admin.MailPurge:
		flags.StringVar(&since, "since", "",
			"only messages deleted since this `time`, such as 2d (two days ago), 2026-06-01 or \"2026-06-01 14:30\"")
	}
	flags.BoolVar(&w.DryRun, "dry-run", false, "change nothing, and list the messages")
	return a.withJSON(mailJSON, cmd)
}

const mailJSON = "a JSON array with the messages or their number in each mailbox"

// searchKeys joins arguments into search keys. The shell has removed the quotes around texts: if
// there are several arguments, searchKeys puts quotes around those that are no atoms.
func searchKeys(args []string) string {
	if len(args) == 1 {
		return args[0]
	}
	quoted := slices.Clone(args)
	for i, arg := range args {
		foreign := strings.ContainsFunc(arg, func(r rune) bool { return r <= ' ' || r >= 0x7f || strings.ContainsRune(`"\{%`, r) })
		if (arg == "" || foreign) && !strings.HasPrefix(arg, `"`) && !strings.HasPrefix(arg, "(") {
			quoted[i] = `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(arg) + `"`
		}
	}
	return strings.Join(quoted, " ")
}

func (a *app) mailSearch() *cobra.Command {
	w := &admin.MailWork{Do: admin.MailSearch}
	var deleted bool
	cmd := a.worksOnMail(w, &cobra.Command{
		Use:   "search",
		Short: "List messages",
		Long: `List the messages that match KEYS. "imapd mail --help" explains KEYS.

With --deleted, list deleted messages that can still be restored, also those of deleted mailboxes.
The column BY shows who has deleted each message: the user, with the address and the name of the
mail client, or an imapd command. Messages that were moved, for example to the trash, are not
deleted.`,
		Example: `  imapd mail search --all FROM mallory@example.com SINCE 1-Jun-2026
  imapd mail search --user alice@example.org --count ALL
  imapd mail search --user alice@example.org --deleted SUBJECT invoice`,
	}, func() error {
		if deleted {
			w.Do = admin.MailRestore // a dry run lists the deleted messages
			w.DryRun = true
			w.Withdrawn = true
		}
		return a.workOnMail(w, "found")
	})
	cmd.Flags().BoolVar(&deleted, "deleted", false, "list deleted messages instead, and who has deleted them")
	cmd.Flags().BoolVar(&w.Brief, "count", false, "print only the number of messages in each mailbox")
	return cmd
}

func (a *app) mailFlag() *cobra.Command {
	w := &admin.MailWork{Do: admin.MailFlag}
	cmd := a.worksOnMail(w, &cobra.Command{
		Use:   "flag",
		Short: "Add and remove flags of messages",
		Long: `Add and remove flags of the messages that match KEYS. FLAGS is a list with commas. It may
contain Seen, Answered, Flagged, Deleted and Draft, and keywords such as $Junk.`,
		Example: `  imapd mail flag --user alice@example.org --mailbox Archive --add Seen NOT SEEN
  imapd mail flag --all --add '$Phishing,Flagged' FROM mallory@example.com`,
	}, func() error { return a.workOnMail(w, "flagged") })
	cmd.Flags().StringSliceVar(&w.Add, "add", nil, "`FLAGS` to add")
	cmd.Flags().StringSliceVar(&w.Remove, "remove", nil, "`FLAGS` to remove")
	cmd.MarkFlagsOneRequired("add", "remove")
	annotateFlags(cmd, emptyValue, "add", "remove")
	return cmd
}

func (a *app) mailMove() *cobra.Command {
	w := &admin.MailWork{Do: admin.MailMove}
	return a.worksOnMail(w, &cobra.Command{
		Use:     "move",
		Short:   "Move messages to another mailbox of the same user",
		Long:    `Move the messages that match KEYS to another mailbox of the same user.`,
		Example: `  imapd mail move --all --to Junk FROM mallory@example.com`,
	}, func() error { return a.workOnMail(w, "moved") })
}

func (a *app) mailCopy() *cobra.Command {
	w := &admin.MailWork{Do: admin.MailCopy}
	return a.worksOnMail(w, &cobra.Command{
		Use:     "copy",
		Short:   "Copy messages to another mailbox of the same user",
		Long:    `Copy the messages that match KEYS to another mailbox of the same user.`,
		Example: `  imapd mail copy --user alice@example.org --to Evidence --create FROM mallory@example.com`,
	}, func() error { return a.workOnMail(w, "copied") })
}

func (a *app) mailExpunge() *cobra.Command {
	return a.deletesMail(admin.MailExpunge, &cobra.Command{
		Use:   "expunge",
		Short: "Delete messages",
		Long: `Delete the messages that match KEYS, with or without the flag \Deleted. They do not go to
the trash, but "imapd mail restore" can bring them back for the time store.deleted_retention,
by default 14 days. With --all, only "imapd mail restore --withdrawn" does so: otherwise phishing
would return with other mail that a user wants back.

On a terminal, the command counts the messages and asks before it deletes them. Without a
terminal it needs --yes.`,
		Example: `  imapd mail expunge --all --dry-run HEADER Message-ID '<1@example.com>'
  imapd mail expunge --all HEADER Message-ID '<1@example.com>'
  imapd mail expunge --user alice@example.org --mailbox Trash --yes SAVEDBEFORE 1-Jan-2026`,
	})
}

// fromBackupUsage describes the flag --from of the commands that restore mail or users.
const fromBackupUsage = "restore from a backup in this `directory`, " +
	"or from the database of a configuration file (FILE.toml); the server must be able to read it"

func (a *app) mailRestore() *cobra.Command {
	w := &admin.MailWork{Do: admin.MailRestore}
	cmd := a.worksOnMail(w, &cobra.Command{
		Use:   "restore",
		Short: "Restore deleted messages",
		Long: `Restore deleted messages that match KEYS, also those of deleted mailboxes. They return to the
mailbox in which they were, with their flags and dates. Mail clients see them immediately.

Deleted messages can be restored for the time store.deleted_retention, by default 14 days.
Drafts cannot be restored. After this time, and for drafts, use --from with a directory of "imapd
backup". It restores those messages of the last backup before --since (by default the newest one)
that the user no longer has in any mailbox. For a dump of PostgreSQL, see
docs/guides/backup.md.

Messages that "imapd mail expunge --all" has deleted are left out, unless you add --withdrawn. If a
mailbox would get too many keywords, restore to another one with --to.

Without --from, the keys SAVEDBEFORE, SAVEDON and SAVEDSINCE compare the date on
which a message was deleted.`,
		Example: `  imapd mail restore --user alice@example.org --lost --dry-run --since 2d ALL
  imapd mail restore --user alice@example.org --lost --since 2d FROM bob@example.com
  imapd mail restore --user alice@example.org --lost --mailbox Trash --to INBOX SUBJECT "my thesis"
  imapd mail restore --user alice@example.org --from /backup/mail --since 2026-06-01 ALL`,
	}, func() (err error) {
		if w.Backup != "" {
			if w.Backup, err = filepath.Abs(w.Backup); err != nil {
				return err
			}
			a.tellUnverified(w.Backup)
		}
		return a.workOnMail(w, "restored")
	})
	cmd.Flags().StringVar(&w.Backup, "from", "", fromBackupUsage)
	cmd.Flags().BoolVar(&w.ByName, "by-name", false, "with --from: restore also to a new account that has the name of one in the backup")
	cmd.Flags().BoolVar(&w.Lost, "lost", false, "only messages that the user no longer has in any mailbox, each one once")
	cmd.Flags().BoolVar(&w.Withdrawn, "withdrawn", false, "also restore messages that \"imapd mail expunge --all\" has deleted")
	cmd.Flags().StringVar(&w.To, "to", "", "restore all messages to this `mailbox` instead, and create it if necessary")
	return cmd
}

func (a *app) mailPurge() *cobra.Command {
	return a.deletesMail(admin.MailPurge, &cobra.Command{
		Use:   "purge",
		Short: "Permanently remove deleted messages",
		Long: `Permanently remove deleted messages that could still be restored with "imapd mail
restore". This frees their disk space. Other messages are not affected. The embedded store
also overwrites their text, for which it reads its whole database. The command then says where the
mail remains, such as in backups.

On a terminal, the command counts the messages and asks before it deletes them. Without a
terminal it needs --yes.`,
		Example: `  imapd mail purge --all --yes FROM mallory@example.com
  imapd mail purge --all --yes SAVEDBEFORE 1-Jun-2026    # deleted before June`,
	})
}

// deletesMail completes a subcommand that deletes messages. On a terminal, it asks first.
func (a *app) deletesMail(do string, cmd *cobra.Command) *cobra.Command {
	w := &admin.MailWork{Do: do}
	var yes bool
	a.worksOnMail(w, cmd, func() error {
		w.Withdraw = do == admin.MailExpunge && w.User == ""
		if !yes && !w.DryRun {
			if ok, err := a.confirmExpunge(*w); !ok {
				return err
			}
		}
		deleted, err := a.countedWork(w, "deleted")
		if err != nil || do != admin.MailPurge || w.DryRun {
			return err
		}
		if w.User == "" {
			a.tellRemovedUsers()
		}
		return a.erase(admin.Erase{IfPending: deleted == 0})
	})
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	return cmd
}

// mailOutput says how to write the messages that were found.
type mailOutput struct {
	headers []string // names of header fields; empty: whole messages
	folder  string   // empty: standard output
}

// pathOf returns the name of the file of a message.
func (o mailOutput) pathOf(x foundMail) string {
	user, _ := fileName(x.user)
	box, _ := fileName(x.mailbox)
	return filepath.Join(o.folder, user, box, fmt.Sprintf("%d.eml", x.uid))
}

func (a *app) mailFetch() *cobra.Command {
	w := &admin.MailWork{Do: admin.MailFetch}
	var o mailOutput
	cmd := a.worksOnMail(w, &cobra.Command{
		Use:   "fetch",
		Short: "Write messages, or some of their headers",
		Long: `Write the messages that match KEYS, unchanged. One message goes to standard output. Several
messages need --output: each one becomes a file DIR/USER/MAILBOX/UID.eml. A name that is too
long for a directory is shortened, with a warning.

With --headers, only these header fields are written, and an empty line after each message.`,
		Example: `  imapd mail fetch --user alice@example.org --mailbox INBOX UID 4711
  imapd mail fetch --all --headers Received,DKIM-Signature FROM mallory@example.com
  imapd mail fetch --all --output evidence FROM mallory@example.com`,
	}, func() error { return a.fetchMail(w, o) })
	cmd.Flags().StringSliceVar(&o.headers, "headers", nil, "write only the header fields with these `names`, separated by commas")
	cmd.Flags().StringVar(&o.folder, "output", "", "write each message to a file in this `directory`")
	return cmd
}

// A foundMail is a message to be written.
type foundMail struct {
	user, mailbox, box string
	uid                imap.UID
}

func (a *app) fetchMail(w *admin.MailWork, o mailOutput) error {
	var list []foundMail
	t, err := a.eachReport(*w, func(r admin.MailReport) {
		for _, x := range r.Messages {
			list = append(list, foundMail{r.User, r.Mailbox, r.BoxID, x.UID})
		}
	})
	if err != nil {
		return err
	}
	if len(list) > 1 && o.folder == "" && len(o.headers) == 0 {
		return fmt.Errorf("%d messages match: use --output to write them into a directory, or more KEYS to select one", len(list))
	}
	if o.folder != "" {
		a.warnOfShortenedNames(list)
	}
	written := 0
	var files []string
	for _, x := range list {
		err := a.writeMail(x, o)
		if err == nil {
			written++
			if o.folder != "" {
				files = append(files, o.pathOf(x))
			}
			continue
		}
		err = fmt.Errorf("%s %s, UID %d: %w", x.user, x.mailbox, x.uid, err)
		if kind := mailbox.KindOf(err); kind != mailbox.Corrupt && kind != mailbox.Expunged {
			return err // the next message would fail too
		}
		fmt.Fprintln(a.stderr, display.Printable(err.Error()))
		t.failures++
	}
	if err := atomicfile.SyncFiles(files); err != nil {
		return err
	}
	if o.folder != "" || len(list) == 0 {
		fmt.Fprintf(a.stderr, "%s written\n", display.Count(written, "message"))
	}
	if t.failures > 0 {
		return errMailFailures
	}
	return nil
}

// writeMail writes one message to its file or to standard output.
func (a *app) writeMail(x foundMail, o mailOutput) (err error) {
	c, err := a.control()
	if err != nil {
		return err
	}
	body, err := c.Message(c.ctx, x.box, x.uid)
	if err != nil {
		return err
	}
	defer body.Close()
	var from io.Reader = body
	if len(o.headers) > 0 {
		header, err := io.ReadAll(io.LimitReader(body, message.MaxSearchedHeader))
		if err != nil {
			return err
		}
		var fields []byte
		for _, name := range o.headers {
			fields = message.AppendFields(fields, header, name)
		}
		from = strings.NewReader(string(fields) + "\r\n")
	}
	if o.folder == "" {
		_, err = io.Copy(a.stdout, from)
		return err
	}
	path := o.pathOf(x)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	file, err := os.OpenFile(path, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(file, from)
	if err != nil {
		return errors.Join(err, file.Close(), os.Remove(path)) // a part must not pass for the message
	}
	return file.Close()
}
