package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/transfer"
	"github.com/starling-mail/starling/mailbox"
)

const opRestoreUser = "restore user"

// RestoreUserFrom restores a user who no longer exists, with mail, passwords, quota and rights. The
// user is disabled until everything is restored, so that new mail waits in the queue of the mail
// server. If only single messages are damaged in the backup, the error, of kind Corrupt, names them.
// After an interruption, such as an outage or the end of the context, the same operation continues
// the work. After other errors the user is removed again.
type RestoreUserFrom struct {
	Folder string    `json:"folder" log:"name"` // an absolute path on the server's machine
	At     time.Time `json:"at,omitzero"`       // use the last backup made at this time or before it; zero: the newest one
	User   string    `json:"user" log:"user"`
	As     string    `json:"as,omitempty" log:"new_name"` // the new name of the user; empty: the old one
}

func (o RestoreUserFrom) do(ctx context.Context, s *Service) (_ User, err error) {
	name, err := s.Names.Normalize(o.User)
	if err != nil {
		return User{}, err
	}
	newName, err := s.Names.Normalize(cmp.Or(o.As, o.User))
	if err != nil {
		return User{}, err
	}
	if err := s.refuseNewName(name, newName); err != nil {
		return User{}, err
	}
	if newName != name {
		if err := s.checkNewNames(ctx, newName); err != nil {
			return User{}, err
		}
	}
	backup, err := s.openBackup(ctx, o.Folder, o.At)
	if err != nil {
		return User{}, err
	}
	defer func() { err = errors.Join(err, backup.Close()) }()
	old, err := backup.User(ctx, name)
	if mailbox.KindOf(err) == mailbox.NonExistent {
		text := "the backup has no user " + name + ", but an earlier one may have"
		for _, line := range omissionsOf(backup) {
			text += "; " + line
		}
		return User{}, &mailbox.Error{Kind: mailbox.NonExistent, Op: opRestoreUser, Text: text}
	}
	if err != nil {
		return User{}, err
	}
	if old.Name != name {
		text := "in this backup, " + name + " is an alias of " + old.Name + ", but an earlier one may have a user of this name"
		return User{}, &mailbox.Error{Kind: mailbox.Cannot, Op: opRestoreUser, Text: text}
	}
	r := userRestorer{from: backup, to: s.Store, old: old, boxes: make(map[mailbox.ID]mailbox.ID)}
	if err := r.begin(ctx, newName, o.Folder); err != nil {
		return User{}, err
	}
	if !r.mark.Complete {
		if err := r.run(ctx); err != nil {
			return User{}, r.abort(ctx, err)
		}
	}
	if err := r.finish(ctx); err != nil {
		return User{}, err
	}
	if s.Migrations != nil {
		err = s.Migrations.ReadNotes(ctx)
	}
	if err != nil {
		return User{}, err
	}
	if r.mark.Resumed && r.damage.Count() > 0 {
		r.damage.Add(`if "imapd backup verify" finds no damage, remove the user, and repeat the command`)
	}
	if isIncomplete(ctx, backup, old) {
		r.damage.Add("it was made during a restore of " + name + `, so mail may be missing: remove the user, and choose another backup with --at`)
	}
	for _, line := range omissionsOf(backup) {
		r.damage.Add(line)
	}
	restored, err := findAccount(ctx, s.Store, r.new.Name, r.new.Account) // it may have been renamed
	if err != nil {
		return User{}, err
	}
	return publicUser(restored), damagedInBackup(opRestoreUser, &r.damage)
}

// A userRestorer restores one account from a backup.
type userRestorer struct {
	from, to mailstore.Store
	old, new mailbox.User
	boxes    map[mailbox.ID]mailbox.ID // the new ID of each mailbox, by the old one
	mark     restoreMark
	damage   mailstore.Damage
}

// addUser adds the disabled user, with the aliases that are still free.
func (r *userRestorer) addUser(ctx context.Context, name, password string) (err error) {
	u := mailbox.User{Name: name, Password: password, Admin: r.old.Admin, Disabled: true}
	for _, alias := range r.old.Aliases {
		if _, err := r.to.User(ctx, alias); mailbox.KindOf(err) == mailbox.NonExistent && alias != name {
			u.Aliases = append(u.Aliases, alias)
		}
	}
	r.new, err = r.to.AddUser(ctx, u, nil)
	return err
}

