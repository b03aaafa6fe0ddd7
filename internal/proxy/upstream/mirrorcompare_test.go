package upstream

import (
	"context"
	"maps"
	"math"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/testhost"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/mirror"
	"github.com/starling-mail/starling/mailbox"
)

func condStore(s *oldServer) { s.caps = " CONDSTORE ESEARCH" }

// mirrored returns the content of a mirror.
func mirrored(m *mirror.Mirror) flagsByUID {
	var page mailstore.Page
	m.Page(imap.UIDSet{{Start: 1, Stop: math.MaxUint32}}, math.MaxInt, &page)
	flags := flagsByUID{}
	for _, row := range page.Rows {
		flags[row.UID] = row.Flags
	}
	return flags
}

// setMirrored changes the flags of a message only in the mirror.
func setMirrored(m *mirror.Mirror, uid imap.UID, flags mailbox.Flags) {
	m.CommitFlags([]mailbox.FlagChange{{UIDs: imap.UIDSetNum(uid), Flags: flags}})
}

// deliver adds a message to the mailbox. The server does not report it to the client.
func (s *oldServer) deliver(uid imap.UID) {
	s.f.UIDs, s.f.Next = append(s.f.UIDs, uid), uid+1
	s.f.Flags[uid] = mailbox.Flags{}
	s.f.Number(uid)
}

const (
	searchAll = "UID SEARCH RETURN (ALL) ALL"
	listAll   = "UID FETCH 1:* (UID FLAGS)"
)

// TestMirrorComparesLittle checks that a comparison with a CONDSTORE server fetches only changed
// flags, and still finds new and expunged messages.
func TestMirrorComparesLittle(t *testing.T) {
	s, c, f := followed(t, 10, condStore)
	at := f.at()
	s.f.Flags[5] = mailbox.Flags{System: mailbox.Seen}
	s.f.Number(5)
	s.deliver(20)
	change, err := f.refresh(t.Context(), c, allChanges, nil)
	if err != nil || change == nil || change.Line != at.epoch || change.Prev != at.modseq || change.Added.String() != "20" || len(change.Expunged) != 0 {
		t.Fatalf("%+v, %v", change, err)
	}
	want := []string{"NOOP", "EXAMINE INBOX (CONDSTORE)", searchAll, listAll + " (CHANGEDSINCE 1)"}
	if !slices.Equal(s.heard, want) || !slices.Equal(s.listed, []imap.UID{5, 20}) {
		t.Errorf("%q listed %v", s.heard, s.listed)
	}

	// The next comparison must ask only for changes since the previous one. Sequence numbers must
	// still belong to the right messages.
	s.heard, s.listed = nil, nil
	s.f.Flags[20] = mailbox.Flags{System: mailbox.Flagged}
	s.f.Number(20)
	s.f.Pending = []imapclient.Update{{Kind: imapclient.Expunged, Num: 3}}
	s.f.UIDs = slices.Delete(s.f.UIDs, 2, 3)
	delete(s.f.Flags, 3)
	change, err = f.refresh(t.Context(), c, allChanges, nil)
	if err != nil || change == nil || change.Expunged.String() != "3" || len(change.Flags) != 1 || change.Flags[0].UIDs.String() != "20" {
		t.Fatalf("%+v, %v", change, err)
	}
	want[3] = listAll + " (CHANGEDSINCE 3)"
	if !slices.Equal(s.heard, want) || !slices.Equal(s.listed, []imap.UID{20}) {
		t.Errorf("%q listed %v", s.heard, s.listed)
	}
	f.update(imapclient.Update{Kind: imapclient.Fetched, Row: imapclient.Row{Num: 10, HasFlags: true}})
	if got, ok := mirrored(f.m)[20]; !ok || got != (mailbox.Flags{}) {
		t.Errorf("number 10 is not message 20, which has %v", got)
	}
}

