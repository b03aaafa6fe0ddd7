package upstream

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"
	"pgregory.net/rapid"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/mirror"
	"github.com/starling-mail/starling/internal/proxy/mirror/mirrortest"
	"github.com/starling-mail/starling/mailbox"
)

// TestMirrorSyncerProperty runs random histories on a server that reports them late and at odd
// times, over several connections, with complete and partial listings. The Changes must lead to the
// server's state. If the server does not report flags, that holds only after a complete listing or
// for written messages.
func TestMirrorSyncerProperty(t *testing.T) {
	exclusions, compared := 0, 0
	history := func(t *rapid.T) {
		s := newOldServer()
		s.t = t
		s.f.Vanish, s.silent, s.noNext = rapid.Bool().Draw(t, "VANISHED"), rapid.IntRange(0, 3).Draw(t, "silent") == 0, rapid.Bool().Draw(t, "no UIDNEXT")
		s.caps = rapid.SampledFrom([]string{"", " CONDSTORE", " CONDSTORE ESEARCH"}).Draw(t, "capabilities")
		s.noModSeq = rapid.IntRange(0, 4).Draw(t, "NOMODSEQ") == 0
		for range rapid.IntRange(0, 20).Draw(t, "messages") {
			s.f.Step(t)
		}
		c, f := s.connect(t)
		var known mirrortest.Replica
		settle := func(change *mailbox.Change, err error) {
			switch {
			case err != nil && errors.Is(err, mirror.ErrContradiction) && !s.calm: // too many changes during all attempts
			case err != nil:
				t.Fatal(err)
			case change != nil:
				known.Apply(t, change)
			case known.Flags == nil:
				known.Reset(t, f.m)
			}
		}
		for round := range rapid.IntRange(1, 6).Draw(t, "rounds") {
			s.calm = rapid.Bool().Draw(t, "calm")
			if round == 0 || rapid.IntRange(0, 4).Draw(t, "connects anew") == 0 {
				settle(f.begin(t.Context(), c))
			}
			for range rapid.IntRange(0, 8).Draw(t, "steps") {
				s.f.Step(t)
			}
			if known.Flags != nil {
				scopes := []refreshScope{allChanges, reportedChanges, reportedChanges, reportedChanges}
				settle(refreshAfterNoop(t.Context(), f, c, rapid.SampledFrom(scopes).Draw(t, "scope"), nil))
			}
		}
		s.calm = true
		if known.Flags == nil {
			settle(f.begin(t.Context(), c))
		}
		var written imap.UIDSet // all messages, unless the server reports flags
		scope := reportedChanges
		if s.silent && rapid.Bool().Draw(t, "full at last") {
			scope = allChanges
		}
		if s.silent && scope == reportedChanges {
			written = imap.UIDSet{{Start: 1, Stop: max(s.f.Next, 2) - 1}}
		}
		settle(refreshAfterNoop(t.Context(), f, c, scope, written))
		known.Check(t, s.f, f.m.Snapshot().Counts)
		exclusions += s.exclusions
		for _, command := range s.heard {
			if strings.Contains(command, "CHANGEDSINCE") {
				compared++
			}
		}
		c.Close()
	}
	// A few histories may lack one of these events, so run more of them until both have happened.
	for round := 0; exclusions == 0 || compared == 0; round++ {
		if round == 50 {
			t.Fatalf("the server has omitted a message %d times, and CHANGEDSINCE was used %d times", exclusions, compared)
		}
		rapid.Check(t, history)
	}
}

