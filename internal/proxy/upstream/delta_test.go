package upstream_test

import (
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"
	"pgregory.net/rapid"

	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/testhost"
	"github.com/starling-mail/starling/e2e/upstreamtest"
	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/upstream"
	"github.com/starling-mail/starling/mailbox"
)

var box = upstream.Box{ID: mailbox.ID{1}, Account: mailbox.AccountID{2}, Line: 3}

// A knownState is the copy of a mailbox that a receiver of Changes has.
type knownState struct {
	modseq  mailbox.ModSeq
	highest imap.UID // highest UID ever seen
	live    map[imap.UID]mailbox.Flags
}

func (p knownState) clone() knownState {
	p.live = maps.Clone(p.live)
	return p
}

// apply applies a Change as a tracker does.
func (p *knownState) apply(c *mailbox.Change) error {
	if c.Prev > p.modseq || c.Truncated {
		return fmt.Errorf("change from %d does not follow %d", c.Prev, p.modseq)
	}
	if c.ModSeq <= p.modseq {
		return nil
	}
	for _, uid := range nums(c.Added) {
		if _, there := p.live[uid]; uid <= p.highest && !there {
			return fmt.Errorf("UID %d was used twice", uid)
		}
		if uid > p.highest {
			p.live[uid], p.highest = mailbox.Flags{}, uid
		}
	}
	p.highest = max(p.highest, c.Counts.UIDNext-1)
	for _, f := range c.Flags {
		for _, uid := range nums(f.UIDs) {
			if _, there := p.live[uid]; !there {
				return fmt.Errorf("flags of UID %d, which is not there", uid)
			}
			p.live[uid] = f.Flags
		}
	}
	for _, uid := range nums(c.Expunged) {
		delete(p.live, uid)
	}
	p.modseq = c.ModSeq
	return nil
}

func nums(set imap.UIDSet) []imap.UID {
	list, _ := set.Nums()
	return list
}

// A server simulates one mailbox on a server with QRESYNC. It remembers the mailbox's earlier
// states.
type server struct {
	now     knownState
	changed map[imap.UID]mailbox.ModSeq
	gone    map[imap.UID]mailbox.ModSeq
	past    []knownState // after each change
}

func newServer() *server {
	s := &server{now: knownState{modseq: 1, live: map[imap.UID]mailbox.Flags{}}, changed: map[imap.UID]mailbox.ModSeq{}, gone: map[imap.UID]mailbox.ModSeq{}}
	s.past = append(s.past, s.now.clone())
	return s
}

var flagSets = []mailbox.Flags{{}, mailbox.NewFlags(imap.FlagSeen), mailbox.NewFlags(imap.FlagSeen, "x"), mailbox.NewFlags("y", imap.FlagDeleted)}

// step makes one random change.
func (s *server) step(t *rapid.T) {
	s.now.modseq += mailbox.ModSeq(rapid.IntRange(1, 3).Draw(t, "gap"))
	live := slices.Sorted(maps.Keys(s.now.live))
	switch what := rapid.IntRange(0, 9).Draw(t, "what"); {
	case what < 4 || len(live) == 0:
		for range rapid.IntRange(1, 3).Draw(t, "new") {
			s.now.highest += imap.UID(rapid.IntRange(1, 3).Draw(t, "uid gap"))
			s.now.live[s.now.highest] = rapid.SampledFrom(flagSets).Draw(t, "flags")
			s.changed[s.now.highest] = s.now.modseq
		}
	case what < 7:
		uid := rapid.SampledFrom(live).Draw(t, "flagged")
		s.now.live[uid], s.changed[uid] = rapid.SampledFrom(flagSets).Draw(t, "flags"), s.now.modseq
	default:
		uid := rapid.SampledFrom(live).Draw(t, "gone")
		delete(s.now.live, uid)
		s.gone[uid] = s.now.modseq
	}
	s.past = append(s.past, s.now.clone())
}

// examine returns the answer to EXAMINE (QRESYNC (7 have)). Like real servers, it may add rows that
// are not necessary.
func (s *server) examine(t *rapid.T, have mailbox.ModSeq) *imapclient.Select {
	a := &imapclient.Select{UIDValidity: 7, HighestModSeq: s.now.modseq, UIDNext: s.now.highest + 1, Exists: uint32(len(s.now.live))}
	var gone []imap.UID
	for uid := range s.now.highest {
		uid++
		_, live := s.now.live[uid]
		if s.gone[uid] > have || !live && rapid.IntRange(0, 3).Draw(t, "vanished before, or never there") == 0 {
			gone = append(gone, uid)
			if s.gone[uid] > have && rapid.IntRange(0, 3).Draw(t, "flagged before it vanished") == 0 {
				a.Changed = append(a.Changed, imapclient.Row{UID: uid, ModSeq: s.gone[uid], HasFlags: true})
			}
		}
	}
	a.Vanished = imap.UIDSetNum(gone...)
	for _, uid := range slices.Sorted(maps.Keys(s.now.live)) {
		row := imapclient.Row{UID: uid, ModSeq: s.changed[uid], Flags: s.now.live[uid], HasFlags: true}
		if row.ModSeq > have || rapid.IntRange(0, 9).Draw(t, "unchanged, but reported") == 0 {
			if rapid.IntRange(0, 9).Draw(t, "reported twice") == 0 {
				old := row
				old.Flags = flagSets[3]
				a.Changed = append(a.Changed, old)
			}
			a.Changed = append(a.Changed, row)
		}
	}
	return a
}

