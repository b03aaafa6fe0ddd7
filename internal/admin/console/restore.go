package console

import (
	"cmp"
	"errors"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/mailbox"
)

// deletedPath returns the path of the page with a user's deleted mail.
func deletedPath(user string) string { return "/deleted?" + url.Values{"name": {user}}.Encode() }

// restore restores the chosen messages, those of a folder, or all that a search finds. It needs no
// confirmation, because the user can delete them again.
func (v *request) restore() error {
	if err := v.checkAccount(v.owner()); err != nil {
		return err
	}
	user, err := v.findUser(v.r, v.owner())
	if err != nil {
		return err
	}
	kept, err := v.o.Admin.Store.KeptMailboxes(v.r.Context(), user.Account)
	if err != nil {
		return err
	}
	result := restoreResult{isDeletedFolder: make(map[string]bool), into: make(map[string]bool)}
	for _, box := range kept {
		result.isDeletedFolder[box.ID.String()] = !box.Deleted.IsZero()
	}
	works, err := v.chosenRestores(user.Name, result.isDeletedFolder)
	if err != nil {
		return err
	}
	if len(works) == 0 {
		v.refuseForm("restore", refuse(mailbox.Cannot, "please choose at least one message"))
		return v.deleted()
	}
	for _, work := range works {
		err := v.o.Mail.WorkOnMail(v.r.Context(), work, result.add)
		result.failed = cmp.Or(err, result.failed)
	}
	v.audit("mail restore", user.Name, result.failed)

	text := result.String()
	if result.failed != nil { // the cause may have internal details
		v.o.Log.Warn().Err(result.failed).Str("user", user.Name).Msg("the console could not restore all chosen messages")
		reason := "The server's log has the reason."
		switch {
		case result.nameShared:
			reason = "Another folder has taken the name of the deleted one, and is shared. Rename that folder first, " +
				"or let an administrator choose a folder with “imapd mail restore --to”."
		case result.overQuota:
			reason = v.explainQuota(user.Account, works)
		}
		text += " The others could not be restored. " + reason
	}
	outcome := notice{Text: text, Wrong: result.failed != nil}
	if len(result.elsewhere) == 0 {
		return v.back(deletedPath(user.Name), outcome)
	}
	v.notice = outcome // no redirect, because a cookie has no room for the skipped messages
	return v.showDeleted(result.skippedFields())
}

var errNoMessage = refuse(mailbox.Cannot, "the form refers to a message that does not exist")

// chosenRestores returns the work that the form requests. A message that was ticked is restored even if
// it is a duplicate.
func (v *request) chosenRestores(user string, isDeletedFolder map[string]bool) (works []admin.MailWork, err error) {
	all := admin.MailWork{Do: admin.MailRestore, User: user, Keys: v.deletedKeys(), SkipDuplicates: true}
	if v.field("all") != "" {
		all.AcrossMailboxes = true
		return []admin.MailWork{all}, nil
	}
	uids := make(map[string][]string) // by mailbox
	for _, choice := range v.r.PostForm["message"] {
		box, uid, _ := strings.Cut(choice, " ")
		_, err := mailbox.ParseID(box)
		if n, bad := strconv.ParseUint(uid, 10, 32); err != nil || bad != nil || n == 0 {
			return nil, errNoMessage
		}
		uids[box] = append(uids[box], uid)
	}
	for box, list := range uids {
		works = append(works, admin.MailWork{Do: admin.MailRestore, User: user, BoxID: box, Keys: "UID " + strings.Join(list, ",")})
	}
	for _, box := range v.r.PostForm["folder"] {
		work := all
		work.BoxID = box
		work.AcrossMailboxes = !isDeletedFolder[box]
		works = append(works, work)
	}
	for _, skipped := range v.r.PostForm["skipped"] {
		box, set, _ := strings.Cut(skipped, " ")
		if box == "" || set == "" || strings.Trim(set, "0123456789,:") != "" {
			return nil, errNoMessage
		}
		work := all
		work.BoxID = box
		work.Keys = "UID " + set + " " + all.Keys
		works = append(works, work)
	}
	return works, nil
}

// A restoreResult adds up the reports of a restore.
type restoreResult struct {
	isDeletedFolder map[string]bool // by MailReport.BoxID

	restored, duplicates int
	into                 map[string]bool    // names of mailboxes
	elsewhere            []admin.MailReport // those with messages that other mailboxes have
	hasFolders           bool               // messages of a deleted folder were restored
	failed               error
	overQuota            bool
	nameShared           bool
}