// followed returns a server whose mailbox has n messages, a connection to the server, and a
// syncer that has listed the mailbox. The function change, if not nil, configures the server
// first.
func followed(t *testing.T, n int, change func(*oldServer)) (*oldServer, *imapclient.Conn, *mirrorSyncer) {
	s := newOldServer()
	for range n {
		s.f.UIDs = append(s.f.UIDs, s.f.Next)
		s.f.Flags[s.f.Next] = mailbox.Flags{}
		s.f.Next++
	}
	if change != nil {
		change(s)
	}
	c, f := s.connect(t)
	t.Cleanup(func() { c.Close() })
	if change, err := f.begin(t.Context(), c); err != nil || change != nil {
		t.Fatalf("%+v, %v", change, err)
	}
	s.heard, s.listed = nil, nil
	return s, c, f
}

// TestMirrorSyncerRecovers checks that impossible responses lead to a complete listing in the
// same epoch.
func TestMirrorSyncerRecovers(t *testing.T) {
	for _, text := range []string{"* 11 EXPUNGE\n", "* 9 EXISTS\n", "* 0 FETCH (FLAGS ())\n", "* 3 FETCH (UID 4 FLAGS ())\n", "* VANISHED 1:4000000000\n",
		"* OK [UIDVALIDITY 7] x\n", "* 11 EXISTS\n* 12 EXPUNGE\n* 3 EXPUNGE\n"} {
		s, c, f := followed(t, 10, nil)
		at := f.at()
		s.say["NOOP"] = text + "$ OK\n"
		s.f.Flags[5] = mailbox.Flags{System: mailbox.Seen}
		change, err := refreshAfterNoop(t.Context(), f, c, reportedChanges, nil)
		if err != nil || change == nil || change.Line != at.epoch || change.Prev != at.modseq || change.Flags[0].UIDs.String() != "5" {
			t.Errorf("%q: %+v, %v", text, change, err)
		}
		if !slices.Contains(s.heard, "UID FETCH 1:* (UID FLAGS)") {
			t.Errorf("%q: %q", text, s.heard)
		}
	}
}

// TestMirrorSyncerGivesUp checks that the syncer gives up if the server counts a message but
// never lists it, and refuses SEARCH.
func TestMirrorSyncerGivesUp(t *testing.T) {
	s, c, f := followed(t, 3, nil)
	s.f.UIDs = append(s.f.UIDs, 4) // counted, but never listed
	s.say["NOOP"] = "* 4 EXISTS\n$ OK\n"
	s.refuses = "UID SEARCH ALL"
	_, err := refreshAfterNoop(t.Context(), f, c, reportedChanges, nil)
	if !errors.Is(err, mirror.ErrContradiction) || mailbox.KindOf(err) != mailbox.Unavailable || len(s.heard) > 50 {
		t.Errorf("%v after %d commands", err, len(s.heard))
	}
	if c.Err() != nil {
		t.Error(c.Err())
	}
}

// TestMirrorSyncerAsksLittle checks that a message reported in IDLE is fetched in one round trip,
// and that nothing else is fetched.
func TestMirrorSyncerAsksLittle(t *testing.T) {
	s, c, f := followed(t, 3, nil)
	s.f.UIDs, s.f.Next, s.view = append(s.f.UIDs, 9), 10, append(s.view, 9)
	s.f.Flags[9] = mailbox.Flags{System: mailbox.Flagged}
	if !f.update(imapclient.Update{Kind: imapclient.Exists, Num: 4}) {
		t.Error("a new message is not reported as news")
	}
	change, err := refreshAfterNoop(t.Context(), f, c, reportedChanges, nil)
	if err != nil || change.Added.String() != "9" || change.Counts.UIDNext != 10 || strings.Join(s.heard, "|") != "NOOP|UID FETCH 4:* (UID FLAGS)" {
		t.Errorf("%+v, %v: %q", change, err, s.heard)
	}
	if f.update(imapclient.Update{Kind: imapclient.Exists, Num: 4}) || f.update(imapclient.Update{Kind: imapclient.Flags}) || f.update(imapclient.Update{Kind: imapclient.Notice, Text: "still here"}) {
		t.Error("news is reported without a change")
	}
	if change, err := refreshAfterNoop(t.Context(), f, c, reportedChanges, nil); change != nil || err != nil {
		t.Errorf("%+v, %v", change, err)
	}
}