// TestDelta checks that the Change returned by Delta brings any receiver up to date, even if the
// receiver already knows some of the changes.
func TestDelta(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := newServer()
		for range rapid.IntRange(0, 25).Draw(t, "steps") {
			s.step(t)
		}
		from := rapid.IntRange(0, len(s.past)-1).Draw(t, "from")
		known := upstream.Known{UIDValidity: 7, ModSeq: s.past[from].modseq}
		if rapid.Bool().Draw(t, "UIDNEXT is known") {
			known.UIDNext = s.past[from].highest + 1
		}
		c, err := box.Delta(known, s.examine(t, known.ModSeq), nil)
		if err != nil {
			t.Fatal(err)
		}
		for _, set := range []imap.UIDSet{c.Added, c.Expunged} {
			ascending(t, set)
		}
		for _, f := range c.Flags {
			ascending(t, f.UIDs)
		}
		for _, p := range s.past[from:] {
			p = p.clone()
			if err := p.apply(c); err != nil {
				t.Fatalf("%v: %+v", err, c)
			}
			if !maps.Equal(p.live, s.now.live) || p.modseq != s.now.modseq {
				t.Fatalf("known from %d:\n got %v at %d\nwant %v at %d\n%+v", from, p.live, p.modseq, s.now.live, s.now.modseq, c)
			}
		}
		if known.UIDNext > 0 {
			for _, uid := range nums(c.Added) {
				if _, was := s.past[from].live[uid]; was {
					t.Fatalf("UID %d is not new", uid)
				}
			}
		}
	})
}

func ascending(t *rapid.T, set imap.UIDSet) {
	for i, r := range set {
		if r.Start == 0 || r.Stop < r.Start || i > 0 && r.Start <= set[i-1].Stop {
			t.Fatalf("set %v", set)
		}
	}
}