// run restores everything but the user. Each step can be repeated after an interruption.
func (r *userRestorer) run(ctx context.Context) error {
	for _, p := range r.old.AppPasswords {
		if err := r.to.UpdateUser(ctx, r.new.Account, mailbox.UserChange{AddAppPassword: &p}); err != nil {
			return err
		}
	}
	if err := r.to.SetQuota(ctx, r.new.Account, &mailbox.Unlimited); err != nil { // the account may have been over its quota
		return err
	}
	if err := r.mail(ctx); err != nil {
		return err
	}
	steps := []func(context.Context) error{r.imports, r.migrationNote, r.annotations, r.scriptDirectory, r.rights, r.sharedQuotas, r.quota}
	for _, step := range steps {
		err := step(ctx)
		if mailbox.KindOf(err) == mailbox.Corrupt { // the mail is worth having without them
			r.damage.Add(err.Error())
		} else if err != nil {
			return err
		}
	}
	return nil
}

// quota restores the user's own limits. If they cannot be read, the default ones apply.
func (r *userRestorer) quota(ctx context.Context) error {
	old, readErr := r.from.Quota(ctx, r.old.Account)
	var own *mailbox.QuotaLimits
	if readErr == nil && old.Own {
		own = &old.Limits
	}
	if err := r.to.SetQuota(ctx, r.new.Account, own); err != nil {
		return err
	}
	return readErr
}

// mail restores mailboxes, subscriptions and messages.
func (r *userRestorer) mail(ctx context.Context) error {
	list, err := r.from.List(ctx, r.old.Account)
	if err != nil {
		return err
	}
	for _, b := range list {
		if !b.ID.IsZero() {
			if err := r.mailbox(ctx, b); err != nil {
				return err
			}
		}
		if err := r.to.Subscribe(ctx, r.new.Account, b.Name, b.Subscribed); err != nil {
			return err
		}
	}
	return nil
}

// mailbox restores one mailbox. Mail programs need not download its messages again.
func (r *userRestorer) mailbox(ctx context.Context, b mailstore.Info) error {
	made, err := r.to.Lookup(ctx, r.new.Account, b.Name) // INBOX exists already
	if mailbox.KindOf(err) == mailbox.NonExistent {
		made, err = r.to.Create(ctx, r.new.Account, b.Name, b.SpecialUse)
	}
	if err != nil {
		return err
	}
	if !slices.Equal(made.SpecialUse, b.SpecialUse) { // it has got a use by its name
		if err := r.to.SetSpecialUse(ctx, made.ID, b.SpecialUse); err != nil {
			return err
		}
	}
	if made.PrivateSeen != b.PrivateSeen {
		if err := r.to.SetPrivateSeen(ctx, made.ID, b.PrivateSeen); err != nil {
			return err
		}
	}
	r.boxes[b.ID] = made.ID
	from, to := mailIn(r.from), mailIn(r.to)
	if err := to.AdoptUIDs(ctx, made.ID, b.UIDValidity, 1); err != nil {
		return err
	}
	if err := transfer.RaiseModSeq(ctx, to, made, b.ModSeq); err != nil {
		return err
	}
	present, err := r.sizes(ctx, made.ID)
	if err != nil {
		return err
	}
	copier := mailboxCopier{from: from, to: to, source: b.ID, dest: made.ID, name: b.Name, exact: true, damage: &r.damage}
	var batch []mailstore.Row
	flush := func() error {
		_, err := copier.copy(ctx, batch)
		batch = batch[:0]
		return err
	}
	const fields = mailstore.FieldFlags | mailstore.FieldReceived | mailstore.FieldSize | mailstore.FieldSaved
	for row, err := range readableRows(ctx, r.from, b.ID, 1, fields) {
		if mailbox.KindOf(err) == mailbox.Corrupt {
			r.damage.Add(fmt.Sprintf("mailbox %q: %v", b.Name, err))
			break
		}
		if err != nil {
			return err
		}
		if row.UID < made.Counts.UIDNext { // an interrupted restore has passed this message
			if size, found := present[row.UID]; !found || size != row.Size {
				r.damage.Add(fmt.Sprintf("mailbox %q, UID %d: the interrupted restore has left it out", b.Name, row.UID))
			}
			continue
		}
		batch = append(batch, *row)
		if len(batch) == appendMessages {
			if err := flush(); err != nil {
				return err
			}
		}
	}
	if err := flush(); err != nil {
		return err
	}
	const highest = 1<<32 - 2
	return to.AdoptUIDs(ctx, made.ID, b.UIDValidity, imap.UID(min(uint64(b.Counts.UIDNext)+restoreGap, highest)))
}