// TestMirrorSyncerFetchesWritten checks refresh after clients have written to some messages. The
// server does not report flags set on other connections. refresh must fetch only the written
// messages that the server has not reported. It must list the whole mailbox only if a message is
// still unclear after that.
func TestMirrorSyncerFetchesWritten(t *testing.T) {
	seen := mailbox.Flags{System: mailbox.Seen}
	flag := func(s *oldServer, uid imap.UID) {
		s.f.Flags[uid] = seen
		s.f.Number(uid)
	}
	for _, test := range []struct {
		name    string
		happens func(s *oldServer)
		written string
		asked   []string // commands after NOOP
		want    string   // UIDs added; expunged; with new flags
	}{
		{"flags", func(s *oldServer) { flag(s, 5); flag(s, 7) }, "4:5,7", []string{"UID FETCH 4:5,7 (UID FLAGS)"}, "; ; 5,7"},
		{"reported flags", func(s *oldServer) {
			flag(s, 5)
			s.silent, s.f.Pending = false, []imapclient.Update{{Kind: imapclient.Fetched, Row: imapclient.Row{Num: 5, Flags: seen}}}
		}, "5", nil, "; ; 5"},
		{"unchanged flags", func(s *oldServer) {}, "5", []string{"UID FETCH 5 (UID FLAGS)"}, ""},
		{"an expunge", func(s *oldServer) {
			s.f.UIDs = slices.Delete(s.f.UIDs, 4, 5)
			delete(s.f.Flags, 5)
		}, "5,7", []string{"UID FETCH 5,7 (UID FLAGS)", "EXAMINE INBOX", listAll}, "; 5; "},
		{"an expunge reported immediately", func(s *oldServer) {
			s.f.UIDs = slices.Delete(s.f.UIDs, 4, 5)
			delete(s.f.Flags, 5)
			s.f.Pending = []imapclient.Update{{Kind: imapclient.Expunged, Num: 5}}
		}, "5", nil, "; 5; "},
		{"an expunge reported during FETCH", func(s *oldServer) {
			s.f.UIDs = slices.Delete(s.f.UIDs, 4, 5)
			delete(s.f.Flags, 5)
			s.say["UID FETCH 5 (UID FLAGS)"] = "* 5 EXPUNGE\n$ OK\n"
		}, "5", []string{"UID FETCH 5 (UID FLAGS)"}, "; 5; "},
		{"a new message", func(s *oldServer) { s.deliver(20) }, "20", []string{"UID FETCH 20 (UID FLAGS)", "EXAMINE INBOX", listAll}, "20; ; 20"},
		{"a new message reported during FETCH", func(s *oldServer) {
			s.deliver(20)
			s.view = append(s.view, 20)
			s.say["UID FETCH 20 (UID FLAGS)"] = "* 11 EXISTS\n* 11 FETCH (UID 20 FLAGS ())\n$ OK\n"
		}, "20", []string{"UID FETCH 20 (UID FLAGS)"}, "20; ; 20"},
		{"a new message counted during FETCH", func(s *oldServer) {
			s.deliver(20)
			s.view = append(s.view, 20)
			s.say["UID FETCH 20 (UID FLAGS)"] = "* 11 EXISTS\n$ OK\n"
		}, "20", []string{"UID FETCH 20 (UID FLAGS)", "UID FETCH 11:* (UID FLAGS)"}, "20; ; 20"},
		{"nonsense", func(s *oldServer) {
			flag(s, 5)
			s.say["UID FETCH 5 (UID FLAGS)"] = "* 5 FETCH (UID 6 FLAGS ())\n$ OK\n"
		}, "5", []string{"UID FETCH 5 (UID FLAGS)", "EXAMINE INBOX", listAll}, "; ; 5"},
		{"too much", func(s *oldServer) {
			flag(s, 5)
			s.say["UID FETCH 5 (UID FLAGS)"] = strings.Repeat("* 5 FETCH (UID 5 FLAGS ())\n", 3*maxWritten) + "$ OK\n"
		}, "5", []string{"UID FETCH 5 (UID FLAGS)", "EXAMINE INBOX", listAll}, "; ; 5"},
	} {
		t.Run(test.name, func(t *testing.T) {
			s, c, f := followed(t, 10, func(s *oldServer) { s.silent = true })
			test.happens(s)
			change, err := refreshAfterNoop(t.Context(), f, c, reportedChanges, setOfText(test.written))
			got := ""
			if change != nil {
				var flags imap.UIDSet
				for _, g := range change.Flags {
					flags = append(flags, g.UIDs...)
				}
				got = fmt.Sprintf("%s; %s; %s", change.Added, change.Expunged, uidset.Merge(flags))
			}
			if want := append([]string{"NOOP"}, test.asked...); err != nil || got != test.want || !slices.Equal(s.heard, want) {
				t.Errorf("%q, %v: %q", got, err, s.heard)
			}
		})
	}
}

