package storetest

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing/iotest"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

func testAppend(f *fixture) {
	a, inbox := f.inbox()
	start := time.Now().Truncate(time.Second)
	mail := []byte("From: ada@example.org\r\nSubject: Hello\r\nMessage-ID: <1@x>\r\n\r\nThe text.\r\n")
	d := f.receive(mail)
	f.equal("size", d.Size(), len(mail))
	zone := time.FixedZone("", -5*3600-1800)
	received := time.Date(2020, 2, 29, 23, 59, 58, 0, zone)
	out, err := f.store.Append(f.ctx, inbox, []mailstore.Incoming{
		{Draft: d, Flags: mailbox.NewFlags(imap.FlagFlagged, "b", "a"), Received: received},
	})
	f.must(err)
	d.Discard()
	f.equal("UIDVALIDITY", out.UIDValidity, f.lookup(a, mailbox.Inbox).UIDValidity)
	f.equal("new", out.New(), "1")
	out.Change = f.effect(inbox, out.Change)
	f.equal("added", out.Change.Added, "1")
	f.equal("flags", out.Change.Flags, []mailbox.FlagChange{{UIDs: span(1, 1), Flags: mailbox.NewFlags(imap.FlagFlagged, "b", "a")}})
	f.counts(out.Change.Counts, mailbox.Counts{Messages: 1, Unseen: 1, Size: int64(len(mail)), UIDNext: 2})

	r := f.rows(inbox, ^mailstore.Fields(0))[0]
	f.equal("uid", r.UID, 1)
	f.changedBy(r, out.Change)
	if !r.Received.Equal(received) || f.gives(OwnMessages) && r.Received.Format(time.RFC822Z) != received.Format(time.RFC822Z) {
		f.Errorf("received %v, want %v", r.Received, received)
	}
	if f.can(mailstore.SaveDates) && (r.Saved.Before(start.Add(-time.Second)) || r.Saved.After(time.Now())) {
		f.Errorf("saved %v, want after %v", r.Saved, start)
	}
	wrongPreview := f.can(mailstore.Previews) && !strings.Contains(r.Preview, "The text.")
	if !strings.HasPrefix(string(r.Envelope), `(NIL "Hello" `) || wrongPreview || r.Size != int64(len(mail)) {
		f.Errorf("row: %+v", r)
	}
	if f.gives(OwnMessages) {
		m, err := message.Decode(r.Structure)
		f.must(err)
		f.equal("structure", []any{m.Size, m.MessageID, string(m.Envelope)}, []any{len(mail), "1@x", string(r.Envelope)})
	}
	if got := f.body(inbox, 1); !bytes.Equal(got, mail) {
		f.Errorf("body %q", got)
	}
	f.usage(a, mailbox.QuotaUsage{Storage: int64(len(mail) + len("ab")), Messages: 1})

	if f.gives(OwnMessages) { // a restored message keeps its SAVEDATE
		_, restored := f.inbox()
		d := f.receive(mail)
		_, err := f.store.Append(f.ctx, restored, []mailstore.Incoming{{Draft: d, Saved: received}})
		d.Discard()
		f.must(err)
		f.equal("saved", f.rows(restored, mailstore.FieldSaved)[0].Saved.Unix(), received.Unix())
	}

	// A message without a date gets the current time.
	uid := f.add(inbox)
	for _, r := range f.rows(inbox, mailstore.FieldReceived) {
		if r.UID == uid && (r.Received.Before(start) || r.Received.After(time.Now())) {
			f.Errorf("received %v, want now", r.Received)
		}
	}
}

func testAppendSeveral(f *fixture) {
	a, inbox := f.inbox()
	f.need(mailstore.MultiAppend)
	n := f.told.count()
	var list []mailstore.Incoming
	for i := range 5 {
		d := f.receive(f.mail(100 + i))
		defer d.Discard()
		in := mailstore.Incoming{Draft: d}
		if i%2 == 0 {
			in.Flags = mailbox.NewFlags(imap.FlagSeen)
		}
		list = append(list, in)
	}
	out, err := f.store.Append(f.ctx, inbox, list)
	f.must(err)
	f.equal("new", out.New(), "1:5")
	out.Change = f.effect(inbox, out.Change)
	f.equal("added", out.Change.Added, "1:5")
	f.events(n, "changed +5 -0") // one transaction, one modseq
	for i, r := range f.rows(inbox, mailstore.FieldSize|mailstore.FieldFlags) {
		f.changedBy(r, out.Change)
		f.equal("size", r.Size, 100+i)
		f.equal("flags", r.Flags, list[i].Flags)
	}
	f.usage(a, mailbox.QuotaUsage{Storage: 510, Messages: 5})
	_, err = f.store.Append(f.ctx, mailbox.NewID(), list)
	f.kind(err, mailbox.NonExistent)
}

