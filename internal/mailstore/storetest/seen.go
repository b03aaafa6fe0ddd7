package storetest

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A reader is a user of a shared mailbox, with the flags that a client of this user knows.
type reader struct {
	guest  mailbox.AccountID // zero: the owner
	modseq mailbox.ModSeq
	flags  map[imap.UID]mailbox.Flags
}

// page returns the flags and ModSeqs of all messages as the user sees them.
func (f *fixture) page(box mailbox.ID, guest mailbox.AccountID) mailstore.Page {
	f.Helper()
	p := mailstore.Page{Guest: guest}
	f.must(f.store.Page(f.ctx, box, span(1, maxUID), mailstore.FieldFlags, 1<<20, &p))
	return p
}

// sync brings the flags up to date, as a client with QRESYNC does: it reads only messages with a
// higher ModSeq. Then these flags must be those that a new client gets.
func (r *reader) sync(f *fixture, box mailbox.ID) {
	f.Helper()
	p := f.page(box, r.guest)
	known := make(map[imap.UID]mailbox.Flags)
	changed := make(map[imap.UID]bool)
	c, complete, err := f.store.ChangesSince(f.ctx, box, r.modseq)
	f.must(err)
	if complete {
		for _, fc := range c.Flags {
			uids, _ := fc.UIDs.Nums()
			for _, uid := range uids {
				changed[uid] = changed[uid] || fc.User.IsZero() || fc.User == r.guest
			}
		}
	}
	unseen := uint32(0)
	for _, row := range p.Rows {
		known[row.UID] = r.flags[row.UID]
		if row.ModSeq > r.modseq {
			known[row.UID] = row.Flags
		}
		if known[row.UID] != row.Flags {
			f.Errorf("message %d has ModSeq %d and the flags %v, but a client that knew all changes up to %d has %v",
				row.UID, row.ModSeq, row.Flags, r.modseq, known[row.UID])
		}
		if complete && changed[row.UID] != (row.ModSeq > r.modseq) {
			f.Errorf("message %d has ModSeq %d: among the changes since %d: %v", row.UID, row.ModSeq, r.modseq, changed[row.UID])
		}
		if row.Flags.System&mailbox.Seen == 0 {
			unseen++
		}
	}
	if !r.guest.IsZero() {
		n, err := f.store.Unseen(f.ctx, box, r.guest)
		f.must(err)
		f.equal("unseen messages", n, unseen)
	}
	r.flags, r.modseq = known, p.ModSeq
}

