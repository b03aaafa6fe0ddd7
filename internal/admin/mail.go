package admin

import (
	"context"
	"encoding/hex"
	"iter"
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/internal/transfer"
	"github.com/starling-mail/starling/internal/transfer/imapimport"
	"github.com/starling-mail/starling/mailbox"
)

// A mail gives access to the mail of one account, for import and export. It implements
// transfer.Store and imapimport.Store. It does not check that a mailbox belongs to
// the account: the IDs of other accounts' mailboxes cannot be guessed.
type mail struct {
	s       *Service
	account mailbox.AccountID
}

// mailIn gives access to messages in an open store.
func mailIn(store mailstore.Store) *mail { return &mail{s: &Service{Store: store}} }

// Mail gives access to a user's mail.
func (s *Service) Mail(ctx context.Context, user string) (imapimport.Store, error) {
	account, err := s.Do(ctx, accountOf{user})
	if err != nil {
		return nil, err
	}
	id, err := mailbox.ParseAccountID(account)
	return &mail{s, id}, err
}

type accountOf struct {
	User string `json:"-"`
}

func (o accountOf) do(ctx context.Context, s *Service) (string, error) {
	u, err := s.userWithMail(ctx, o.User)
	return u.Account.String(), err
}

// ListMailboxes returns the names of a user's mailboxes, sorted.
type ListMailboxes struct {
	User string `json:"-"`
}

func (o ListMailboxes) do(ctx context.Context, s *Service) ([]string, error) {
	if err := s.refuseBridged("find the user's mail", "has the mail", o.User); err != nil {
		return nil, err
	}
	u, err := s.user(ctx, o.User)
	if err != nil {
		return nil, err
	}
	list, err := s.Store.List(ctx, u.Account)
	names := []string{}
	for _, box := range list {
		if !box.ID.IsZero() { // otherwise only a subscription
			names = append(names, box.Name)
		}
	}
	return names, err
}

func (m *mail) Account() mailbox.AccountID { return m.account }

type listInfo struct {
	Account mailbox.AccountID `json:"-"`
}

func (o listInfo) do(ctx context.Context, s *Service) ([]mailstore.Info, error) {
	return s.Store.List(ctx, o.Account)
}

func (m *mail) List(ctx context.Context) ([]mailstore.Info, error) {
	return m.s.Do(ctx, listInfo{m.account})
}

type create struct {
	Account mailbox.AccountID `json:"-"`
	Name    string            `json:"name"`
}

func (o create) do(ctx context.Context, s *Service) (mailstore.Info, error) {
	return s.Store.Create(ctx, o.Account, o.Name, nil)
}

func (m *mail) Create(ctx context.Context, name string) (mailstore.Info, error) {
	return m.s.Do(ctx, create{m.account, name})
}

type createFor struct {
	Account mailbox.AccountID  `json:"-"`
	Name    string             `json:"name"`
	Use     []imap.MailboxAttr `json:"use"`
}

func (o createFor) do(ctx context.Context, s *Service) (mailstore.Info, error) {
	created, err := s.Store.Create(ctx, o.Account, o.Name, o.Use)
	if mailbox.KindOf(err) != mailbox.Cannot || mailbox.CheckName(o.Name) != nil {
		return created, err
	}
	// An import asks only for uses that were free when it began. Since then, a mailbox that it has
	// created may have got one by its name. The source's choice comes first.
	if err := s.releaseUses(ctx, o.Account, o.Use); err != nil {
		return created, err
	}
	return s.Store.Create(ctx, o.Account, o.Name, o.Use)
}

