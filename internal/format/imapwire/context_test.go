package imapwire

import (
	"testing"

	"github.com/emersion/go-imap/v2"
)

func TestSearchUpdate_RFC5267_5_RFC5465_8(t *testing.T) {
	all, count := SearchAnd{SearchAnd{}}, imap.SearchOptions{ReturnCount: true}
	uid := &FetchItems{UID: true}
	runParse(t, []parseTest{
		{`SEARCH RETURN (UPDATE) ALL`, Search{Key: all, Extended: true, Update: true}},
		{`SEARCH RETURN (CONTEXT) ALL`, Search{Key: all, Extended: true, Context: true}},
		{`UID SEARCH RETURN (COUNT update context) ALL`, Search{Key: all, Extended: true, Return: count, Update: true, Context: true}},
		{`SEARCH RETURN (UPDATE (UID) COUNT) ALL`, Search{Key: all, Extended: true, Return: count, Update: true, UpdateFetch: uid}},
		{`SEARCH RETURN (UPDATE(UID)) ALL`, Search{Key: all, Extended: true, Update: true, UpdateFetch: uid}},
		{`SEARCH RETURN (UPDATE ()) ALL`, nil},
		{`SEARCH RETURN (UPDATE (FOO)) ALL`, nil},
		{`SEARCH RETURN (UPDATE (UID) ALL`, nil},
		{`CANCELUPDATE "a" "b \"c"`, []string{"a", `b "c`}},
		{`CANCELUPDATE a`, []string{"a"}},
		{`CANCELUPDATE`, nil},
		{`CANCELUPDATE ()`, nil},
	})
}

// TestSearchChanged_RFC5267_4_3 has the examples of RFC 5267 §4.3.
func TestSearchChanged_RFC5267_4_3(t *testing.T) {
	for want, write := range map[string]func(e *Encoder){
		"* ESEARCH (TAG \"B01\") UID ADDTO (0 32768:32769)\r\n": func(e *Encoder) {
			e.SearchChanged("B01", true, nil, []Placed{{0, uids(32768, 32769)}})
		},
		"* ESEARCH (TAG \"C01\") REMOVEFROM (0 5) ADDTO (1 2733 1 2732 1 2731)\r\n": func(e *Encoder) {
			e.SearchChanged("C01", false, []Placed{{0, seqs(5, 5)}}, []Placed{{1, seqs(2733, 2733)}, {1, seqs(2732, 2732)}, {1, seqs(2731, 2731)}})
		},
		"* NO [NOUPDATE \"B02\"] Too many contexts\r\n": func(e *Encoder) { e.NoUpdate("B02", "Too many contexts") },
	} {
		if got := encode(false, write); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
