package storetest

import (
	"bytes"
	"context"
	"crypto/md5"
	"io"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// Guarantees that a store cannot give if another server keeps its mail. See RunWithout.
const (
	// OwnQuotas: SetQuota works, and the usage is exact to the byte.
	OwnQuotas = "own quotas"
	// OwnLimits: the limits of Options apply, and those for the length of names and keywords.
	OwnLimits = "own limits"
	// OwnMessages: any bytes are a message and stay unchanged, as does the zone of its date. Rows have
	// the parsed structure.
	OwnMessages = "own messages"
	// OwnMailboxes: mailboxes behave as mailstore.Mailboxes says where RFC 9051 leaves a choice:
	// parents, subscriptions, and the numbers of a new mailbox.
	OwnMailboxes = "own mailboxes"
)

// gives reports whether the store gives a guarantee.
func (f *fixture) gives(guarantee string) bool { return f.without[guarantee] == "" }

// can reports whether the accounts have an ability.
func (f *fixture) can(a mailstore.Ability) bool { return f.traits.Lacks&a == 0 }

// need skips the test unless the accounts have an ability. Clients are not offered it then.
func (f *fixture) need(a mailstore.Ability) {
	f.Helper()
	if !f.can(a) {
		f.Skip("the account's server lacks the extension")
	}
}

// A Remote is a store whose AddUser logs in to an account on another server.
type Remote interface {
	CredentialOf(mailbox.AccountID) mailbox.Credential
}

// logIn records the credential of an account on another server.
func (f *fixture) logIn(account mailbox.AccountID, credential mailbox.Credential) {
	if f.credentials == nil {
		f.credentials = map[mailbox.AccountID]mailbox.Credential{}
		f.ctx = mailbox.WithCredential(f.ctx, credential)
		f.traits = f.store.Traits(account, credential)
	}
	f.credentials[account] = credential
}

// as returns the context of an account's client.
func (f *fixture) as(a mailbox.AccountID) context.Context {
	if credential := f.credentials[a]; credential != nil {
		return mailbox.WithCredential(f.ctx, credential)
	}
	return f.ctx
}

// in returns the context of a client of the mailbox's owner.
func (f *fixture) in(box mailbox.ID) context.Context {
	if w := f.watched[box]; w != nil {
		return f.as(w.owner)
	}
	return f.ctx
}

// backend returns the Backend of the mailbox's owner.
func (f *fixture) backend(box mailbox.ID) mailstore.Backend {
	if w := f.watched[box]; w != nil {
		return w.remote
	}
	return f.traits.Backend
}

// foreignMailboxError returns the kind of error for a destination in another account. A credential for
// another server sees only its own mailboxes.
func (f *fixture) foreignMailboxError() mailbox.Kind {
	if f.traits.OnUpstream() {
		return mailbox.NonExistent
	}
	return mailbox.Cannot
}

// events checks the events after the first n. Late Changes are left out: effect checks them.
func (f *fixture) events(n int, want ...string) {
	f.Helper()
	late := func(kind string) bool { return f.traits.OnUpstream() && strings.HasPrefix(kind, "changed") }
	f.equal("events", slices.DeleteFunc(f.told.kinds(n), late), slices.DeleteFunc(want, late))
}

// usage checks the usage of an account. Another server counts bytes in its own way.
func (f *fixture) usage(a mailbox.AccountID, want mailbox.QuotaUsage) {
	f.Helper()
	if f.gives(OwnQuotas) {
		f.equal("usage", f.quota(a).Usage, want)
	} else if f.can(mailstore.QuotaRoots) {
		f.equal("usage of messages", f.quota(a).Usage.Messages, want.Messages)
	}
}

// recount checks that the usage of an account is that of its mail, unless another server counts it.
func (f *fixture) recount(a mailbox.AccountID) {
	f.Helper()
	if f.gives(OwnQuotas) {
		was, is, err := f.store.RecountQuota(f.ctx, a, false)
		f.must(err)
		f.equal("quota", was, is)
	}
}

// counts compares the counts that the accounts have.
func (f *fixture) counts(got, want mailbox.Counts) {
	f.Helper()
	if f.traits.OnUpstream() {
		want.Deleted, want.DeletedSize = got.Deleted, got.DeletedSize
	}
	if !f.can(mailstore.Sizes) {
		want.Size = got.Size
	}
	f.equal("counts", got, want)
}

// changedBy checks that a row has the ModSeq of a Change. A late Change spans several ModSeqs.
func (f *fixture) changedBy(r mailstore.Row, c *mailbox.Change) {
	f.Helper()
	if r.ModSeq != c.ModSeq && !(f.traits.OnUpstream() && c.Prev < r.ModSeq && r.ModSeq < c.ModSeq) {
		f.Errorf("message %d has the ModSeq %d, its Change leads from %d to %d", r.UID, r.ModSeq, c.Prev, c.ModSeq)
	}
}

// A watched is a mailbox on another server, as a tracker knows it from the published Changes.
type watched struct {
	model
	owner  mailbox.AccountID
	remote mailstore.Backend
	stop   func()
	read   int // events of the store that have been applied
}

// watch watches a mailbox on another server until the end of the test.
func (f *fixture) watch(i mailstore.Info) {
	f.Helper()
	if f.traits.Backend == nil || f.watched[i.ID] != nil {
		return
	}
	remote := f.store.Traits(i.Account, f.credentials[i.Account]).Backend
	w := &watched{owner: i.Account, remote: remote, stop: f.store.Watch(remote.TrackedID(i.ID)), read: f.told.count()}
	f.watched[i.ID] = w
	f.Cleanup(func() { f.unwatch(i.ID) })
	f.eventually(func() bool { return w.remote.PollSelected(f.ctx, i.ID) != nil })
	s := f.snapshot(i.ID)
	w.model = model{name: i.Name, modseq: s.ModSeq, counts: s.Counts, flags: make(map[imap.UID]mailbox.Flags)}
	for _, r := range f.rows(i.ID, mailstore.FieldFlags) {
		w.flags[r.UID] = r.Flags
	}
}

func (f *fixture) unwatch(box mailbox.ID) {
	if w := f.watched[box]; w != nil {
		w.stop()
		delete(f.watched, box)
	}
}

// effect returns the effect of a write on a mailbox. That is the Change c that the write has returned,
// unless the mailbox is on another server. Then effect asks for news once, as NOOP does, and returns
// the sum of the Changes that have been published since its last call, or nil if they change nothing.
func (f *fixture) effect(box mailbox.ID, c *mailbox.Change) *mailbox.Change {
	f.Helper()
	w := f.watched[box]
	if w == nil {
		return c
	}
	before, sum := maps.Clone(w.flags), &mailbox.Change{Prev: w.modseq}
	f.catchUp(box, w)
	sum.ModSeq, sum.Counts = w.modseq, w.counts
	for _, uid := range slices.Sorted(maps.Keys(before)) {
		if _, ok := w.flags[uid]; !ok {
			sum.Expunged.AddNum(uid)
		}
	}
	for _, uid := range slices.Sorted(maps.Keys(w.flags)) {
		old, existed := before[uid]
		if !existed {
			sum.Added.AddNum(uid)
		}
		if now := w.flags[uid]; now != old {
			i := slices.IndexFunc(sum.Flags, func(c mailbox.FlagChange) bool { return c.Flags == now })
			if i < 0 {
				i, sum.Flags = len(sum.Flags), append(sum.Flags, mailbox.FlagChange{Flags: now})
			}
			sum.Flags[i].UIDs.AddNum(uid)
		}
	}
	if c != nil { // the writer is told of this Change at once, so it must be true
		told := model{flags: maps.Clone(w.flags)}
		told.apply(&mailbox.Change{Flags: c.Flags, Expunged: c.Expunged})
		if !maps.Equal(told.flags, w.flags) {
			f.Errorf("the write has returned %+v, but the mailbox has %v", c, w.flags)
		}
	}
	if len(sum.Added)+len(sum.Flags)+len(sum.Expunged) == 0 {
		return nil
	}
	return sum
}

// catchUp applies the published Changes up to the server's current state.
func (f *fixture) catchUp(box mailbox.ID, w *watched) {
	f.Helper()
	now := w.remote.PollSelected(f.ctx, box)
	if now == nil {
		f.Fatalf("the server has not answered for %q", w.name)
	}
	f.eventually(func() bool {
		for _, e := range f.told.all()[w.read:] {
			w.read++
			c := e.Change
			if c == nil || e.Mailbox != box || c.ModSeq <= w.modseq {
				continue
			}
			if c.Truncated || c.Prev > w.modseq {
				var ok bool
				var err error
				if c, ok, err = f.store.ChangesSince(f.in(box), box, w.modseq); !ok {
					f.Fatalf("no changes since %d: %v", w.modseq, err)
				}
			}
			w.apply(c)
		}
		return w.modseq >= now.ModSeq
	})
}

// verifyWatched compares each watched mailbox that still exists with its published Changes.
func (f *fixture) verifyWatched() {
	f.Helper()
	if f.done || f.Failed() {
		return
	}
	for box, w := range f.watched {
		s, err := f.store.Snapshot(f.in(box), box)
		if mailbox.KindOf(err) == mailbox.NonExistent {
			continue
		}
		f.must(err)
		w.name = s.Name // Changes do not tell of a RENAME
		f.catchUp(box, w)
		f.compare(&w.model, f.snapshot(box), f.rows(box, mailstore.FieldFlags|mailstore.FieldSize))
	}
}

// readPage calls Page. If the account has a Backend, all fields but the flags come from there.
func (f *fixture) readPage(box mailbox.ID, uids imap.UIDSet, fields mailstore.Fields, limit int, p *mailstore.Page) {
	f.Helper()
	if f.traits.Backend == nil {
		f.must(f.store.Page(f.in(box), box, uids, fields, limit, p))
		return
	}
	f.must(f.store.Page(f.in(box), box, uids, mailstore.FieldFlags, limit, p))
	items := imapwire.FetchItems{
		Size:         fields&mailstore.FieldSize != 0,
		InternalDate: fields&mailstore.FieldReceived != 0,
		Envelope:     fields&mailstore.FieldEnvelope != 0,
		Preview:      fields&mailstore.FieldPreview != 0 && f.can(mailstore.Previews),
		EmailID:      fields&mailstore.FieldIDs != 0 && f.can(mailstore.ObjectIDs),
		ThreadID:     fields&mailstore.FieldIDs != 0 && f.can(mailstore.ObjectIDs),
		SaveDate:     fields&mailstore.FieldSaved != 0 && f.can(mailstore.SaveDates),
	}
	var found imap.UIDSet
	rows := make(map[imap.UID]*mailstore.Row)
	for i, r := range p.Rows {
		found.AddNum(r.UID)
		rows[r.UID] = &p.Rows[i]
	}
	if len(found) == 0 || reflect.ValueOf(items).IsZero() {
		return
	}
	answer := f.backend(box).Fetch(f.in(box), box, found, nil, &items)
	for uid := answer.Next(); uid != 0; uid = answer.Next() {
		for item := answer.Item(); item != nil; item = answer.Item() {
			if err := fill(rows[uid], item); err != nil {
				f.Errorf("%s of message %d: %v", item.Name, uid, err)
			}
		}
	}
	f.must(answer.Close())
}

// fill sets the field of a row that a fetched item has.
func fill(r *mailstore.Row, item *mailstore.RelayedItem) (err error) {
	const date = `"_2-Jan-2006 15:04:05 -0700"`
	switch value := string(item.Value); item.Name {
	case "RFC822.SIZE":
		r.Size, err = strconv.ParseInt(value, 10, 64)
	case "INTERNALDATE":
		r.Received, err = time.Parse(date, value)
	case "SAVEDATE":
		r.Saved, err = time.Parse(date, value)
	case "ENVELOPE":
		r.Envelope = []byte(value)
	case "EMAILID": // tests only compare IDs
		r.EmailID = md5.Sum(item.Value)
	case "THREADID":
		r.ThreadID = md5.Sum(item.Value)
	case "PREVIEW":
		r.Preview = value
	}
	return err
}

// open calls Body, or reads the message through the account's Backend.
func (f *fixture) open(box mailbox.ID, uid imap.UID) (mailstore.Body, error) {
	if f.traits.Backend == nil {
		return f.store.Body(f.ctx, box, uid)
	}
	var body mailstore.Body
	answer := f.backend(box).Fetch(f.in(box), box, imap.UIDSetNum(uid), nil, &imapwire.FetchItems{Sections: []imapwire.FetchSection{{}}})
	for answer.Next() != 0 {
		if item := answer.Item(); item != nil && item.Data != nil {
			text, _ := io.ReadAll(item.Data) // Close returns the error
			body = remoteBody{bytes.NewReader(text)}
		}
	}
	if err := answer.Close(); err != nil || body != nil {
		return body, err
	}
	return nil, &mailbox.Error{Kind: mailbox.Expunged}
}

type remoteBody struct{ *bytes.Reader }

func (remoteBody) Close() error { return nil }
