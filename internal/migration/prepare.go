package migration

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/mailbox"
)

// prepare opens both sides, and refuses a migration that cannot succeed or would destroy mail.
func (r *run) prepare(ctx context.Context) (err error) {
	switch toStore := r.plan.Target.IsLocal(); {
	case toStore && len(r.Copy) > 0:
		return errors.New("--copy is for backends: Starling imports into the built-in store itself")
	case !toStore && len(r.Copy) == 0:
		return errors.New("--copy must name the program that copies an account to the target (docs/guides/migration.md)")
	}
	r.source, err = r.open(ctx, r.plan.Source)
	if err != nil {
		return err
	}
	r.target, err = r.open(ctx, r.plan.Target)
	if err != nil {
		return err
	}
	source, target, err := r.inventories(ctx)
	if err != nil {
		return err
	}
	if err := errors.Join(r.checkIdentity(ctx, &r.source, "source"), r.checkIdentity(ctx, &r.target, "target")); err != nil {
		return err
	}
	if n := countMessages(target.boxes); n > 0 && !r.plan.Claimed {
		return r.targetInUse(n)
	}
	r.result.Shared, err = r.findShared(ctx)
	if err != nil {
		return err
	}
	if len(r.result.Shared) > 0 && spreadsDomains(r.target.upstream) {
		r.warn(`users who share a folder must be on the same server of the pool: set keep_together = "domain" in the target's [[upstream]]`)
	}
	if err := r.findDuplicates(ctx, target); err != nil {
		return err
	}
	if err := r.checkTarget(source, target); err != nil {
		return err
	}
	if !r.plan.Target.IsLocal() {
		return r.checkForCopier(source, target)
	}
	return r.checkForImport(ctx, source, target)
}

// checkForCopier is the part of prepare for a target on a backend.
func (r *run) checkForCopier(source, target inventory) error {
	if !r.plan.Claimed && slices.ContainsFunc(target.boxes, hasHadMail) {
		r.warn("the target's INBOX has had mail: if the copy fails, remove the account there with all its files, and create it again")
	}
	for _, b := range source.boxes {
		if strings.Contains(b.Name, "%") {
			r.warn("%s: Dovecot 2.3 cannot copy a name with %%: if the copy fails, rename this mailbox", b.Name)
		}
	}
	return checkKeptName(source)
}

// checkForImport is the part of prepare for the built-in store.
func (r *run) checkForImport(ctx context.Context, source, target inventory) (err error) {
	inbox := byLocalName(target.boxes)[mailbox.Inbox] // nil if a dry run finds no account
	if inbox != nil && hasHadMail(*inbox) && inbox.UIDValidity != source.inboxValidity() {
		return errUsedInbox
	}
	if !keepsInboxPrefix(source, target) {
		r.source.remote.Options.DropInboxPrefix = true
		source, _, err = r.inventories(ctx)
		if err != nil {
			return err
		}
	}
	imported, err := source.asImported()
	if err != nil {
		return err
	}
	return r.askConsent(source, imported)
}

// targetInUse returns the refusal of a target that has messages. They may be the user's latest ones, if a
// restore has lost the record of a switch.
func (r *run) targetInUse(messages int) error {
	text := "the account at the target is in use: it has " + display.Count(messages, "message") + ", which the copy would replace; "
	earlier, _ := r.readRecord() // a damaged file tells nothing
	if earlier != nil && earlier.Target == r.plan.Target.Name {
		const format = `the user has been switched there before: if the latest mail is there, run "imapd upstream move %s %s --yes"; otherwise `
		text += fmt.Sprintf(format, display.ShellWord(r.plan.User), display.ShellWord(earlier.Target))
	}
	return errors.New(text + "save them unless nobody needs them, remove the account there, and create it again")
}
