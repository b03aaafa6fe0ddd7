package console

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/mailbox"
)

// deletedPathOfForm returns the path of the page that has sent a form, with its search and page number.
func (v *request) deletedPathOfForm() string {
	return v.pathWith("/deleted", "name", "search", "copies", "page")
}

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
	list, err := v.listDeleted(user)
	if err != nil {
		return err
	}
	result := restoreResult{isDeletedFolder: make(map[string]bool), into: make(map[string]bool)}
	for _, box := range list.kept {
		result.isDeletedFolder[box.ID.String()] = !box.Deleted.IsZero()
	}
	chosen, err := v.chosenOf(list.set())
	if err != nil {
		return err
	}
	if chosen == nil {
		v.refuseForm("restore", refuse(mailbox.Cannot, "please choose at least one message"))
		return v.deleted()
	}
	work := admin.MailWork{Do: admin.MailRestore, User: user.Name, Keys: "ALL", Among: chosen}
	err = v.o.Mail.WorkOnMail(v.r.Context(), work, result.add)
	result.failed = cmp.Or(err, result.failed)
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
			reason = v.explainQuota(user.Account, work)
		}
		text += " The others could not be restored. " + reason
	}
	return v.back(v.deletedPathOfForm(), notice{Text: text, Wrong: result.failed != nil})
}

var errNoMessage = refuse(mailbox.Cannot, "the form refers to a message that does not exist")

// chosenOf returns those of the listed messages that the form requests, or nil if it requests none.
func (v *request) chosenOf(listed admin.KeptSet) (admin.KeptSet, error) {
	if v.field("all") != "" {
		return listed, nil
	}
	ticked := make(map[mailbox.ID][]imap.UID)
	for _, choice := range v.r.PostForm["message"] {
		box, uid, _ := strings.Cut(choice, " ")
		id, err := mailbox.ParseID(box)
		n, bad := strconv.ParseUint(uid, 10, 32)
		if err != nil || bad != nil || n == 0 {
			return nil, errNoMessage
		}
		ticked[id] = append(ticked[id], imap.UID(n))
	}
	chosen := make(admin.KeptSet)
	for id, uids := range ticked {
		chosen[id] = uidset.Intersect(listed[id], uidset.Of(uids...))
	}
	for _, box := range v.r.PostForm["folder"] {
		id, err := mailbox.ParseID(box)
		if err != nil {
			return nil, errNoMessage
		}
		chosen[id] = listed[id]
	}
	if len(chosen) == 0 {
		return nil, nil
	}
	return chosen, nil
}

// A restoreResult adds up the reports of a restore.
type restoreResult struct {
	isDeletedFolder map[string]bool // by MailReport.BoxID

	restored   int
	into       map[string]bool // names of mailboxes
	hasFolders bool            // messages of a deleted folder were restored
	failed     error
	overQuota  bool
	nameShared bool
}

func (r *restoreResult) add(report admin.MailReport) {
	r.restored += report.Count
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

// String describes the messages that were restored.
func (r *restoreResult) String() string {
	text := "Restored: " + plural(r.restored, "message")
	if len(r.into) > 0 { // often the trash, where users would not look
		text += ", to " + strings.Join(slices.Sorted(maps.Keys(r.into)), ", ")
	}
	text += "."
	if r.hasFolders { // the store does not know whether it was shared
		text += " Deleting a folder ends its sharing, so share it again if others need it."
	}
	return text
}

// explainQuota names the need of the messages that a work has left, and each quota that it exceeds.
func (v *request) explainQuota(account mailbox.AccountID, work admin.MailWork) string {
	const unknown = "A quota has no room for them."
	var need mailbox.QuotaUsage
	count := func(report admin.MailReport) {
		for _, m := range report.Messages {
			need.Messages++
			need.Storage += m.Size
		}
	}
	work.DryRun = true
	if err := v.o.Mail.WorkOnMail(v.r.Context(), work, count); err != nil {
		return unknown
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