func testAppendUIDs(f *fixture) {
	_, inbox := f.inbox()
	d := f.receive(f.mail(100))
	defer d.Discard()
	out, err := f.store.Append(f.ctx, inbox, []mailstore.Incoming{{Draft: d, UID: 7}, {Draft: d}, {Draft: d, UID: 20}})
	f.must(err)
	f.equal("added", out.Change.Added, "7:8,20")
	f.equal("UIDNEXT", out.Change.Counts.UIDNext, 21)
	for _, uid := range []imap.UID{7, 9, 20} {
		_, err := f.store.Append(f.ctx, inbox, []mailstore.Incoming{{Draft: d, UID: uid}})
		f.kind(err, mailbox.Cannot)
	}
	_, err = f.store.Append(f.ctx, inbox, []mailstore.Incoming{{Draft: d, UID: 31}, {Draft: d, UID: 30}})
	f.kind(err, mailbox.Cannot)
	f.equal("next", f.add(inbox), 21)
	_, err = f.store.Append(f.ctx, inbox, []mailstore.Incoming{{Draft: d, UID: maxUID}})
	f.kind(err, mailbox.Limit)
}

func testAppendNone(f *fixture) {
	a, inbox := f.inbox()
	f.need(mailstore.MultiAppend)
	n, before := f.told.count(), f.snapshot(inbox)
	d, big := f.receive(f.mail(100)), f.receive(f.mail(200))
	defer d.Discard()
	defer big.Discard()
	if f.gives(OwnQuotas) {
		f.must(f.store.SetQuota(f.ctx, a, &mailbox.QuotaLimits{Storage: 250, Messages: -1}))
		n = f.told.count()
		_, err := f.store.Append(f.ctx, inbox, []mailstore.Incoming{{Draft: d, Flags: mailbox.NewFlags("new")}, {Draft: big}})
		f.kind(err, mailbox.OverQuota)
	}
	if !f.gives(OwnMessages) { // an empty message makes a server refuse the command (RFC 3502)
		empty := f.receive(nil)
		defer empty.Discard()
		_, err := f.store.Append(f.ctx, inbox, []mailstore.Incoming{{Draft: d}, {Draft: empty}})
		f.kind(err, mailbox.Cannot)
	}
	_, err := f.store.Append(f.ctx, inbox, []mailstore.Incoming{{Draft: d, UID: 5, Flags: mailbox.NewFlags("new")}, {Draft: d, UID: 4}})
	f.kind(err, mailbox.Cannot)
	f.unchanged("snapshot", inbox, *before)
	f.events(n)
	f.usage(a, mailbox.QuotaUsage{})
	f.equal("next", f.add(inbox), 1)
}

func testDraftTwice(f *fixture) {
	a, inbox := f.inbox()
	_, other := f.inbox()
	f.need(mailstore.MultiAppend)
	for _, size := range []int{100, 2 << 20} { // a store may keep small and large bodies in different places
		mail := f.mail(size)
		d := f.receive(mail)
		uid := func(box mailbox.ID) imap.UID {
			out, err := f.store.Append(f.in(box), box, []mailstore.Incoming{{Draft: d}, {Draft: d}})
			f.must(err)
			f.effect(box, out.Change)
			return out.New()[len(out.New())-1].Stop
		}
		first, second := uid(inbox), uid(other)
		f.expunge(inbox, span(first-1, first-1))
		f.maintain()
		third := uid(inbox)
		f.expunge(inbox, span(1, maxUID))
		f.maintain()
		if got := f.body(other, second); !bytes.Equal(got, mail) {
			f.Errorf("the body changed when other copies of the message were expunged: %d bytes", len(got))
		}
		f.expunge(other, span(1, maxUID))
		f.maintain()
		if fourth := uid(inbox); fourth <= third || !bytes.Equal(f.body(inbox, fourth), mail) {
			f.Errorf("after all copies were expunged, the draft was appended with UID %d or another body", fourth)
		}
		d.Discard()
		f.maintain()
		if got := f.body(inbox, f.snapshot(inbox).Counts.UIDNext-1); !bytes.Equal(got, mail) {
			f.Errorf("the body changed when the draft was discarded: %d bytes", len(got))
		}
		_, err := f.store.Append(f.ctx, inbox, []mailstore.Incoming{{Draft: d}})
		f.kind(err, mailbox.Cannot)
		f.expunge(inbox, span(1, maxUID))
	}
	f.usage(a, mailbox.QuotaUsage{})
}

