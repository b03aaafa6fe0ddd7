package memory

import (
	"context"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/internal/mailstore/sharing"
	"github.com/starling-mail/starling/mailbox"
)

// List implements mailstore.Mailboxes.
func (s *Store) List(ctx context.Context, id mailbox.AccountID) (list []mailstore.Info, err error) {
	err = s.readAccount(ctx, "List", id, func(w *World, a *account) error {
		for _, b := range a.boxes {
			list = append(list, b.info())
		}
		for name := range a.subscribed {
			if a.boxes[name] == nil {
				list = append(list, mailstore.Info{Account: id, Name: name, Subscribed: true})
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	slices.SortFunc(list, func(a, b mailstore.Info) int { return strings.Compare(a.Name, b.Name) })
	return list, nil
}

// ListName implements mailstore.Mail. It returns as little as the SQL stores.
func (s *Store) ListName(ctx context.Context, id mailbox.AccountID, name string) (list []mailstore.Info, err error) {
	all, err := s.List(ctx, id)
	var hasBox, hasSubscription bool // below the name
	for _, b := range all {
		isFirst := !hasBox && !b.ID.IsZero() || !hasSubscription && b.Subscribed
		switch {
		case b.Name == name:
			list = append(list, b)
		case isFirst && strings.HasPrefix(b.Name, name+mailbox.Delimiter):
			list = append(list, b)
			hasBox = hasBox || !b.ID.IsZero()
			hasSubscription = hasSubscription || b.Subscribed
		}
	}
	return list, err
}

// ListBelow implements mailstore.Mail. It returns as little as the SQL stores.
func (s *Store) ListBelow(ctx context.Context, id mailbox.AccountID, parent string) ([]mailstore.Info, error) {
	all, err := s.List(ctx, id)
	isElsewhere := func(b mailstore.Info) bool { return !strings.HasPrefix(b.Name, parent+mailbox.Delimiter) }
	return slices.DeleteFunc(all, isElsewhere), err
}

// ListLevel implements mailstore.Mail.
func (s *Store) ListLevel(ctx context.Context, id mailbox.AccountID, parent string) ([]mailstore.Info, error) {
	if parent == "" {
		return s.List(ctx, id)
	}
	return s.ListBelow(ctx, id, parent)
}

// Lookup implements mailstore.Mailboxes.
func (s *Store) Lookup(ctx context.Context, id mailbox.AccountID, name string) (i mailstore.Info, err error) {
	const op = "Lookup"
	err = s.read(ctx, op, func(w *World) error {
		b, err := w.named(op, id, name)
		if err != nil {
			return err
		}
		i = b.info()
		return nil
	})
	return result(i, err)
}

// Create implements mailstore.Mailboxes.
func (s *Store) Create(ctx context.Context, id mailbox.AccountID, name string, use []imap.MailboxAttr) (i mailstore.Info, err error) {
	err = s.writeAccount(ctx, "Create", id, func(t *tx, a *account) error {
		b, err := t.create(a, name, use)
		if err != nil {
			return err
		}
		t.w.boxes[b.ID] = b
		i = b.info()
		return nil
	})
	return result(i, err)
}

// create adds an empty mailbox to an account and emits EventCreated. The caller adds the mailbox to
// World.boxes.
func (t *tx) create(a *account, name string, use []imap.MailboxAttr) (*box, error) {
	if err := mailbox.CheckName(name); err != nil {
		return nil, err
	}
	switch {
	case a.boxes[name] != nil:
		return nil, refuse(mailbox.AlreadyExists, t.op, "a mailbox of that name exists")
	case len(a.boxes) >= t.w.o.MaxMailboxes:
		return nil, refuse(mailbox.Limit, t.op, "too many mailboxes")
	}
	if err := semantics.CheckUIDValidity(t.op, int64(a.validity)+1); err != nil {
		return nil, err
	}
	var taken []imap.MailboxAttr
	for _, b := range a.boxes {
		taken = append(taken, b.SpecialUse...)
	}
	isPublic := a.user.Name == sharing.Keeper(a.user.Name)
	if len(use) == 0 && !isPublic {
		use = semantics.DefaultUse(t.w.o.DefaultMailboxes, name, taken)
	}
	use, err := semantics.CheckUse(t.op, use, taken)
	if err != nil {
		return nil, err
	}
	if err := a.fits(t, mailbox.QuotaUsage{Mailboxes: 1}); err != nil {
		return nil, err
	}
	a.validity++
	b := &box{
		owner: a,
		ID:    t.w.newID(), Account: a.user.Account, Name: name, UIDValidity: a.validity, SpecialUse: use,
		ModSeq: 1, Counts: mailbox.Counts{UIDNext: 1}, RecentFrom: 1,
	}
	a.boxes[name] = b
	t.emit(mailbox.Event{Kind: mailbox.EventCreated, Account: b.Account, Mailbox: b.ID, Name: name})
	return b, nil
}

// Delete implements mailstore.Mailboxes.
func (s *Store) Delete(ctx context.Context, id mailbox.AccountID, name string) error {
	const op = "Delete"
	if name == mailbox.Inbox {
		return refuse(mailbox.Cannot, op, "INBOX cannot be deleted")
	}
	return s.write(ctx, op, func(t *tx) error {
		b, err := t.w.named(t.op, id, name)
		if err != nil {
			return err
		}
		b.owner.charge(mailbox.QuotaUsage{Storage: -b.Counts.Size - semantics.KeywordStorage(b.keywords), Messages: -int64(b.Counts.Messages)})
		t.bury(b)
		return nil
	})
}

// bury removes a mailbox and emits EventDeleted.
func (t *tx) bury(b *box) {
	delete(t.w.boxes, b.ID)
	delete(b.owner.boxes, b.Name)
	t.w.acls.forget(b.ID)
	t.emit(mailbox.Event{Kind: mailbox.EventDeleted, Account: b.Account, Mailbox: b.ID, Name: b.Name})
}

// Subscribe implements mailstore.Mailboxes.
func (s *Store) Subscribe(ctx context.Context, id mailbox.AccountID, name string, on bool) error {
	if on {
		if err := mailbox.CheckName(name); err != nil {
			return err
		}
	}
	return s.writeAccount(ctx, "Subscribe", id, func(t *tx, a *account) error {
		return t.subscribe(a, name, on)
	})
}

func (t *tx) subscribe(a *account, name string, on bool) error {
	if a.subscribed[name] == on {
		return nil
	}
	kind := mailbox.EventUnsubscribed
	if on {
		if len(a.subscribed) >= t.w.o.MaxMailboxes {
			return refuse(mailbox.Limit, t.op, "too many subscriptions")
		}
		kind = mailbox.EventSubscribed
		a.subscribed[name] = true
	} else {
		delete(a.subscribed, name)
	}
	t.emit(mailbox.Event{Kind: kind, Account: a.user.Account, Name: name})
	return nil
}

// Rename implements mailstore.Mailboxes.
func (s *Store) Rename(ctx context.Context, id mailbox.AccountID, from, to string) error {
	if err := mailbox.CheckName(to); err != nil {
		return err
	}
	return s.writeAccount(ctx, "Rename", id, func(t *tx, a *account) error {
		if from == mailbox.Inbox {
			return t.renameInbox(a.boxes[from], to)
		}
		var all []mailstore.Info
		for _, name := range slices.Sorted(maps.Keys(a.boxes)) {
			all = append(all, a.boxes[name].Info)
		}
		renamed, err := semantics.Rename(t.op, all, from, to)
		for _, e := range renamed {
			b := t.w.boxes[e.Mailbox]
			delete(a.boxes, e.OldName)
			a.boxes[e.Name], b.Name = b, e.Name
			t.emit(e)
		}
		return err
	})
}

// renameInbox moves all messages of INBOX, with their UIDs, into a new mailbox.
func (t *tx) renameInbox(inbox *box, to string) error {
	list := inbox.rows(imap.UIDSet{{Start: 1, Stop: math.MaxUint32}}, 0)
	add := mailbox.QuotaUsage{}
	if len(list) > 0 {
		add.Storage = semantics.KeywordStorage(inbox.keywords) // INBOX keeps its keywords too, so they count twice
	}
	if inbox.owner.boxes[to] == nil {
		if err := inbox.owner.fits(t, add); err != nil {
			return err
		}
	}
	b, err := t.create(inbox.owner, to, nil)
	if err != nil {
		return err
	}
	if err := t.annotate(b.owner, semantics.CopyAnnotations(b.Account, b.owner.annotations, inbox.ID, b.ID)); err != nil {
		delete(b.owner.boxes, to)
		return err
	}
	t.w.boxes[b.ID] = b
	if len(list) == 0 {
		return nil
	}
	inbox.owner.charge(add)
	added, gone := t.rules(inbox).RenameInbox(t.rules(b), list)
	for _, m := range inbox.messages {
		m.modseq, m.created = added.ModSeq, added.ModSeq
	}
	b.messages, b.keywords, inbox.messages = inbox.messages, inbox.keywords, nil
	t.conclude(b, added)
	t.conclude(inbox, gone)
	return nil
}

// Annotations implements mailstore.Annotator.
func (s *Store) Annotations(ctx context.Context, account mailbox.AccountID) (list []mailbox.Annotation, err error) {
	const op = "Annotations"
	err = s.read(ctx, op, func(w *World) error {
		a, err := w.account(op, account)
		if err == nil {
			list = slices.Clone(a.annotations)
		}
		return err
	})
	return list, err
}

// Annotate implements mailstore.Annotator.
func (s *Store) Annotate(ctx context.Context, id mailbox.AccountID, changes []mailbox.Annotation) error {
	return s.writeAccount(ctx, "Annotate", id, func(t *tx, a *account) error {
		return t.annotate(a, changes)
	})
}

// ChangeAnnotations implements mailstore.Annotator.
func (s *Store) ChangeAnnotations(ctx context.Context, id mailbox.AccountID, change mailstore.AnnotationChange) error {
	return s.writeAccount(ctx, "ChangeAnnotations", id, func(t *tx, a *account) error {
		changes, err := change(a.annotations)
		if err != nil {
			return err
		}
		return t.annotate(a, changes)
	})
}

func (t *tx) annotate(a *account, changes []mailbox.Annotation) error {
	boxes := make(map[mailbox.ID]string)
	for name, b := range a.boxes {
		boxes[b.ID] = name
	}
	now, events, err := semantics.Annotate(t.op, a.user.Account, a.annotations, changes, boxes, t.w.o.AnnotationSize)
	if err != nil {
		return err
	}
	a.annotations = now
	t.events = append(t.events, events...)
	return nil
}

// SetSpecialUse implements mailstore.Annotator.
func (s *Store) SetSpecialUse(ctx context.Context, id mailbox.ID, use []imap.MailboxAttr) error {
	return s.writeBox(ctx, "SetSpecialUse", id, func(t *tx, b *box) error {
		var taken []imap.MailboxAttr
		for _, other := range b.owner.boxes {
			if other != b {
				taken = append(taken, other.SpecialUse...)
			}
		}
		now, err := semantics.CheckUse(t.op, use, taken)
		if err != nil {
			return err
		}
		b.SpecialUse = now
		t.emit(mailbox.AnnotationsChanged(b.Account, b.Name, []mailbox.Annotation{{Mailbox: b.ID, Name: mailbox.UseAnnotation}}))
		return nil
	})
}