// TestNoDelta checks the cases in which Delta returns an error, a Truncated Change, or a Change
// without messages.
func TestNoDelta(t *testing.T) {
	known := upstream.Known{UIDValidity: 7, ModSeq: 10, UIDNext: 5}
	row := imapclient.Row{UID: 3, ModSeq: 12, HasFlags: true}
	for name, c := range map[string]struct {
		known upstream.Known
		said  imapclient.Select
		err   error
		trunc bool
	}{
		"another UIDVALIDITY": {known: known, said: imapclient.Select{UIDValidity: 8, HighestModSeq: 12}, err: upstream.ErrUIDValidity},
		"a backup":            {known: known, said: imapclient.Select{UIDValidity: 7, HighestModSeq: 9}, err: upstream.ErrBackwards},
		"NOMODSEQ":            {known: known, said: imapclient.Select{UIDValidity: 7, NoModSeq: true}, err: upstream.ErrNoModSeq},
		"no HIGHESTMODSEQ":    {known: known, said: imapclient.Select{UIDValidity: 7}, err: upstream.ErrNoModSeq},
		"nothing known":       {known: upstream.Known{UIDValidity: 7}, said: imapclient.Select{UIDValidity: 7, HighestModSeq: 9}, err: upstream.ErrNoModSeq},
		"too much":            {known: known, said: imapclient.Select{UIDValidity: 7, HighestModSeq: 12, Truncated: true, Changed: []imapclient.Row{row}}, trunc: true},
		"no UID":              {known: known, said: imapclient.Select{UIDValidity: 7, HighestModSeq: 12, Changed: []imapclient.Row{{ModSeq: 12, HasFlags: true}}}, trunc: true},
		"no flags":            {known: known, said: imapclient.Select{UIDValidity: 7, HighestModSeq: 12, Changed: []imapclient.Row{{UID: 3, ModSeq: 12}}}, trunc: true},
		"nothing new":         {known: known, said: imapclient.Select{UIDValidity: 7, HighestModSeq: 10, Changed: []imapclient.Row{row}}},
	} {
		c.said.Exists = 4
		got, err := box.Delta(c.known, &c.said, &imapclient.StatusData{Unseen: 4})
		if !errors.Is(err, c.err) {
			t.Errorf("%s: %v", name, err)
		}
		if err != nil {
			continue
		}
		if got.Truncated != c.trunc || len(got.Added)+len(got.Flags)+len(got.Expunged) > 0 || got.Prev != 10 || got.Counts.Unseen != 4 {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

// TestDeltaCounts: a message that arrives between EXAMINE and STATUS does not make more messages
// unseen or deleted than exist.
func TestDeltaCounts(t *testing.T) {
	known := upstream.Known{UIDValidity: 7, ModSeq: 10, UIDNext: 5}
	examined := &imapclient.Select{UIDValidity: 7, HighestModSeq: 12, Exists: 4, UIDNext: 5}
	status := &imapclient.StatusData{Messages: 5, Unseen: 5, Deleted: 5, UIDNext: 6}
	got, err := box.Delta(known, examined, status)
	if err != nil {
		t.Fatal(err)
	}
	want := mailbox.Counts{Messages: 4, Unseen: 4, Deleted: 4, UIDNext: 5}
	if got.Counts != want {
		t.Errorf("got %+v, want %+v", got.Counts, want)
	}
}

// TestDeltaOfDovecot repeats TestDelta with Dovecot, from several points of a mailbox's history.
func TestDeltaOfDovecot(t *testing.T) {
	testhost.NeedReal(t)
	d := upstreamtest.Dovecot(t, dovecot.Config{})
	o := connpool.DefaultOptions(&imapclient.Dialer{Addr: d.IMAPS, TLS: &tls.Config{InsecureSkipVerify: true}, Limits: imapclient.DefaultLimits(), Timeouts: imapclient.DefaultTimeouts()})
	s := connpool.New(o)
	defer s.Close()
	connect := func() *imapclient.Conn {
		c, err := s.Connect(t.Context(), "ada", connpool.Login{Auth: imapclient.SASLPlain("", "ada", "secret")})
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	work, look := connect(), connect()
	defer work.Close()
	defer look.Close()
	do := func(l *imapclient.Conn, cmds ...imapclient.Command) {
		t.Helper()
		if err := l.Do(t.Context(), cmds...); err != nil {
			t.Fatal(err)
		}
	}
	do(look, &imapclient.Enable{Caps: []imap.Cap{imap.CapQResync}})
	do(work, &imapclient.Select{Mailbox: "INBOX"})

	// see reads the whole mailbox.
	see := func() (upstream.Known, knownState) {
		var b imapclient.Select
		b.Mailbox, b.ReadOnly = "INBOX", true
		m := look.Fetch(t.Context(), imapclient.Fetch{UIDs: imap.UIDSet{{Start: 1}}, Items: "UID FLAGS MODSEQ"}, &b)
		p := knownState{live: map[imap.UID]mailbox.Flags{}}
		for m.Next() {
			row := m.Row()
			p.live[row.UID] = row.Flags
		}
		if err := m.Close(); err != nil {
			t.Fatal(err)
		}
		p.modseq, p.highest = b.HighestModSeq, b.UIDNext-1
		return upstream.Known{UIDValidity: b.UIDValidity, ModSeq: b.HighestModSeq, UIDNext: b.UIDNext}, p
	}
	var known []upstream.Known
	var past []knownState
	set := func(uids ...imap.UID) imap.UIDSet { return imap.UIDSetNum(uids...) }
	add := func(flags ...imap.Flag) imapclient.Command {
		const text = "Subject: x\r\n\r\ny\r\n"
		return &imapclient.Append{Mailbox: "INBOX", Messages: []imapclient.Message{{Flags: flags, Size: int64(len(text)), Body: strings.NewReader(text)}}}
	}
	flag := func(op imap.StoreFlagsOp, uids imap.UIDSet, flags ...imap.Flag) imapclient.Command {
		return &imapclient.Store{UIDs: uids, Op: op, Flags: flags}
	}
	for _, cmds := range [][]imapclient.Command{
		{add(), add(imap.FlagSeen), add("x", "y")},
		{flag(imap.StoreFlagsAdd, set(1, 3), "z")},
		{add(), flag(imap.StoreFlagsAdd, set(2), imap.FlagDeleted), &imapclient.Expunge{UIDs: set(2)}},
		{flag(imap.StoreFlagsSet, set(1), imap.FlagDeleted), add(imap.FlagDeleted), &imapclient.Noop{}, &imapclient.Expunge{}},
		{add(), add(), flag(imap.StoreFlagsDel, set(3), "z", "y")},
	} {
		k, p := see()
		known, past = append(known, k), append(past, p)
		do(work, cmds...)
	}
	_, now := see()
	for i, k := range known {
		if k.ModSeq == 0 {
			t.Fatalf("%+v", k)
		}
		b := imapclient.Select{Mailbox: "INBOX", ReadOnly: true, Since: k.Since()}
		st := imapclient.Status{Mailbox: "INBOX", Items: imapclient.StatusUnseen | imapclient.StatusSize}
		do(look, &b, &st)
		c, err := box.Delta(k, &b, &st.Data)
		if err != nil {
			t.Fatal(err)
		}
		for _, p := range past[i:] {
			p = p.clone()
			if err := p.apply(c); err != nil {
				t.Fatalf("from %d: %v: %+v", i, err, c)
			}
			if !maps.Equal(p.live, now.live) {
				t.Errorf("from %d: %v, want %v", i, p.live, now.live)
			}
		}
		if int(c.Counts.Messages) != len(now.live) || c.Counts.Unseen == 0 || c.Counts.Size == 0 {
			t.Errorf("counts %+v", c.Counts)
		}
	}
}
