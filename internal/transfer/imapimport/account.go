package imapimport

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/transfer"
	"github.com/starling-mail/starling/mailbox"
)

// Options are the options of an import.
type Options struct {
	// Expunge deletes local messages that no longer exist on the remote server. It only deletes
	// messages that an earlier run has imported.
	Expunge bool
	// Overwrite replaces the flags of all imported messages by the remote flags. Local changes are
	// lost.
	Overwrite bool
	// Quick skips a folder if its STATUS has not changed, even if the server does not support
	// CONDSTORE. Without CONDSTORE, STATUS only shows new and deleted messages and changes of
	// \Seen.
	Quick bool
	// DryRun counts the necessary changes without making them.
	DryRun bool
	// Exclude reports whether the folder with this remote name is left out. All folders below it
	// are left out too.
	Exclude func(name string) bool
	// Exact is for a local account that nobody uses before the last run. Every folder is imported
	// under its own name (Mailbox.LocalName), and the messages of later runs keep their UIDs too.
	// So the import of a folder stops at a message that it cannot copy. Sync imports the other
	// folders, and then returns an error for it. Subscriptions are left to the caller.
	Exact bool
	// DropInboxPrefix removes the prefix "INBOX." of the namespace from the names of Exact, as other imports do.
	DropInboxPrefix bool
	// Omit has the remote names of folders that are left out without a warning.
	Omit []string
}

// An Account is an account on the remote server, together with the local account that receives its
// mail.
type Account struct {
	Server *Server
	Auth   imapclient.Auth
	// Login, if set, returns the credentials in place of Auth, for a server with these capabilities.
	// It is called before each login, since OAuth 2.0 tokens expire during a long import.
	Login func(ctx context.Context, caps imap.CapSet) (imapclient.Auth, error)
	// ChangeRights, if set, changes the rights on a local mailbox for a transfer.Grant.Who. One of add and
	// remove is zero. If who stands for no local user, refusal gives the reason.
	ChangeRights func(ctx context.Context, box, who string, add, remove mailbox.Rights) (refusal string, err error)
	// FurtherRights, if set, describes the rights on a local mailbox that exceed those of the remote folder, which
	// are given by transfer.Grant.Who.
	FurtherRights func(ctx context.Context, box string, remote map[string]mailbox.Rights) ([]string, error)
	// Owner is the login name of the account on the remote server. ChangeRights is not called for it.
	Owner string
	// Appending, if set, gets the UIDs, sizes and dates of messages before they are added to the Store.
	// Of the Mailbox, only Name and UIDValidity are set.
	Appending func(Mailbox) error
	Store     Store
	State     *State
	Options   Options
	Watch     transfer.Watcher
}

// A Result summarises the import of one account.
type Result struct {
	Report  transfer.Report
	Flagged int // local messages whose flags were changed
	Removed int // local messages that were deleted
	// Doubts is the number of problems that may have hidden mail, and that do not belong to a
	// single folder. There was a warning for each.
	Doubts int
}

// Complete reports whether all mail was imported without doubts.
func (r *Result) Complete() bool { return r.Doubts == 0 && r.Report.Complete() }

// An accountImport is one run of Sync.
type accountImport struct {
	*Account
	connection *connection
	boxes      []mailstore.Info // local mailboxes
	folders    []folder         // remote folders to import
	listed     map[string]bool  // names of all remote folders
	stopped    []error          // of the folders that Options.Exact has left incomplete
	inbox      bool             // the remote INBOX could be read
	result     Result
}

// Sync imports all changes since the last run. If it returns an error, some folders may not be up
// to date. The next call of Sync then continues the import.
func (a *Account) Sync(ctx context.Context) (Result, error) {
	copied := *a
	imp := &accountImport{Account: &copied}
	err := a.withState(ctx, func() error { return imp.importAccount(ctx) })
	return imp.result, err
}

func (imp *accountImport) importAccount(ctx context.Context) error {
	imp.connection = imp.connect(imp.warn)
	defer imp.connection.close(ctx)
	var l *listing
	err := imp.connection.run(ctx, untilTimeout, func(c *imapclient.Conn) (err error) {
		l, err = list(ctx, c)
		return err
	})
	if err != nil {
		return err
	}
	l.askStatus(ctx, imp.connection.c)
	imp.boxes, err = imp.Store.List(ctx)
	if err != nil {
		return err
	}
	if l.unread > 0 {
		imp.warnIncomplete("%d responses to LIST were invalid: folders may be missing", l.unread)
	}
	if len(l.foreign) > 0 {
		imp.warn("mailboxes of other users are not imported: %s", strings.Join(l.foreign, ", "))
	}
	imp.listed = make(map[string]bool, len(l.folders))
	for _, f := range l.folders {
		imp.listed[f.name] = true
	}
	imp.folders = imp.selectFolders(l.folders)
	err = imp.importFolders(ctx)
	if err == nil {
		err = imp.importRights(ctx)
	}
	if len(imp.stopped) > 0 {
		return errors.Join(append(imp.stopped, err)...)
	}
	return err
}

