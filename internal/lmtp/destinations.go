package lmtp

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/filters"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/sharing"
	"github.com/starling-mail/starling/internal/sieve"
	"github.com/starling-mail/starling/mailbox"
)

// createLimit is the number of mailboxes from which on ":create" makes none. A script may take their names
// from the mail.
const createLimit = 1000

// A destination is a mailbox that gets a copy.
type destination struct {
	box      mailstore.Info // has the name that the user sees; in a simulation, a new mailbox has no ID
	flags    mailbox.Flags
	isShared bool
	// replaced says why the mailbox that a script has named is not used, or is empty.
	replaced string
	origin   sieve.Origin
}

// An unusable is the reason why a script cannot file into a mailbox.
type unusable string

func (u unusable) Error() string { return string(u) }

const errNoMailbox unusable = "it does not exist"

// destinations finds the mailboxes for copies. Each gets one copy, and that of keep stands in for unusable
// ones. The user's own mailboxes come first, because only the first copy decides the reply.
func (d *delivery) destinations(ctx context.Context, copies []sieve.Copy) ([]destination, error) {
	var own, shared []destination
	for _, c := range copies {
		found, err := d.destination(ctx, c)
		if reason, isUnusable := err.(unusable); isUnusable {
			found, err = d.destination(ctx, sieve.Copy{Flags: c.Flags})
			found.replaced = fmt.Sprintf("%.200q is not used, because %s", c.Mailbox, reason)
		}
		if err != nil {
			return nil, err
		}
		found.origin = c.Origin
		if found.isShared {
			shared = addDestination(shared, found)
		} else {
			own = addDestination(own, found)
		}
	}
	return append(own, shared...), nil
}

// addDestination gives a mailbox that is listed already the flags of the later copy (RFC 5232 §3).
func addDestination(list []destination, next destination) []destination {
	i := slices.IndexFunc(list, func(other destination) bool {
		return other.box.ID == next.box.ID && (!next.box.ID.IsZero() || other.box.Name == next.box.Name)
	})
	if i < 0 {
		return append(list, next)
	}
	if next.replaced == "" {
		list[i].flags = next.flags
	} else {
		list[i].replaced = next.replaced
	}
	return list
}

// destination finds the mailbox for one copy. The error is an unusable, or the store's.
func (d *delivery) destination(ctx context.Context, c sieve.Copy) (destination, error) {
	found := destination{flags: flagsOf(c)}
	var err error
	if c.Use != "" {
		found.box, err = d.withSpecialUse(ctx, c.Use)
		if err != errNoMailbox {
			return found, err
		}
	}
	if c.Mailbox == "" {
		found.box, err = d.srv.target(ctx, d.to)
		return found, err
	}
	name := mailbox.CanonicalName(c.Mailbox)
	found.box, err = d.ownMailbox(ctx, name) // as in IMAP, it hides a shared one with its name
	if err != errNoMailbox {
		return found, err
	}
	if d.isSharedName(name) {
		return d.sharedDestination(ctx, name, c.Written, found.flags)
	}
	for _, spelling := range filters.Spellings(c.Mailbox)[1:] {
		found.box, err = d.ownMailbox(ctx, spelling)
		if err != errNoMailbox {
			return found, err
		}
	}
	if c.Create {
		found.box, err = d.create(ctx, c.Mailbox, c.Use)
	}
	return found, err
}

func flagsOf(c sieve.Copy) mailbox.Flags {
	var flags []imap.Flag
	for _, flag := range c.Flags {
		flags = append(flags, imap.Flag(flag))
	}
	return mailbox.NewFlags(flags...)
}

func (d *delivery) ownMailbox(ctx context.Context, name string) (mailstore.Info, error) {
	if name == mailbox.Inbox {
		return d.srv.inbox(ctx, d.to)
	}
	if mailbox.CheckName(name) != nil {
		return mailstore.Info{}, unusable("its name is invalid")
	}
	box, err := d.srv.o.Store.Lookup(ctx, d.to.User.Account, name)
	if mailbox.KindOf(err) == mailbox.NonExistent {
		return box, errNoMailbox
	}
	return box, err
}

func (d *delivery) withSpecialUse(ctx context.Context, use string) (mailstore.Info, error) {
	all, err := d.srv.o.Store.List(ctx, d.to.User.Account)
	if err != nil {
		return mailstore.Info{}, err
	}
	for _, box := range all {
		if hasSpecialUse(box, use) {
			return box, nil
		}
	}
	return mailstore.Info{}, errNoMailbox
}

