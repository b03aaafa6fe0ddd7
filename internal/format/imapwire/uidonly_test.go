package imapwire

import (
	"errors"
	"testing"

	"github.com/emersion/go-imap/v2"
)

func TestUIDOnly_RFC9586_3(t *testing.T) {
	uidOnly := func(d *Decoder) { d.UIDOnly = true }
	for _, in := range []string{"UID SEARCH 1", "UID SEARCH *", "UID SEARCH UNSEEN NOT (1:4)", "FETCH 1 FLAGS",
		"SELECT x (QRESYNC (1 2 1:9 (1,3 5:6)))"} {
		_, err := parse(in, uidOnly)
		if e, ok := errors.AsType[*SyntaxError](err); !ok || e.Code != "UIDREQUIRED" {
			t.Errorf("%s: %v, want UIDREQUIRED", in, err)
		}
	}
	runParse(t, []parseTest{
		{"UID SEARCH UID 1:4 $", Search{Key: SearchAnd{SearchSet{uids(1, 4)}, SearchSet{imap.SearchRes()}}}},
		{"UID EXPUNGE 4", uids(4, 4)},
	}, uidOnly)
}

func TestUIDFetch_RFC9586_4(t *testing.T) {
	var e Encoder
	e.UIDFetchBegin(25996)
	e.FetchFlags([]imap.Flag{imap.FlagSeen})
	e.FetchModSeq(7)
	e.FetchEnd()
	if got, want := string(e.Buf), "* 25996 UIDFETCH (FLAGS (\\Seen) MODSEQ (7))\r\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