// CheckLogin reports whether the remote server accepts the credentials. It needs no Store and no
// State. If the server is busy, CheckLogin tries again.
func (a *Account) CheckLogin(ctx context.Context) error {
	c := a.connect((&accountImport{Account: a}).warn)
	defer c.close(ctx)
	return c.run(ctx, untilTimeout, func(*imapclient.Conn) error { return nil })
}

// Connect tries once to connect and to log in. It needs no Store and no State. The caller must close the
// connection.
func (a *Account) Connect(ctx context.Context) (*imapclient.Conn, error) {
	session := a.connect((&accountImport{Account: a}).warn)
	err := session.login(ctx)
	return session.c, err
}

func (a *Account) connect(warn func(format string, args ...any)) *connection {
	c := &connection{server: a.Server, credentials: a.Login, warn: warn}
	if c.credentials == nil {
		c.credentials = func(context.Context, imap.CapSet) (imapclient.Auth, error) { return a.Auth, nil }
	}
	return c
}

func (imp *accountImport) warn(format string, args ...any) {
	if imp.Watch.Warn != nil {
		imp.Watch.Warn(fmt.Sprintf(format, args...))
	}
}

// warnIncomplete gives a warning, and counts a problem that may have hidden mail.
func (imp *accountImport) warnIncomplete(format string, args ...any) {
	imp.result.Doubts++
	imp.warn(format, args...)
}

// selectFolders removes the folders that should not be imported.
func (imp *accountImport) selectFolders(folders []folder) []folder {
	gmail := imp.connection.c.Caps().Has(capGmail) && !imp.Options.Exact
	if gmail {
		imp.warn("this is Gmail: a message with several labels is imported into the folder of each label")
	}
	return slices.DeleteFunc(folders, func(f folder) bool {
		if imp.Options.Exclude != nil && slices.ContainsFunc(f.path(), imp.Options.Exclude) {
			imp.warn("%s is not imported: it is excluded", f.name)
			return true
		}
		if slices.Contains(imp.Options.Omit, f.name) {
			return true
		}
		// Gmail's \All is an exception: it also has messages that are in no other folder.
		isArchive := gmail && f.has(imap.MailboxAttrAll)
		if imp.Options.Exact || !f.isView() || isArchive {
			return false
		}
		imp.warn("%s is not imported: by its special use, it only shows messages of other folders; if it has its own, move them to another folder", f.name)
		return true
	})
}

// importFolders imports the folders one after the other.
func (imp *accountImport) importFolders(ctx context.Context) error {
	folders := imp.folders
	at := imp.targets(folders)
	imp.protectFromEmptyAccount(folders)
	// Some mail programs ignore subscriptions. So if the user has none on the remote server,
	// subscribe to all folders here.
	everything := !slices.ContainsFunc(folders, func(f folder) bool { return f.subscribed && f.name != mailbox.Inbox })
	var retryLater []int // folders that the server refused, perhaps only for the moment
	for i := range folders {
		folders[i].subscribed = folders[i].subscribed || everything
		err := imp.importFolder(ctx, &folders[i], at[i], false)
		if errors.Is(err, errRetryLater) {
			retryLater = append(retryLater, i)
			if imp.connection.refusals > fewAttempts { // several refusals in a row: the server may be busy
				err = imp.connection.wait(ctx, untilTimeout, err)
			} else {
				err = nil
			}
		}
		if err != nil {
			return err
		}
	}
	for _, i := range retryLater {
		// If a request has succeeded since the last refusal, the server is not busy, so the folder
		// must be broken.
		err := imp.importFolder(ctx, &folders[i], at[i], imp.connection.refusals == 0)
		for errors.Is(err, errRetryLater) {
			last := imp.connection.wait(ctx, untilTimeout, err) != nil
			err = imp.importFolder(ctx, &folders[i], at[i], last)
		}
		if err != nil {
			return err
		}
	}
	return imp.forget(ctx)
}

// errRetryLater means that the import should try the folder again after all others.
var errRetryLater = errors.New("refused without a reason")

// lacksRights is added to the error for an INBOX that the login cannot see.
const lacksRights = ". The login lacks rights: for a master user of Dovecot with the plugin acl, " +
	"give it the field userdb_acl_user (docs/guides/proxy-backends.md)"

// cannotOpen is added to the error for another folder that the server refuses to open or list.
const cannotOpen = ". The server cannot read this folder: repair its files or rights there, " +
	"or move it out of the account, and run the command again"