// releaseUses takes special uses from the mailboxes that have them by their default names.
func (s *Service) releaseUses(ctx context.Context, account mailbox.AccountID, uses []imap.MailboxAttr) error {
	boxes, err := s.Store.List(ctx, account)
	if err != nil {
		return err
	}
	for _, b := range boxes {
		byName := semantics.DefaultUse(s.DefaultMailboxes, b.Name, nil)
		kept := slices.DeleteFunc(slices.Clone(b.SpecialUse), func(u imap.MailboxAttr) bool {
			return slices.Contains(uses, u) && slices.Contains(byName, u)
		})
		if len(kept) == len(b.SpecialUse) {
			continue
		}
		if err := s.Store.SetSpecialUse(ctx, b.ID, kept); err != nil {
			return err
		}
	}
	return nil
}

// CreateFor creates a mailbox with a special use. A mailbox that has the use by its name loses it.
func (m *mail) CreateFor(ctx context.Context, name string, use []imap.MailboxAttr) (mailstore.Info, error) {
	return m.s.Do(ctx, createFor{m.account, name, use})
}

type subscribe struct {
	Account mailbox.AccountID `json:"-"`
	Name    string            `json:"name"`
}

func (o subscribe) do(ctx context.Context, s *Service) (None, error) {
	return None{}, s.Store.Subscribe(ctx, o.Account, o.Name, true)
}

func (m *mail) Subscribe(ctx context.Context, name string) error {
	return change(ctx, m.s, subscribe{m.account, name})
}

type unsubscribe struct {
	Account mailbox.AccountID `json:"-"`
	Name    string            `json:"name"`
}

func (o unsubscribe) do(ctx context.Context, s *Service) (None, error) {
	return None{}, s.Store.Subscribe(ctx, o.Account, o.Name, false)
}

// Unsubscribe is for the copy that a migration makes.
func (m *mail) Unsubscribe(ctx context.Context, name string) error {
	return change(ctx, m.s, unsubscribe{m.account, name})
}

type deleteMailbox struct {
	Account mailbox.AccountID `json:"-"`
	Name    string            `json:"name"`
}

func (o deleteMailbox) do(ctx context.Context, s *Service) (None, error) {
	return None{}, s.Store.Delete(asActor(ctx, "import"), o.Account, o.Name)
}

// Delete deletes a mailbox of the copy that a migration makes.
func (m *mail) Delete(ctx context.Context, name string) error {
	return change(ctx, m.s, deleteMailbox{m.account, name})
}

type adoptUIDs struct {
	Box      mailbox.ID `json:"-"`
	Validity uint32     `json:"validity"`
	Next     imap.UID   `json:"next"`
}

func (o adoptUIDs) do(ctx context.Context, s *Service) (None, error) {
	return None{}, s.Store.AdoptUIDs(ctx, o.Box, o.Validity, o.Next)
}

func (m *mail) AdoptUIDs(ctx context.Context, box mailbox.ID, validity uint32, next imap.UID) error {
	return change(ctx, m.s, adoptUIDs{box, validity, next})
}

type raiseModSeq struct {
	Box   mailbox.ID     `json:"-"`
	Least mailbox.ModSeq `json:"least"`
}

func (o raiseModSeq) do(ctx context.Context, s *Service) (None, error) {
	return None{}, s.Store.RaiseModSeq(ctx, o.Box, o.Least)
}

var ()

// RaiseModSeq serves transfer.RaiseModSeq.
func (m *mail) RaiseModSeq(ctx context.Context, box mailbox.ID, least mailbox.ModSeq) error {
	return change(ctx, m.s, raiseModSeq{box, least})
}

type changeFlags struct {
	Box    mailbox.ID    `json:"-"`
	UIDs   imap.UIDSet   `json:"uids"`
	Add    mailbox.Flags `json:"add"`
	Remove mailbox.Flags `json:"remove"`
}

func (o changeFlags) do(ctx context.Context, s *Service) (None, error) {
	for _, u := range []mailstore.FlagUpdate{
		{Op: imap.StoreFlagsDel, Flags: o.Remove},
		{Op: imap.StoreFlagsAdd, Flags: o.Add},
	} {
		if u.Flags == (mailbox.Flags{}) {
			continue
		}
		if _, err := s.Store.UpdateFlags(ctx, o.Box, o.UIDs, u); err != nil {
			return None{}, err
		}
	}
	return None{}, nil
}

