package imapclient_test

import (
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// TestModSeq checks after which reports a connection knows the mailbox's mod-sequence.
func TestModSeq(t *testing.T) {
	const state = "* 3 EXISTS\n* OK [UIDVALIDITY 7] x\n* OK [HIGHESTMODSEQ 50] x\n"
	for name, c := range map[string]struct {
		selected, said string
		want           mailbox.ModSeq
	}{
		"nothing new":                     {state, "", 50},
		"a known change":                  {state, "* 1 FETCH (UID 1 MODSEQ (40) FLAGS ())\n", 50},
		"the next change":                 {state, "* 1 FETCH (UID 1 MODSEQ (51) FLAGS ())\n", 51},
		"one change of two messages":      {state, "* 1 FETCH (UID 1 MODSEQ (51) FLAGS ())\n* 2 FETCH (UID 2 MODSEQ (51) FLAGS ())\n", 51},
		"two changes":                     {state, "* 1 FETCH (UID 1 MODSEQ (51) FLAGS ())\n* 2 FETCH (UID 2 MODSEQ (52) FLAGS ())\n", 52},
		"a change after an unknown one":   {state, "* 1 FETCH (UID 1 MODSEQ (52) FLAGS ())\n", 52},
		"later changes after unknown one": {state, "* 1 FETCH (UID 1 MODSEQ (52) FLAGS ())\n* 2 FETCH (UID 2 MODSEQ (53) FLAGS ())\n", 53},
		"a change after a new message":    {state, "* 4 EXISTS\n* 1 FETCH (UID 1 MODSEQ (52) FLAGS ())\n", 0},
		"a repeated EXISTS":               {state, "* 3 EXISTS\n", 50},
		"a change without mod-sequence":   {state, "* 1 FETCH (FLAGS ())\n", 0},
		"a new message":                   {state, "* 4 EXISTS\n", 0},
		"an expunge":                      {state, "* 1 EXPUNGE\n", 0},
		"a vanished message":              {state, "* VANISHED 1\n", 0},
		"one expunge of two messages":     {state, "* VANISHED 1,3\n$ OK [HIGHESTMODSEQ 51] done\n", 51},
		"an expunge and another change":   {state, "* VANISHED 1\n$ OK [HIGHESTMODSEQ 52] done\n", 52},
		"an expunge and a new message":    {state, "* VANISHED 1\n* 3 EXISTS\n$ OK [HIGHESTMODSEQ 51] done\n", 51},
		"an error":                        {state, "* NO Internal error\n", 0},
		"a remark":                        {state, "* OK Still here\n", 50},
		"a new message during SELECT":     {state + "* 4 EXISTS\n", "", 0},
		"an empty mailbox":                {"* 0 EXISTS\n* OK [UIDVALIDITY 7] x\n* OK [HIGHESTMODSEQ 50] x\n", "", 0},
		"no mod-sequences":                {"* 3 EXISTS\n* OK [UIDVALIDITY 7] x\n* OK [NOMODSEQ] x\n", "", 0},
	} {
		t.Run(name, func(t *testing.T) {
			if !strings.Contains(c.said, "$ OK") {
				c.said += "$ OK done\n"
			}
			cn := dial(t, "", step{`SELECT "INBOX"`, c.selected + "$ OK done\n"}, step{"NOOP", c.said})
			do(t, cn, &imapclient.Select{Mailbox: "INBOX"})
			do(t, cn, &imapclient.Noop{})
			same(t, "mod-sequence", cn.ModSeq(), c.want)
			if cn.RoundTrip() <= 0 {
				t.Error("no round trip was measured")
			}
		})
	}
}

// TestModSeqWithExpungeHeldBack has the answer of Cyrus to a STATUS that follows an expunge.
func TestModSeqWithExpungeHeldBack(t *testing.T) {
	cn := dial(t, "", step{`SELECT "INBOX"`, "* 3 EXISTS\n* OK [HIGHESTMODSEQ 50] x\n$ OK done\n"},
		step{`STATUS "INBOX" (MESSAGES)`, "* 1 FETCH (FLAGS (\\Deleted) UID 1 MODSEQ (51))\n* STATUS INBOX (MESSAGES 2)\n$ OK done\n"})
	do(t, cn, &imapclient.Select{Mailbox: "INBOX"})
	do(t, cn, &imapclient.Status{Mailbox: "INBOX", Items: imapclient.StatusMessages})
	same(t, "mod-sequence", cn.ModSeq(), 0)
}

// TestModSeqOfFetched checks that flags in the answer to a FETCH count, too: a server may report a
// change there, and then not again.
func TestModSeqOfFetched(t *testing.T) {
	cn := dial(t, "", step{`SELECT "INBOX"`, "* 3 EXISTS\n* OK [HIGHESTMODSEQ 50] x\n$ OK done\n"},
		step{"UID FETCH 1 (RFC822.SIZE)", "* 1 FETCH (UID 1 RFC822.SIZE 5)\n* 2 FETCH (UID 2 MODSEQ (53) FLAGS ())\n$ OK done\n"})
	do(t, cn, &imapclient.Select{Mailbox: "INBOX"})
	m := cn.Fetch(t.Context(), imapclient.Fetch{UIDs: uids(1, 1), Items: "RFC822.SIZE"})
	for m.Next() {
	}
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
	same(t, "mod-sequence", cn.ModSeq(), 0)
}

// TestGone checks that MOVE and EXPUNGE return the messages that are gone.
func TestGone(t *testing.T) {
	cn := dial(t, "", step{`UID MOVE 2:3 "Other"`, "* OK [COPYUID 7 2:3 8:9] x\n* VANISHED 2:3\n$ OK done\n"},
		step{"UID EXPUNGE 1:9", "* VANISHED 5\n* VANISHED (EARLIER) 4\n* VANISHED 1\n$ OK done\n"})
	move := imapclient.Copy{UIDs: uids(2, 3), Mailbox: "Other", Move: true}
	do(t, cn, &move)
	same(t, "moved", move.Gone.Gone, uids(2, 3))
	expunge := imapclient.Expunge{UIDs: imap.UIDSet{{Start: 1, Stop: 9}}}
	do(t, cn, &expunge)
	same(t, "expunged", expunge.Gone.Gone, uids(1, 1, 5, 5))
}
