package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/transfer"
	"github.com/starling-mail/starling/internal/transfer/imapimport"
	"github.com/starling-mail/starling/mailbox"
)

// journals is the directory below data_dir for the journals of imports.
const journals = "imports"

func (a *app) importCommand() *cobra.Command {
	var o transfer.Options
	var again bool
	var from importFrom
	cmd := &cobra.Command{
		Use:   "import NAME SOURCE",
		Short: "Import mail into a user's mailboxes",
		Long: `Import mail into a user's mailboxes, with flags, keywords and dates. SOURCE is an mbox file,
a message, or a directory: a Maildir (nested or Maildir++), mbox files, .eml files, an MH folder, a
profile of Thunderbird or a mailbox of Apple Mail. Maildirs of Dovecot and Courier also keep their
UIDs, UIDVALIDITY and subscriptions, if the mailbox here has never contained a message. Dovecot's
ACLs become rights ("imapd acl list").

A table shows for each mailbox how many messages were found, imported, already here, and skipped
for which reasons.

Run the same command again to continue after an interruption, or to import new messages only.
Messages that are already in the mailbox are not duplicated, wherever they came from. The store
records the imported messages, so that the ones that users delete here stay deleted.

Exit codes: 0 all mail was imported; 1 failure, or some mail could not be read or understood;
2 wrong usage.`,
		Example: `  imapd import alice@example.org /var/mail/alice
  imapd import alice@example.org ~alice/Maildir
  imapd import alice@example.org ~alice/.thunderbird/x1y2z3.default
  imapd import alice@example.org old.mbox --into Archive/2019`,
		Args: func(cmd *cobra.Command, args []string) error {
			if from.url != "" {
				return from.args(cmd, args)
			}
			return cobra.ExactArgs(2)(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if from.url != "" {
				return a.importFrom(args, &from)
			}
			return a.importMail(cmd.Context(), args[0], args[1], o, again)
		},
	}
	cmd.Flags().StringVar(&o.Into, "into", "",
		"`mailbox` for an mbox file or a Maildir (default INBOX), or the parent of all mailboxes in a directory")
	cmd.Flags().BoolVar(&o.MboxO, "mboxo", false, `the mbox file quotes only "From ", not ">From "`)
	cmd.Flags().BoolVar(&again, "again", false, "forget earlier imports, and so bring back the messages that a mailbox no longer has")
	from.flags(cmd)
	return cmd
}

func (a *app) importMail(ctx context.Context, user, path string, o transfer.Options, again bool) (err error) {
	c, err := a.config()
	if err != nil {
		return err
	}
	source, err := transfer.Open(ctx, path, o)
	if err != nil {
		return err
	}
	control, err := a.control()
	if err != nil {
		return err
	}
	ctx = control.ctx
	store, err := control.Mail(ctx, user)
	if err != nil {
		return err
	}
	defer a.warnOfRecord(user)
	owner := imapimport.User{Here: user, There: user} // files do not tell the former login
	rights, err := newImportedRights(ctx, control, owner, nil)
	if err != nil {
		return err
	}
	journal, err := transfer.OpenJournal(filepath.Join(c.Server.DataDir, journals), store.Account(), source.Path, again)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, journal.Close()) }()

	var total int64
	for _, f := range source.Folders {
		total += f.Size
	}
	p := a.newProgress(total, "")
	watch := p.watcher()
	var report transfer.Report
	watch.Share = func(box string, g transfer.Grant) error { return rights.share(ctx, box, g) }
	watch.Counted = func(c transfer.Count) { report = append(report, c) }
	result, err := transfer.Import(ctx, store, source, journal, watch)
	p.finish()
	if err := report.Write(a.stdout); err != nil {
		return err
	}
	fmt.Fprintf(a.stdout, "%s: %s, %s imported, %d here already, %d failed\n",
		source.Kind, display.Count(result.Folders, "folder"), display.Count(result.Messages, "message"), result.Known, result.Failed)
	if err != nil {
		if _, gone := control.Mail(ctx, user); mailbox.KindOf(gone) == mailbox.NonExistent { // a repetition might fill the name's next owner
			return gone
		}
		return fmt.Errorf("%w\nRun the same command again to continue", err)
	}
	if !report.Complete() {
		return errors.New("some mail was not imported or not understood: see the warnings and reasons above")
	}
	return nil
}

// warnOfRecord says so if a new route would not lead a user to the imported mail.
func (a *app) warnOfRecord(name string) {
	effect, _ := a.do(admin.ExplainMigration{User: name}) // only for a warning
	if effect.Backend == "" {
		return
	}
	fmt.Fprintf(a.stderr, "warning: the record of a migration keeps %s and all new mail at %s, whatever the route says. "+
		`Drop it with "imapd upstream move %[1]s --back" before you change the route, `+
		`or switch to the built-in store now with "imapd upstream move %[1]s local --yes".`+"\n", effect.User, effect.Backend)
}

func (a *app) exportCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "export NAME DIR",
		Short: "Write a user's mail as a Maildir++ tree",
		Long: `Write a user's mail as a Maildir++ tree with flags, keywords and dates, and with
Dovecot's files for UIDs, UIDVALIDITY, keywords and subscriptions. DIR must be
empty or absent. A dot in a mailbox's name becomes \2e, like with Dovecot's plugin listescape.

Exit codes: 0 success; 1 failure; 2 wrong usage; 3 all intact messages are exported, but
others are damaged (the command lists them).`,
		Example: `  imapd export alice@example.org /backup/alice`,
		Args:    cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := a.control()
			if err != nil {
				return err
			}
			store, err := c.Mail(c.ctx, args[0])
			if err != nil {
				return err
			}
			p := a.newProgress(0, "")
			result, err := transfer.Export(c.ctx, store, args[1], p.setTotal, p.watcher())
			p.finish()
			if err != nil {
				return err
			}
			err = a.printf("%s, %s exported\n", display.Count(result.Folders, "folder"), display.Count(result.Messages, "message"))
			if err == nil && result.Failed > 0 {
				return &exitError{exitFaults, fmt.Errorf(`%s could not be exported intact: run "imapd check-store --deep"`,
					display.Count(result.Failed, "message"))}
			}
			return err
		},
	}
}