// importFolder imports one folder. If the server refuses it without a reason, the error is errRetryLater,
// unless this is the last attempt.
func (imp *accountImport) importFolder(ctx context.Context, f *folder, at target, lastAttempt bool) error {
	current := &folderImport{accountImport: imp, folder: f, target: at, count: transfer.Count{Folder: at.name}}
	err := current.run(ctx)
	if err == nil {
		imp.inbox = imp.inbox || f.name == mailbox.Inbox
		imp.result.Report = append(imp.result.Report, current.count)
		return nil
	}
	mayPass := isFolderError(err) && current.count.Imported == 0 && imp.Server.retry(err) == retryFew
	if mayPass && !lastAttempt {
		return fmt.Errorf("%s: %w: %w", f.name, errRetryLater, err)
	}
	current.skipRest()
	if errors.Is(err, errStopped) {
		imp.stopped = append(imp.stopped, fmt.Errorf("%s: %w", f.name, err))
		imp.result.Report = append(imp.result.Report, current.count)
		return nil
	}
	if !isFolderError(err) {
		imp.result.Report = append(imp.result.Report, current.count)
		return fmt.Errorf("%s: %w", f.name, err)
	}
	advice := ""
	if current.selected.Mailbox == "" {
		advice = cannotOpen
	}
	hidden := imapclient.VerdictOf(err).Kind == mailbox.NonExistent || imapclient.CodeOf(err) == imap.ResponseCodeNoPerm
	if hidden && f.name == mailbox.Inbox {
		advice = lacksRights
	}
	current.warnIncomplete("not imported: %v%s", err, advice)
	imp.result.Report = append(imp.result.Report, current.count)
	return nil
}

// isFolderError reports whether err concerns only one folder, and not the connection or the account.
// After such an error, the import continues with the other folders.
func isFolderError(err error) bool {
	if errors.Is(err, errDropped) || errors.Is(err, errRenumbered) || errors.Is(err, errTooMany) {
		return true
	}
	_, refused := errors.AsType[*imapclient.StatusError](err)
	_, malformed := errors.AsType[*imapclient.ProtocolError](err)
	return (refused || malformed) && !LoginRefused(err)
}

// skipRest counts the remaining messages of the folder as skipped, after an error.
func (imp *folderImport) skipRest() {
	if imp.count.Found == 0 && imp.folder.status != nil {
		imp.count.Found = int(imp.folder.status.Messages)
	}
	left := imp.count.Found - imp.count.Imported - imp.count.Known
	for _, s := range imp.count.Skipped {
		left -= s.Messages
	}
	if left > 0 {
		imp.count.Skipped = append(imp.count.Skipped, transfer.Skip{Reason: "the import of the folder ended early", Messages: left})
	}
}

// protectFromEmptyAccount turns off Expunge if the remote account is empty. People may empty the old
// account after the move, and their local mail must not be deleted because of that.
func (imp *accountImport) protectFromEmptyAccount(folders []folder) {
	mayHaveMail := func(f folder) bool { return f.status == nil || f.status.Messages > 0 }
	if !imp.Options.Expunge || slices.ContainsFunc(folders, mayHaveMail) {
		return
	}
	if slices.ContainsFunc(imp.State.records, func(r *record) bool { return len(r.messages) > 0 }) {
		imp.warnIncomplete("the account on the old server is empty: no messages are deleted here")
		imp.Options.Expunge = false
	}
}

// boxOf returns the local mailbox of a record, unless it was deleted.
func (imp *accountImport) boxOf(r *record) (info mailstore.Info, found bool) {
	i := slices.IndexFunc(imp.boxes, func(info mailstore.Info) bool { return info.ID == r.box })
	if i < 0 {
		return info, false
	}
	return imp.boxes[i], true
}

// targets returns the local mailbox for each folder. If an earlier run has imported the folder,
// this is the same mailbox, even if it was renamed since then.
func (imp *accountImport) targets(folders []folder) []target {
	if imp.Options.Exact {
		return exactTargets(folders, imp.boxes, imp.Options)
	}
	at, taken := make([]target, len(folders)), map[string]bool{}
	var fresh []folder
	for i, f := range folders {
		if r := imp.State.latest(f.name, nil); r != nil {
			if info, found := imp.boxOf(r); found {
				at[i] = target{name: info.Name}
				taken[at[i].name] = true
				continue
			}
		}
		fresh = append(fresh, f)
	}
	found := targetsOf(fresh, imp.boxes, taken)
	for i, f := range folders {
		if at[i].name != "" {
			continue
		}
		at[i], found = found[0], found[1:]
		if plain := strings.Join(f.levels, mailbox.Delimiter); mailbox.CanonicalName(plain) != at[i].name {
			imp.warn("%s is named %s here", f.name, at[i].name)
		}
	}
	return at
}