// maintain runs the store's maintenance.
func (f *fixture) maintain() {
	f.Helper()
	if !f.traits.OnUpstream() {
		f.must(maintain(f.ctx, f.store))
	}
}

func testReceive(f *fixture) {
	_, inbox := f.inbox()
	for _, size := range []int{0, 1, 1000, 64 << 10, 64<<10 + 1, 3 << 20} {
		mail := bytes.Repeat([]byte("0123456789abcde\n"), size/16+1)[:size]
		if !f.gives(OwnMessages) { // servers refuse empty messages, and change a bare LF
			if size == 0 {
				continue
			}
			mail = bytes.Repeat([]byte("0123456789abcd\r\n"), size/16+1)[:size]
		}
		d, err := f.store.Receive(f.ctx, iotest.HalfReader(bytes.NewReader(mail)), int64(size))
		f.must(err)
		out, err := f.store.Append(f.ctx, inbox, []mailstore.Incoming{{Draft: d}})
		f.must(err)
		d.Discard()
		if got := f.body(inbox, out.New()[0].Start); !bytes.Equal(got, mail) {
			f.Errorf("body of %d bytes came back as %d", size, len(got))
		}
		if size > 0 {
			_, err = f.store.Receive(f.ctx, bytes.NewReader(mail), int64(size)-1)
			f.kind(err, mailbox.TooBig)
		}
		cause := errors.New("connection lost")
		_, err = f.store.Receive(f.ctx, io.MultiReader(bytes.NewReader(mail), iotest.ErrReader(cause)), 1<<30)
		if err != cause {
			f.Errorf("after %d bytes: error %v, want the reader's error unchanged", size, err)
		}
		_, err = f.store.Receive(f.ctx, io.MultiReader(bytes.NewReader(mail), iotest.ErrReader(io.ErrUnexpectedEOF)), 1<<30)
		if err != io.ErrUnexpectedEOF {
			f.Errorf("after %d bytes: error %v, want the reader's error unchanged", size, err)
		}
	}
}

func testIDs(f *fixture) {
	a, inbox := f.inbox()
	_, other := f.inbox()
	f.need(mailstore.ObjectIDs)
	mail := func(id, refs string) []byte {
		return []byte("Message-ID: <" + id + "@x>\r\n" + refs + "Subject: s\r\n\r\ntext\r\n")
	}
	one := mail("one", "")
	f.addMail(inbox, one)
	f.addMail(inbox, mail("two", "In-Reply-To: <one@x>\r\n"))
	f.addMail(inbox, mail("three", "References: <one@x> <two@x>\r\n"))
	f.addMail(inbox, mail("four", ""))
	f.addMail(inbox, mail("six", "References: <five@x>\r\n")) // it arrives before the message that it answers
	f.addMail(inbox, mail("five", ""))
	f.addMail(other, one)
	_, err := f.store.Copy(f.ctx, inbox, f.create(a, "copy").ID, span(1, 1))
	f.must(err)
	r := f.rows(inbox, mailstore.FieldIDs)
	same := func(i, j int, want bool) {
		f.Helper()
		if (r[i].ThreadID == r[j].ThreadID) != want {
			f.Errorf("messages %d and %d in one thread: %v, want %v", i+1, j+1, !want, want)
		}
	}
	same(0, 1, true)
	same(1, 2, true)
	same(0, 3, false)
	same(4, 5, true)
	same(3, 4, false)
	copied := f.rows(f.lookup(a, "copy").ID, mailstore.FieldIDs)[0]
	if copied.EmailID != r[0].EmailID || copied.ThreadID != r[0].ThreadID {
		f.Errorf("a copy has other IDs") // RFC 8474 §4, §5
	}
	if r[0].EmailID == r[1].EmailID || r[0].EmailID == [16]byte{} {
		f.Errorf("EMAILIDs: %x %x", r[0].EmailID, r[1].EmailID)
	}
}

