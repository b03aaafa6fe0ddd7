package imapwire

import (
	"fmt"
	"testing"

	"github.com/emersion/go-imap/v2"
)

func TestPartial_RFC9394_4(t *testing.T) {
	all := SearchAnd{SearchAnd{}}
	page := func(p Partial, o imap.SearchOptions) Search {
		return Search{Key: all, Extended: true, Return: o, Partial: &p}
	}
	runParse(t, []parseTest{
		{`SEARCH RETURN (partial 1:500) ALL`, page(Partial{Start: 1, Stop: 500}, imap.SearchOptions{})},
		{`SEARCH RETURN (PARTIAL 500:400 COUNT) ALL`, page(Partial{Start: 500, Stop: 400}, imap.SearchOptions{ReturnCount: true})},
		{`SEARCH RETURN (SAVE PARTIAL -1:-100) ALL`, page(Partial{Start: 1, Stop: 100, FromLast: true}, imap.SearchOptions{ReturnSave: true})},
		{`SEARCH RETURN (PARTIAL) ALL`, nil},
		{`SEARCH RETURN (PARTIAL 1) ALL`, nil},
		{`SEARCH RETURN (PARTIAL 0:1) ALL`, nil},
		{`SEARCH RETURN (PARTIAL 1:*) ALL`, nil},
		{`SEARCH RETURN (PARTIAL -1:2) ALL`, nil},
		{`SEARCH RETURN (PARTIAL 1:-2) ALL`, nil},
		{`SEARCH RETURN (PARTIAL 1:2 ALL) ALL`, nil},
		{`SEARCH RETURN (PARTIAL 1:2 PARTIAL 3:4) ALL`, nil},
		{`UID FETCH 1:* FLAGS (PARTIAL -1:-3 CHANGEDSINCE 5)`, Fetch{Set: uids(1, 0), ChangedSince: 5,
			Items: FetchItems{UID: true, Flags: true, ModSeq: true}, Partial: &Partial{Start: 1, Stop: 3, FromLast: true}}},
		{`FETCH 1:* FLAGS (PARTIAL 1:3)`, nil},
		{`UID FETCH 1:* FLAGS (PARTIAL 1:3 PARTIAL 1:3)`, nil},
	})
}

func TestPartialBounds_RFC9394_3_1(t *testing.T) {
	for _, c := range []struct {
		p    Partial
		n    int
		want string
	}{
		{Partial{1, 3, false}, 5, "0 3"},
		{Partial{3, 1, false}, 5, "0 3"},
		{Partial{4, 9, false}, 5, "3 5"},
		{Partial{6, 9, false}, 5, "5 5"},
		{Partial{1, 2, true}, 5, "3 5"},
		{Partial{5, 4, true}, 5, "0 2"},
		{Partial{4, 9, true}, 5, "0 2"},
		{Partial{6, 9, true}, 5, "0 0"},
		{Partial{1, 1<<32 - 1, false}, 0, "0 0"},
		{Partial{1, 1<<32 - 1, true}, 2, "0 2"},
	} {
		start, end := c.p.Bounds(c.n)
		if got := fmt.Sprint(start, end); got != c.want {
			t.Errorf("%+v of %d results: %s, want %s", c.p, c.n, got, c.want)
		}
	}
}

func TestESearchPartial_RFC9394_3_1(t *testing.T) {
	for want, c := range map[string]struct {
		p    Partial
		page imap.NumSet
	}{
		"* ESEARCH (TAG \"a\") UID COUNT 9 PARTIAL (-1:-100 4:6)\r\n":     {Partial{1, 100, true}, uids(4, 6)},
		"* ESEARCH (TAG \"a\") UID COUNT 9 PARTIAL (24000:24500 NIL)\r\n": {Partial{24000, 24500, false}, nil},
	} {
		if got := encode(false, func(e *Encoder) {
			e.ESearchPartial("a", true, &imap.SearchOptions{ReturnCount: true}, &imap.SearchData{Count: 9}, nil, &c.p, c.page)
		}); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