// TestMirrorComparesAll checks the cases in which the whole mailbox must be listed in spite of
// CONDSTORE.
func TestMirrorComparesAll(t *testing.T) {
	for name, change := range map[string]func(s *oldServer, f *mirrorSyncer){
		"the mod-sequence went back":  func(s *oldServer, f *mirrorSyncer) { f.listedModSeq = 100 },
		"NOMODSEQ":                    func(s *oldServer, _ *mirrorSyncer) { s.noModSeq = true },
		"after a contradiction":       func(_ *oldServer, f *mirrorSyncer) { f.desynced = true },
		"SEARCH is refused":           func(s *oldServer, _ *mirrorSyncer) { s.say[searchAll] = "$ NO [UNAVAILABLE] not now\n" },
		"SEARCH finds too many":       func(s *oldServer, _ *mirrorSyncer) { s.say[searchAll] = "* ESEARCH UID ALL 1:11\n$ OK\n" },
		"SEARCH finds too few":        func(s *oldServer, _ *mirrorSyncer) { s.say[searchAll] = "* ESEARCH UID ALL 1:9\n$ OK\n" },
		"SEARCH finds an unknown UID": func(s *oldServer, _ *mirrorSyncer) { s.say[searchAll] = "* ESEARCH UID ALL 1:9,12\n$ OK\n" },
		"SEARCH omits a new message": func(s *oldServer, _ *mirrorSyncer) {
			s.deliver(11)
			s.say[searchAll] = "* ESEARCH UID ALL 1:10\n$ OK\n"
		},
		"SEARCH finds an uncounted message": func(s *oldServer, _ *mirrorSyncer) {
			s.deliver(11)
			s.say[searchAll] = "* ESEARCH UID ALL 1:10,50\n$ OK\n"
		},
		"FETCH is refused": func(s *oldServer, _ *mirrorSyncer) { s.say[listAll+" (CHANGEDSINCE 1)"] = "$ NO not now\n" },
		"FETCH has a wrong UID": func(s *oldServer, _ *mirrorSyncer) {
			s.say[listAll+" (CHANGEDSINCE 1)"] = "* 3 FETCH (UID 4 FLAGS ())\n$ OK\n"
		},
		"FETCH has an impossible expunge": func(s *oldServer, _ *mirrorSyncer) { s.say[listAll+" (CHANGEDSINCE 1)"] = "* 11 EXPUNGE\n$ OK\n" },
		"keywords did not fit": func(_ *oldServer, f *mirrorSyncer) {
			setMirrored(f.m, 1, mailbox.Flags{Keywords: strings.Repeat("k", 9<<20)})
		},
		"counted during SEARCH": func(s *oldServer, _ *mirrorSyncer) {
			s.say[searchAll] = "* ESEARCH UID ALL 1:10\n* 9 EXPUNGE\n* 10 EXISTS\n$ OK\n"
		},
		// Message 3 was expunged, but the server never reported this. Later flags were therefore
		// recorded for the wrong messages.
		"a message is missing": func(s *oldServer, f *mirrorSyncer) {
			f.byNumber = true
			s.f.UIDs = slices.Delete(s.f.UIDs, 2, 3)
			delete(s.f.Flags, 3)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s, c, f := followed(t, 10, condStore)
			// A complete listing must correct this wrong flag.
			setMirrored(f.m, 5, mailbox.Flags{System: mailbox.Seen})
			change(s, f)
			if _, err := f.refresh(t.Context(), c, allChanges, nil); err != nil {
				t.Fatal(err)
			}
			if got := mirrored(f.m)[5]; got != (mailbox.Flags{}) || !slices.Contains(s.heard, listAll) {
				t.Errorf("%v after %q", got, s.heard)
			}
		})
	}
}

// TestMirrorComparesWithDovecot checks with a CONDSTORE server without QRESYNC that comparisons
// find all changes, and transfer little if little has changed.
func TestMirrorComparesWithDovecot(t *testing.T) {
	testhost.NeedReal(t)
	t.Parallel()
	addr := dovecots(dovecot.NoQResync)(t)
	writer := direct(t, addr)
	theirs, _ := another(t, writer)
	const messages = 200
	for range messages {
		do(t, writer, appendTo("INBOX", imap.FlagDraft))
	}
	var octets atomic.Int64
	d := plain(addr)
	d.Connect = func(ctx context.Context, network, address string) (net.Conn, error) {
		nc, err := new(net.Dialer).DialContext(ctx, network, address)
		return counted{nc, &octets}, err
	}
	c, err := d.Dial(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	sel := imapclient.Select{Mailbox: "INBOX", ReadOnly: true}
	if err := c.Login(t.Context(), imapclient.PasswordLogin("ada", "secret")); err != nil {
		t.Fatal(err)
	}
	do(t, c, &sel)
	f := newInboxSyncer(d, sel.UIDValidity, newCache(0))
	c.Updates = func(u imapclient.Update) { f.update(u) }
	if _, err := f.begin(t.Context(), c); err != nil {
		t.Fatal(err)
	}

	do(t, writer, &imapclient.Select{Mailbox: "INBOX"}, &imapclient.Store{UIDs: imap.UIDSetNum(7, 9), Op: imap.StoreFlagsAdd, Flags: []imap.Flag{imap.FlagDeleted}},
		&imapclient.Expunge{}, &imapclient.Store{UIDs: imap.UIDSetNum(8), Op: imap.StoreFlagsAdd, Flags: []imap.Flag{imap.FlagSeen}}, appendTo("INBOX"))
	before := octets.Load()
	change, err := f.refresh(t.Context(), c, allChanges, nil)
	if err != nil || change == nil || change.Expunged.String() != "7,9" || change.Added.String() != "201" || len(change.Flags) != 2 {
		t.Errorf("%+v, %v", change, err)
	}
	if n := octets.Load() - before; n > 20*messages {
		t.Errorf("the server has sent %d octets", n)
	}
	rng := rand.New(rand.NewPCG(7, 8))
	for range 20 {
		disturb(t, writer, "INBOX", theirs, 5, rng)
		if _, err := f.refresh(t.Context(), c, allChanges, nil); err != nil {
			t.Fatal(err)
		}
		want, got := truth(t, writer, "INBOX"), mirrored(f.m)
		if !maps.Equal(got, want) {
			t.Fatalf("got  %v\nwant %v", got, want)
		}
	}
}