func (r *restoreResult) add(report admin.MailReport) {
	r.restored += report.Count
	r.duplicates += report.Duplicates
	if len(report.Elsewhere) > 0 {
		r.elsewhere = append(r.elsewhere, report)
	}
	if report.Count > 0 {
		r.into[report.Mailbox] = true
		r.hasFolders = r.hasFolders || r.isDeletedFolder[report.BoxID]
	}
	if report.Error != "" {
		r.failed = errors.New(report.Error)
		r.overQuota = r.overQuota || report.OverQuota
		r.nameShared = r.nameShared || report.NameShared
	}
}

// String describes the messages that were restored or skipped.
func (r *restoreResult) String() string {
	text := "Restored: " + plural(r.restored, "message")
	if len(r.into) > 0 { // often the trash, where users would not look
		text += ", to " + strings.Join(slices.Sorted(maps.Keys(r.into)), ", ")
	}
	text += "."
	if len(r.elsewhere) > 0 {
		text += " " + r.describeElsewhere()
	}
	if r.duplicates > 0 {
		text += " Skipped: " + plural(r.duplicates, "duplicate") + ". To restore a duplicate, tick it in the list."
	}
	if r.hasFolders { // the store does not know whether it was shared
		text += " Deleting a folder ends its sharing, so share it again if others need it."
	}
	return text
}

func (r *restoreResult) describeElsewhere() string {
	var messages int
	var folders []string
	for _, report := range r.elsewhere {
		messages += int(uidset.Count(report.Elsewhere))
		folders = append(folders, report.FoundIn...)
	}
	slices.Sort(folders)
	return "Skipped: " + plural(messages, "message") + " that the account still has, in " + firstFolders(slices.Compact(folders)) + "."
}

// firstFolders lists as many names as a sentence can hold.
func firstFolders(names []string) string {
	const most = 10
	if len(names) <= most {
		return strings.Join(names, ", ")
	}
	return strings.Join(names[:most], ", ") + " and " + plural(len(names)-most, "other folder")
}

// skippedFields returns the values of the field "skipped", which restores the messages that other
// mailboxes have. A list that is too long for a form becomes one range, within which the search selects.
func (r *restoreResult) skippedFields() (values []string) {
	room := maxForm / 4 / len(r.elsewhere) // the browser's encoding can triple the length
	for _, report := range r.elsewhere {
		uids := report.Elsewhere
		if len(uids.String()) > room {
			uids = uidset.Cover(uids)
		}
		values = append(values, report.BoxID+" "+uids.String())
	}
	return values
}

// explainQuota names the need of the messages that works have left, and each quota that it exceeds.
func (v *request) explainQuota(account mailbox.AccountID, works []admin.MailWork) string {
	const unknown = "A quota has no room for them."
	var need mailbox.QuotaUsage
	count := func(report admin.MailReport) {
		for _, m := range report.Messages {
			need.Messages++
			need.Storage += m.Size
		}
	}
	for _, work := range works {
		work.DryRun = true
		if err := v.o.Mail.WorkOnMail(v.r.Context(), work, count); err != nil {
			return unknown
		}
	}
	own, shared, err := v.o.Admin.Store.AllQuotas(v.r.Context(), account)
	if err != nil {
		return unknown
	}

	var exceeded []string
	check := func(name string, limits mailbox.QuotaLimits, usage mailbox.QuotaUsage) {
		if !limits.Fits(usage, need) {
			exceeded = append(exceeded, name+" is "+describe(limits)+", with "+describeUsage(usage)+" in use.")
		} else if !limits.Fits(usage, mailbox.QuotaUsage{Mailboxes: 1}) {
			exceeded = append(exceeded, name+" is "+plural(int(limits.Mailboxes), "folder")+", with "+number(usage.Mailboxes)+" in use.")
		}
	}
	check("The quota", own.Limits, own.Usage)
	for _, q := range shared {
		check("The shared quota "+q.Name, q.Limits, q.Usage)
	}
	return "They need room for " + describeUsage(need) + ". " + cmp.Or(strings.Join(exceeded, " "), unknown)
}

func describeUsage(u mailbox.QuotaUsage) string {
	return size(u.Storage) + " and " + plural(int(u.Messages), "message")
}