func hasSpecialUse(box mailstore.Info, use string) bool {
	return slices.ContainsFunc(box.SpecialUse, func(a imap.MailboxAttr) bool { return strings.EqualFold(string(a), use) })
}

func (d *delivery) isSharedName(name string) bool {
	name += mailbox.Delimiter
	return d.srv.o.Filters.Shared != nil && (strings.HasPrefix(name, sharing.Shared) || strings.HasPrefix(name, sharing.Others))
}

// sharedDestination finds another owner's mailbox. written is its name before variables were replaced.
func (d *delivery) sharedDestination(ctx context.Context, name, written string, flags mailbox.Flags) (destination, error) {
	box, err := d.srv.o.Filters.Shared(ctx, d.to.User.Name, name)
	switch {
	case mailbox.KindOf(err) == mailbox.NonExistent:
		return destination{}, errNoMailbox
	case err != nil:
		return destination{}, err
	case box.Rights&(mailbox.RightInsert|mailbox.RightPost) == 0:
		return destination{}, errNoMailbox // the user must not learn more
	case !strings.HasPrefix(written, box.Prefix): // a stranger's text must not use the user's rights
		return destination{}, unusable("a variable names its owner")
	}
	flags = box.Rights.Limit(mailbox.Flags{}, flags)
	if box.PrivateSeen { // the flag would be the owner's
		flags.System &^= mailbox.Seen
	}
	box.Name = name
	return destination{box: box.Info, flags: flags, isShared: true}, nil
}

// create makes and subscribes a mailbox (RFC 5490 §3.2). use may be empty.
func (d *delivery) create(ctx context.Context, written, use string) (mailstore.Info, error) {
	store, account := d.srv.o.Filters.Store, d.to.User.Account
	all, err := d.srv.o.Store.List(ctx, account)
	if err != nil {
		return mailstore.Info{}, err
	}
	existing := slices.DeleteFunc(slices.Clone(all), func(box mailstore.Info) bool { return box.ID.IsZero() })
	if len(existing) >= createLimit {
		return mailstore.Info{}, unusable(fmt.Sprintf("filters create no mailbox in an account that has %d", createLimit))
	}
	names := make([]string, len(all))
	for i, box := range all {
		names[i] = box.Name
	}
	name := filters.NameToCreate(written, names)
	if d.mail.simulated {
		return mailstore.Info{Name: name}, nil
	}

	var uses []imap.MailboxAttr
	if use != "" {
		uses = append(uses, imap.MailboxAttr(use)) // RFC 8579 §4.1
	}
	box, err := store.Create(ctx, account, name, uses)
	if mailbox.KindOf(err) == mailbox.Cannot && use != "" {
		box, err = store.Create(ctx, account, name, nil)
	}
	switch mailbox.KindOf(err) {
	case mailbox.AlreadyExists: // another delivery was faster
		return d.ownMailbox(ctx, name)
	case mailbox.Cannot, mailbox.Limit, mailbox.OverQuota:
		return box, unusable("it cannot be created: " + err.Error())
	}
	if err != nil {
		return box, err
	}
	return box, store.Subscribe(ctx, account, name, true)
}

// mailboxQueries implements filters.Mailboxes.
type mailboxQueries struct {
	ctx      context.Context
	delivery *delivery
}

func (q mailboxQueries) MailboxExists(name string) (bool, error) {
	_, exists, err := q.find(name)
	return exists, err
}

func (q mailboxQueries) HasSpecialUse(name, use string) (bool, error) {
	if name == "" {
		_, err := q.delivery.withSpecialUse(q.ctx, use)
		if err == errNoMailbox {
			return false, nil
		}
		return err == nil, err
	}
	found, exists, err := q.find(name)
	return exists && !found.isShared && hasSpecialUse(found.box, use), err
}

func (q mailboxQueries) find(name string) (_ destination, exists bool, _ error) {
	if name == "" { // in a Copy it means keep
		return destination{}, false, nil
	}
	found, err := q.delivery.destination(q.ctx, sieve.Copy{Mailbox: name, Written: name})
	if _, isUnusable := err.(unusable); isUnusable {
		return found, false, nil
	}
	return found, err == nil, err
}