func testFlags(f *fixture) {
	_, inbox := f.inbox()
	f.fill(inbox, 4)
	f.add(inbox, imap.FlagDeleted, imap.FlagSeen)
	set := func(uids imap.UIDSet, op imap.StoreFlagsOp, want string, flags ...imap.Flag) {
		f.Helper()
		n := f.told.count()
		out := f.flag(inbox, uids, op, flags...)
		got := ""
		if out.Change != nil {
			var b strings.Builder
			for _, c := range out.Change.Flags {
				b.WriteString(c.UIDs.String() + "=(" + string(c.Flags.Append(nil)) + ") ")
			}
			got = strings.TrimSpace(b.String())
			for _, r := range f.rows(inbox, mailstore.FieldFlags) {
				for _, c := range out.Change.Flags {
					if c.UIDs.Contains(r.UID) {
						f.changedBy(r, out.Change)
					}
				}
			}
		} else {
			f.events(n)
		}
		if got != want {
			f.Errorf("change %s, want %s", got, want)
		}
	}
	set(span(2, 3), imap.StoreFlagsAdd, `2:3=(\Seen)`, imap.FlagSeen)
	set(span(1, 4), imap.StoreFlagsAdd, `1,4=(\Seen)`, imap.FlagSeen)
	set(span(1, 4), imap.StoreFlagsAdd, ``, imap.FlagSeen)
	set(span(1, 9), imap.StoreFlagsAdd, `1:4=(\Seen Work) 5=(\Deleted \Seen Work)`, "Work")
	set(span(3, 3), imap.StoreFlagsDel, `3=(\Seen)`, "work", "other")
	set(span(1, 5), imap.StoreFlagsSet, `1:5=(\Flagged)`, imap.FlagFlagged)
	set(span(1, 5), imap.StoreFlagsSet, ``, imap.FlagFlagged)
	set(imap.UIDSetNum(1, 3, 5), imap.StoreFlagsSet, `1,3,5=()`)
	set(span(7, 9), imap.StoreFlagsSet, ``, imap.FlagSeen)
	set(nil, imap.StoreFlagsSet, ``, imap.FlagSeen)
}

func testUnchangedSince(f *fixture) {
	_, inbox := f.inbox()
	f.need(mailstore.ModSeqs)
	f.fill(inbox, 4)
	out := f.flag(inbox, span(2, 2), imap.StoreFlagsAdd, imap.FlagSeen)
	limit := out.Change.Prev
	got, err := f.store.UpdateFlags(f.ctx, inbox, span(1, 4), mailstore.FlagUpdate{
		Op: imap.StoreFlagsAdd, Flags: mailbox.NewFlags(imap.FlagDeleted), UnchangedSince: &limit})
	f.must(err)
	f.equal("modified", got.Modified, "2")
	f.equal("changed", f.effect(inbox, got.Change).Flags[0].UIDs, "1,3:4")
	var zero mailbox.ModSeq
	got, err = f.store.UpdateFlags(f.ctx, inbox, span(1, 9), mailstore.FlagUpdate{
		Op: imap.StoreFlagsSet, Flags: mailbox.NewFlags(imap.FlagSeen), UnchangedSince: &zero})
	f.must(err)
	if f.effect(inbox, got.Change) != nil || got.Modified.String() != "1:4" { // RFC 7162 §3.1.3: with 0, no existing message may change
		f.Errorf("UNCHANGEDSINCE 0: %+v", got)
	}
}

func testKeywords(f *fixture) {
	a, inbox := f.inbox()
	f.add(inbox, "NonJunk")
	f.add(inbox, "nonjunk", "Work")
	f.equal("keywords", f.snapshot(inbox).Keywords, []string{"NonJunk", "Work"})
	for _, r := range f.rows(inbox, mailstore.FieldFlags) {
		if !strings.Contains(r.Flags.Keywords, "NonJunk") { // in the spelling of the first use
			f.Errorf("keywords of %d: %q", r.UID, r.Flags.Keywords)
		}
	}
	if out := f.flag(inbox, span(1, 1), imap.StoreFlagsAdd, "NONJUNK"); out.Change != nil {
		f.Errorf("the same keyword in another case changed %v", out.Change.Flags)
	}
	f.flag(inbox, span(1, 1), imap.StoreFlagsDel, "never")
	f.flag(inbox, span(1, 1), imap.StoreFlagsSet, "third")
	if !f.gives(OwnLimits) {
		return
	}
	d := f.receive(f.mail(100))
	defer d.Discard()
	_, err := f.store.Append(f.ctx, inbox, []mailstore.Incoming{{Draft: d, Flags: mailbox.NewFlags("fourth")}})
	f.kind(err, mailbox.Limit)
	_, err = f.store.UpdateFlags(f.ctx, inbox, span(1, 1), mailstore.FlagUpdate{Op: imap.StoreFlagsAdd, Flags: mailbox.NewFlags("fourth")})
	f.kind(err, mailbox.Limit)
	other := f.create(a, "other").ID
	f.add(other, "fourth", "WORK")
	_, err = f.store.Copy(f.ctx, other, inbox, span(1, 1))
	f.kind(err, mailbox.Limit)
	_, err = f.store.Copy(f.ctx, inbox, other, span(2, 2))
	f.must(err)
	f.equal("keywords", f.snapshot(other).Keywords, []string{"fourth", "WORK", "NonJunk"})
	f.equal("keywords", f.snapshot(inbox).Keywords, []string{"NonJunk", "Work", "third"})
}