// annotations restores the annotations of the user. Those of guests are left out.
func (r *userRestorer) annotations(ctx context.Context) error {
	list, err := r.from.Annotations(ctx, r.old.Account)
	if err != nil {
		return err
	}
	list = slices.DeleteFunc(list, func(a mailbox.Annotation) bool { return !a.User.IsZero() && a.User != r.old.Account })
	for i := range list {
		a := &list[i]
		if !a.User.IsZero() {
			a.User = r.new.Account
		}
		if !a.Mailbox.IsZero() {
			a.Mailbox = r.boxes[a.Mailbox]
		}
	}
	if len(list) == 0 {
		return nil
	}
	return r.to.Annotate(ctx, r.new.Account, list)
}

// rights restores the rights of others on the mailboxes of the user, the rights of the user on
// mailboxes of others, and the memberships in groups. It leaves out users and mailboxes that no
// longer exist.
func (r *userRestorer) rights(ctx context.Context) error {
	acl, err := r.from.ACL(ctx)
	if err != nil {
		return err
	}
	for _, g := range acl.Grants {
		c := mailbox.RightsChange{Mailbox: g.Mailbox, Owner: g.Owner, To: g.To, Add: g.Rights}
		var there bool
		switch {
		case g.Owner == r.old.Account:
			c.Mailbox, c.Owner = r.boxes[g.Mailbox], r.new.Account
			if g.Mailbox == mailbox.ID(g.Owner) { // the grantee's answer to the owner's offers
				c.Mailbox = mailbox.ID(r.new.Account)
			}
			there, err = r.hasGrantee(ctx, g)
		case g.To.User == r.old.Account || r.wasGivenToName(g):
			c.To = mailbox.Grantee{User: r.new.Account}
			box := g.Mailbox
			if box == mailbox.ID(g.Owner) {
				box = mailbox.ID{}
			}
			there, err = r.has(ctx, g.OwnerName, g.Owner, box)
		}
		if err == nil && there {
			err = r.to.ChangeRights(ctx, c)
		}
		if err != nil {
			return err
		}
	}
	for _, m := range acl.Members {
		if m.User == r.old.Account {
			if err := r.to.ChangeMembers(ctx, m.Group, []mailbox.AccountID{r.new.Account}, nil); err != nil {
				return err
			}
		}
	}
	return nil
}

// hasGrantee reports whether a right of the backup would go to the same person as then. A name that a user has had
// in the backup may have another owner now.
func (r *userRestorer) hasGrantee(ctx context.Context, g mailbox.Grant) (bool, error) {
	name := g.To.Group
	if name == "" {
		return r.has(ctx, g.ToName, g.To.User, mailbox.ID{})
	}
	if mailbox.IsGroup(name) {
		return true, nil
	}
	former, err := r.from.User(ctx, name)
	if mailbox.KindOf(err) == mailbox.NonExistent { // the right was waiting for a user
		return true, nil
	}
	if err != nil {
		return false, err
	}
	return r.has(ctx, name, former.Account, mailbox.ID{})
}

// wasGivenToName reports whether the old user has had a right by the login name, or by an alias that is restored
// too. The removal of the old user has taken the right from that name.
func (r *userRestorer) wasGivenToName(g mailbox.Grant) bool {
	name := g.To.Group
	wasOwn := name == r.old.Name || slices.Contains(r.old.Aliases, name) && slices.Contains(r.new.Aliases, name)
	return wasOwn && !mailbox.IsGroup(name)
}

// sharedQuotas adds the user to the same shared quotas as in the backup, if they still exist. It
// must follow the mail, which a full quota would refuse.
func (r *userRestorer) sharedQuotas(ctx context.Context) error {
	old, err := r.from.SharedQuotaList(ctx)
	if err != nil {
		return err
	}
	for _, q := range old {
		if !slices.Contains(q.Added, r.old.Name) {
			continue
		}
		current, err := r.to.SharedQuotaList(ctx)
		if err != nil {
			return err
		}
		exists := slices.ContainsFunc(current, func(c mailbox.SharedQuota) bool { return c.Name == q.Name })
		if !exists {
			continue
		}
		change := mailbox.SharedQuotaChange{Add: []mailbox.AccountID{r.new.Account}}
		if err := r.to.SetSharedQuota(ctx, q.Name, change); err != nil {
			return err
		}
	}
	return nil
}

// has reports whether a user still has the same account, and the mailbox if box is not zero.
func (r *userRestorer) has(ctx context.Context, user string, account mailbox.AccountID, box mailbox.ID) (bool, error) {
	u, err := r.to.User(ctx, user)
	if mailbox.KindOf(err) == mailbox.NonExistent {
		return false, nil
	}
	if err != nil || u.Account != account {
		return false, err
	}
	if box.IsZero() {
		return true, nil
	}
	list, err := r.to.List(ctx, account)
	return slices.ContainsFunc(list, func(b mailstore.Info) bool { return b.ID == box }), err
}
