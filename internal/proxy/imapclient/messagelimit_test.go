package imapclient_test

import (
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// TestMessageLimit tests commands of which the server processes only some messages (RFC 9738
// §3.1).
func TestMessageLimit(t *testing.T) {
	c := dial(t, "",
		step{"UID SEARCH NOT SEEN", "* SEARCH 8 9\n$ OK [MESSAGELIMIT 3 7] partial\n"},
		step{"UID SEARCH UID 1:6 NOT SEEN", "* SEARCH 5\n$ OK [MESSAGELIMIT 3 4] partial\n"},
		step{"UID SEARCH UID 1:3 NOT SEEN", "* SEARCH 1\n$ OK done\n"},
		step{`UID STORE 1:5,9 (UNCHANGEDSINCE 7) +FLAGS (\Seen)`, "* 5 FETCH (UID 9 FLAGS (\\Seen))\n* NO [MESSAGELIMIT 3 4] partial\n$ OK [MODIFIED 5] conflict\n"},
		step{`UID STORE 1:3 (UNCHANGEDSINCE 7) +FLAGS (\Seen)`, "* 1 FETCH (UID 1 FLAGS (\\Seen))\n$ OK [MODIFIED 2] conflict\n"},
		step{"UID EXPUNGE 1:9", "* 9 EXPUNGE\n$ OK [MESSAGELIMIT 1 9] partial\n"},
		step{"UID EXPUNGE 1:8", "$ OK done\n"},
		step{"EXPUNGE", "* 8 EXPUNGE\n$ OK [MESSAGELIMIT 1 8] partial\n"},
		step{"EXPUNGE", "$ OK done\n"},
		step{`UID MOVE 3:5 "A"`, "* OK [COPYUID 7 5 11] x\n$ OK [MESSAGELIMIT 1 5] partial\n"},
		step{`UID MOVE 3:4 "A"`, "* OK [COPYUID 7 3:4 12:13] x\n$ OK done\n"},
	)
	search := imapclient.Search{Key: imapwire.SearchNot{Key: imapwire.SearchFlag(`\Seen`)}}
	store := imapclient.Store{UIDs: uids(1, 5, 9, 9), Op: imap.StoreFlagsAdd, Flags: []imap.Flag{imap.FlagSeen}, UnchangedSince: new(mailbox.ModSeq(7))}
	move := imapclient.Copy{UIDs: uids(3, 5), Mailbox: "A", Move: true}
	for _, cmd := range []imapclient.Command{&search, &store, &imapclient.Expunge{UIDs: uids(1, 9)}, &imapclient.Expunge{}, &move} {
		do(t, c, cmd)
	}
	same(t, "SEARCH", search.UIDs, uids(1, 1, 5, 5, 8, 9))
	same(t, "STORE", []any{len(store.Rows), store.Modified}, []any{2, uids(2, 2, 5, 5)})
	same(t, "MOVE", []any{move.Source, move.Dest}, []any{uids(5, 5, 3, 4), uids(11, 11, 12, 13)})
}

// TestCopyOverLimit tests COPY, which the server refuses as a whole (RFC 9738 §3.2).
func TestCopyOverLimit(t *testing.T) {
	var refusals int
	c := dial(t, "MESSAGELIMIT=2",
		step{`UID COPY 1:5 "A"`, "$ NO [MESSAGELIMIT 2 4] too many\n"},
		step{`UID COPY 4:5 "A"`, "$ OK [COPYUID 7 4:5 11:12] done\n"},
		step{`UID COPY 1:3 "A"`, "$ NO [MESSAGELIMIT 2] too many\n"},
		step{`UID COPY 2:3 "A"`, "$ OK [COPYUID 7 2:3 13:14] done\n"},
		step{`UID COPY 1 "A"`, "$ NO [OVERQUOTA] full\n"},
	)
	c.Refused = func(*imapclient.StatusError) { refusals++ }
	cp := imapclient.Copy{UIDs: uids(1, 5), Mailbox: "A"}
	if err := c.Do(t.Context(), &cp); imapclient.CodeOf(err) != imap.ResponseCodeOverQuota || refusals != 1 {
		t.Errorf("error %v after %d refusals", err, refusals)
	}
	same(t, "copied before the refusal", cp.Source, uids(4, 5, 2, 3))
}

// TestFetchOverLimit checks that the messages of a large mailbox arrive in ascending order, without
// a further command for small requests.
func TestFetchOverLimit(t *testing.T) {
	c := dial(t, "MESSAGELIMIT=2",
		step{`EXAMINE "A"`, "* 5 EXISTS\n* OK [UIDNEXT 91] x\n$ OK done\n"},
		step{"UID SEARCH UID 1:*", "* SEARCH 60 90\n$ OK [MESSAGELIMIT 2 60] partial\n"},
		step{"UID SEARCH UID 1:59 UID 1:*", "* SEARCH 10 20 30\n$ OK done\n"},
		step{"UID FETCH 1:29 (UID)", "* 1 FETCH (UID 10)\n* 2 FETCH (UID 20)\n$ OK done\n"},
		step{"UID FETCH 30:89 (UID)", "* 3 FETCH (UID 30)\n* 4 FETCH (UID 60)\n$ OK done\n"},
		step{"UID FETCH 90:* (UID)", "* 5 FETCH (UID 90)\n* 6 FETCH (UID 91)\n$ OK done\n"},
		step{"UID FETCH 92:* (UID)", "* 7 FETCH (UID 92)\n* 8 FETCH (UID 93)\n$ OK [MESSAGELIMIT 2 93] partial\n"},
		step{"UID FETCH 92 (UID)", "* 7 FETCH (UID 92)\n$ OK done\n"},
		step{"UID FETCH 10,20 (UID)", "* 1 FETCH (UID 10)\n* 2 FETCH (UID 20)\n$ OK done\n"},
	)
	if err := c.Do(t.Context(), &imapclient.Select{Mailbox: "A", ReadOnly: true}); err != nil {
		t.Fatal(err)
	}
	for _, f := range []struct{ ask, want imap.UIDSet }{
		{uids(1, 0), uids(10, 10, 20, 20, 30, 30, 60, 60, 90, 90, 91, 91)},
		{uids(92, 0), uids(92, 92, 93, 93, 92, 92)},
		{uids(10, 10, 20, 20), uids(10, 10, 20, 20)},
	} {
		var got imap.UIDSet
		m := c.Fetch(t.Context(), imapclient.Fetch{UIDs: f.ask, Items: "UID"})
		for m.Next() {
			uid := m.Row().UID
			got = append(got, uids(uid, uid)...)
		}
		if err := m.Close(); err != nil {
			t.Fatal(err)
		}
		same(t, "FETCH "+f.ask.String(), got, f.want)
	}
}

// TestUnclearMessageLimit checks that an incomplete answer never counts as a complete one.
func TestUnclearMessageLimit(t *testing.T) {
	for _, answer := range []string{"$ OK [MESSAGELIMIT 2] partial\n", "* SEARCH 4\n$ OK [MESSAGELIMIT 2 4] partial\n"} {
		steps := []step{{"UID SEARCH ALL", answer}}
		if answer[0] == '*' {
			steps = append(steps, step{"UID SEARCH UID 1:3 ALL", answer})
		}
		c := dial(t, "", steps...)
		if err := c.Do(t.Context(), &imapclient.Search{Key: imapwire.SearchAnd{}}); imapclient.CodeOf(err) != "MESSAGELIMIT" {
			t.Errorf("error %v", err)
		}
		usable(t, c)
	}
}