// testKeywordSize checks the limits for the length of keywords.
func testKeywordSize(f *fixture) {
	_, inbox := f.inbox()
	letters := func(n int, c string) imap.Flag { return imap.Flag(strings.Repeat(c, n)) }
	if !f.gives(OwnLimits) {
		f.Skip(f.without[OwnLimits])
	}
	f.add(inbox, letters(255, "a"))
	for _, flags := range []mailbox.Flags{mailbox.NewFlags("b", letters(256, "c")), mailbox.NewFlags(letters(60_000, "d"))} {
		d := f.receive(f.mail(100))
		defer d.Discard()
		_, err := f.store.Append(f.ctx, inbox, []mailstore.Incoming{{Draft: d, Flags: flags}})
		f.kind(err, mailbox.Limit)
		_, err = f.store.UpdateFlags(f.ctx, inbox, span(1, 1), mailstore.FlagUpdate{Op: imap.StoreFlagsAdd, Flags: flags})
		f.kind(err, mailbox.Limit)
		f.flag(inbox, span(1, 1), imap.StoreFlagsDel, flags.List()...) // removing a keyword that is too long for any message is no error
	}
	// The limit for one message is 2,000 bytes: seven keywords of 255 bytes, with spaces between
	// them.
	add := func(n int) error {
		_, err := f.store.UpdateFlags(f.ctx, inbox, span(1, 1), mailstore.FlagUpdate{Op: imap.StoreFlagsAdd,
			Flags: mailbox.NewFlags(letters(255, string(rune('a'+n))))})
		return err
	}
	for n := 1; n < 7; n++ {
		f.must(add(n))
	}
	f.kind(add(7), mailbox.Limit)
	f.equal("size", len(f.rows(inbox, mailstore.FieldFlags)[0].Flags.Keywords), 7*256-1)
	f.equal("keywords", len(f.snapshot(inbox).Keywords), 7)
}

func testExpunge(f *fixture) {
	a, inbox := f.inbox()
	f.fill(inbox, 6)
	f.flag(inbox, imap.UIDSetNum(1, 3, 4, 6), imap.StoreFlagsAdd, imap.FlagDeleted)
	n := f.told.count()
	c, err := f.store.Expunge(f.ctx, inbox, span(2, 5))
	f.must(err)
	c = f.effect(inbox, c)
	f.equal("expunged", c.Expunged, "3:4")
	f.counts(c.Counts, mailbox.Counts{Messages: 4, Unseen: 4, Deleted: 2, Size: 400, DeletedSize: 200, UIDNext: 7})
	f.events(n, "changed +0 -2")
	f.usage(a, mailbox.QuotaUsage{Storage: 400, Messages: 4})
	n = f.told.count()
	for _, uids := range []imap.UIDSet{span(2, 5), nil, span(100, 200)} {
		if c, err := f.store.Expunge(f.ctx, inbox, uids); f.effect(inbox, c) != nil || err != nil {
			f.Errorf("expunge of nothing: %+v, %v", c, err)
		}
	}
	f.events(n)
	// No UID is used again, not even the highest.
	f.expunge(inbox, span(1, maxUID))
	f.equal("next", f.add(inbox), 7)
}

func testBody(f *fixture) {
	_, inbox := f.inbox()
	for _, size := range []int{1000, 300_000, 2 << 20} {
		mail := f.mail(size)
		uid := f.addMail(inbox, mail)
		b, err := f.open(inbox, uid)
		f.must(err)
		f.equal("size", b.Size(), size)
		f.expunge(inbox, span(uid, uid))
		f.maintain()
		_, err = f.open(inbox, uid)
		f.kind(err, mailbox.Expunged)
		// The body stays readable until Close, in pieces of any size.
		got := make([]byte, 500)
		n, err := b.ReadAt(got, int64(size)-400)
		if n != 400 || err != io.EOF || !bytes.Equal(got[:n], mail[size-400:]) {
			f.Errorf("after the expunge: %d bytes, %v", n, err)
		}
		f.must(b.Close())
	}
	_, err := f.open(inbox, 99)
	f.kind(err, mailbox.Expunged)
}