// TestMirrorSyncerOmittedMessage checks a listing that omits an expunged message before the
// server has reported the expunge. The message keeps its sequence number until the report, and
// later messages wait for it.
func TestMirrorSyncerOmittedMessage(t *testing.T) {
	s, c, f := followed(t, 3, nil)
	s.view = []imap.UID{1, 2, 3, 4, 5}
	s.f.UIDs, s.f.Flags[5] = []imap.UID{1, 2, 3, 5}, mailbox.Flags{System: mailbox.Draft}
	s.f.Pending = []imapclient.Update{{Kind: imapclient.Expunged, Num: 4}}
	s.say["NOOP"] = "$ OK\n" // the expunge is not reported yet
	f.update(imapclient.Update{Kind: imapclient.Exists, Num: 5})
	change, err := refreshAfterNoop(t.Context(), f, c, reportedChanges, nil)
	if err != nil || change.Added.String() != "5" || change.Counts.Messages != 4 {
		t.Errorf("%+v, %v", change, err)
	}
	const fetch = "UID FETCH 4:* (UID FLAGS)"
	if want := []string{"NOOP", fetch, fetch, "NOOP", fetch}; !slices.Equal(s.heard, want) {
		t.Errorf("%q", s.heard)
	}
}

// TestMirrorSyncerEnds checks the errors for a changed UIDVALIDITY, a UID used twice, and a
// mailbox that is too large.
func TestMirrorSyncerEnds(t *testing.T) {
	s, c, f := followed(t, 3, nil)
	s.validity = 8
	if _, err := f.begin(t.Context(), c); err != ErrUIDValidity {
		t.Error(err)
	}
	s, c, f = followed(t, 3, nil)
	s.f.UIDs = []imap.UID{1, 3}
	if _, err := f.begin(t.Context(), c); err != nil {
		t.Error(err)
	}
	s.f.UIDs = []imap.UID{1, 2, 3}
	if _, err := f.begin(t.Context(), c); err != ErrBackwards {
		t.Error(err)
	}
	s, c, f = followed(t, 3, nil)
	f.box.session.server.o.Dialer = &imapclient.Dialer{Limits: imapclient.Limits{Memory: 2 * mirror.EntrySize}}
	if _, err := f.refresh(t.Context(), c, allChanges, nil); mailbox.KindOf(err) != mailbox.Limit || c.Err() == nil {
		t.Errorf("%v, %q", err, s.heard)
	}
}

// refreshAfterNoop resyncs as a watcher does that suspects a change.
func refreshAfterNoop(ctx context.Context, f syncer, c *imapclient.Conn, scope refreshScope, written imap.UIDSet) (*mailbox.Change, error) {
	if err := c.Do(ctx, &imapclient.Noop{}); err != nil {
		return nil, err
	}
	return f.refresh(ctx, c, scope, written)
}