// ChangeFlags changes messages from an earlier import.
func (m *mail) ChangeFlags(ctx context.Context, box mailbox.ID, uids imap.UIDSet, add, remove mailbox.Flags) error {
	return change(ctx, m.s, changeFlags{box, uids, add, remove})
}

type changesSince struct {
	Box   mailbox.ID     `json:"-"`
	Since mailbox.ModSeq `json:"since"`
}

func (o changesSince) do(ctx context.Context, s *Service) (*mailbox.Change, error) {
	changes, known, err := s.Store.ChangesSince(ctx, o.Box, o.Since)
	if !known {
		return nil, err
	}
	return changes, err
}

// ChangesSince lets a repeated import read only the changed flags. The result is nil if the store
// does not know the changes.
func (m *mail) ChangesSince(ctx context.Context, box mailbox.ID, since mailbox.ModSeq) (*mailbox.Change, error) {
	return m.s.Do(ctx, changesSince{box, since})
}

type remove struct {
	Box  mailbox.ID  `json:"-"`
	UIDs imap.UIDSet `json:"uids"`
}

func (o remove) do(ctx context.Context, s *Service) (None, error) {
	_, err := expunge(asActor(ctx, "import"), s.Store, o.Box, o.UIDs)
	return None{}, err
}

// Remove removes messages from an earlier import.
func (m *mail) Remove(ctx context.Context, box mailbox.ID, uids imap.UIDSet) error {
	return change(ctx, m.s, remove{box, uids})
}

// rowsOf returns messages of a mailbox in ascending order of UID.
func rowsOf(
	ctx context.Context, store mailstore.Store, box mailbox.ID, uids imap.UIDSet, fields mailstore.Fields,
) iter.Seq2[*mailstore.Row, error] {
	const atOnce = 500
	return func(yield func(*mailstore.Row, error) bool) {
		var page mailstore.Page
		for err := range mailstore.Pages(ctx, store, box, uids, fields, atOnce, &page) {
			if err != nil {
				yield(nil, err)
				return
			}
			for i := range page.Rows {
				if !yield(&page.Rows[i], nil) {
					return
				}
			}
		}
	}
}

// uidsFrom returns the UIDs from first on.
func uidsFrom(first imap.UID) imap.UIDSet { return imap.UIDSet{{Start: first, Stop: 1<<32 - 1}} }

type listRows struct {
	Box  mailbox.ID `json:"-"`
	From imap.UID   `json:"-"`
}

func (o listRows) each(ctx context.Context, s *Service, report func(transfer.Row)) error {
	const fields = mailstore.FieldFlags | mailstore.FieldReceived | mailstore.FieldSize | mailstore.FieldIDs
	for r, err := range readableRows(ctx, s.Store, o.Box, o.From, fields) {
		if err != nil {
			return err
		}
		row := transfer.Row{UID: r.UID, Flags: r.Flags, Received: forJSON(r.Received), Size: r.Size}
		if r.EmailID != [16]byte{} { // a salvaged row has none
			row.Sum = hex.EncodeToString(r.EmailID[:])
		}
		report(row)
	}
	return nil
}

func (m *mail) Rows(ctx context.Context, box mailbox.ID, from imap.UID) iter.Seq2[transfer.Row, error] {
	return func(yield func(transfer.Row, error) bool) {
		if err := m.s.until(ctx, listRows{box, from}, func(row transfer.Row) bool { return yield(row, nil) }); err != nil {
			yield(transfer.Row{}, err)
		}
	}
}

// until is like Each, but ends without an error when take returns false.
func (s *Service) until[Item any](ctx context.Context, o Report[Item], take func(Item) bool) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	ended := false
	err := s.Each(ctx, o, func(item Item) {
		if !ended && !take(item) {
			ended = true
			stop()
		}
	})
	if ended {
		return nil
	}
	return err
}