// testPrivateSeen lets the owner and two guests change flags at random. After each change, the
// flags of all users must be right.
func testPrivateSeen(f *fixture) {
	f.done = true // the events of SetPrivateSeen are truncated, so they do not yield the store's state
	owner, other := f.account(), f.account()
	box := f.create(owner, "Work").ID
	bob, carol := f.account(), f.account()
	f.kind(f.store.SetPrivateSeen(f.ctx, mailbox.NewID(), true), mailbox.NonExistent)
	_, err := f.store.Unseen(f.ctx, mailbox.NewID(), bob)
	f.kind(err, mailbox.NonExistent)
	users := []*reader{{}, {guest: bob}, {guest: carol}}
	f.fill(box, 5)

	for _, r := range users {
		r.sync(f, box)
	}
	private := false
	want := make(map[mailbox.AccountID]map[imap.UID]bool) // \Seen of each user
	rnd := rand.New(rand.NewPCG(1, 2))
	for i := range 150 {
		uid := imap.UID(1 + rnd.IntN(int(f.lookup(owner, "Work").Counts.UIDNext)))
		some := span(uid, uid+imap.UID(rnd.IntN(3)))
		user := users[rnd.IntN(len(users))].guest
		what := ""
		switch n := rnd.IntN(20); {
		case n == 0 || i == 10:
			private = !private
			what = fmt.Sprint("private: ", private)
			f.must(f.store.SetPrivateSeen(f.ctx, box, private))
			f.must(f.store.SetPrivateSeen(f.ctx, box, private)) // has no effect
			delete(want, bob)
			delete(want, carol)
			f.equal("mailbox is private", f.lookup(owner, "Work").PrivateSeen, private)
		case n < 4:
			what = "append"
			f.add(box)
		case n < 6:
			what = fmt.Sprint("expunge ", some)
			f.expunge(box, some)
		default:
			op := []imap.StoreFlagsOp{imap.StoreFlagsAdd, imap.StoreFlagsDel, imap.StoreFlagsSet}[rnd.IntN(3)]
			flag := []imap.Flag{imap.FlagSeen, imap.FlagFlagged}[rnd.IntN(2)]
			u := mailstore.FlagUpdate{Op: op, Guest: user, Flags: mailbox.NewFlags(flag)}
			what = fmt.Sprintf("%x: STORE %v %+v", user, some, u)
			seen := u.Flags.System&mailbox.Seen != 0
			done, err := f.store.UpdateFlags(f.ctx, box, some, u)
			f.must(err)
			if !private {
				user = mailbox.AccountID{}
			}
			if want[user] == nil {
				want[user] = make(map[imap.UID]bool)
			}
			for uid := some[0].Start; uid <= some[0].Stop; uid++ {
				if _, exists := users[0].flags[uid]; exists && (op == imap.StoreFlagsSet || seen) {
					want[user][uid] = seen && op != imap.StoreFlagsDel
				}
			}
			if done.Change != nil {
				if user.IsZero() {
					user = owner // others are not told that the owner reads
					ofOwner := func(fc mailbox.FlagChange) bool { return fc.User == owner }
					if private && op != imap.StoreFlagsSet && seen != slices.ContainsFunc(done.Change.Flags, ofOwner) {
						f.Errorf("%s: flags %+v", what, done.Change.Flags)
					}
				}
				for _, fc := range done.Change.Flags {
					if !fc.User.IsZero() && (fc.User != user || fc.Flags.System&^mailbox.Seen != 0 || fc.Flags.Keywords != "") {
						f.Errorf("%s: flags %+v", what, fc)
					}
				}
			}
		}
		for _, r := range users {
			r.sync(f, box)
			of := r.guest
			if !private {
				of = mailbox.AccountID{}
			}
			for uid, flags := range maps.All(r.flags) {
				if has := flags.System&mailbox.Seen != 0; has != want[of][uid] {
					f.Errorf("after %s, message %d of %x is seen: %v", what, uid, r.guest, has)
				}
			}
		}
		if f.Failed() {
			f.Fatalf("step %d: %s", i, what)
		}
	}

	// Another user's mailbox, and a conditional STORE.
	f.must(f.store.SetPrivateSeen(f.ctx, box, true))
	uid := f.add(box)
	before := f.lookup(owner, "Work").ModSeq
	update := func(guest mailbox.AccountID, since mailbox.ModSeq) mailstore.Flagged {
		f.Helper()
		update := adding(imap.FlagSeen)
		update.Guest = guest
		update.UnchangedSince = &since
		done, err := f.store.UpdateFlags(f.ctx, box, span(uid, uid), update)
		f.must(err)
		return done
	}
	f.equal("changed", update(bob, before).Change.ModSeq, before+1)
	f.equal("modified for bob", update(bob, before).Modified, span(uid, uid))
	f.equal("modified for carol", update(carol, before).Modified, imap.UIDSet(nil))
	f.equal("modified for the owner", update(mailbox.AccountID{}, before).Modified, imap.UIDSet(nil))
	f.must(f.store.Rename(f.ctx, owner, "Work", "Play"))
	f.equal("after RENAME", f.page(box, bob).Rows[len(f.page(box, bob).Rows)-1].Flags, mailbox.NewFlags(imap.FlagSeen))
	unseen, err := f.store.Unseen(f.ctx, f.lookup(other, mailbox.Inbox).ID, bob)
	f.must(err)
	f.equal("unseen in an empty mailbox", unseen, 0)
}
