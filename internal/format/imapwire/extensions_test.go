package imapwire

import (
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"
)

func TestWithin_RFC5032_3(t *testing.T) {
	runParse(t, []parseTest{
		{`SEARCH OLDER 1 younger 259200`, Search{Key: SearchAnd{SearchAge{Older: true, Seconds: 1}, SearchAge{Seconds: 259200}}}},
		{`SEARCH YOUNGER 0`, Search{Key: SearchAnd{SearchAge{}}}}, // imapflow
		{`SEARCH OLDER -1`, nil},
		{`SEARCH YOUNGER 4294967296`, nil},
		{`SEARCH YOUNGER`, nil},
	})
}

func TestSaveDate_RFC8514_5(t *testing.T) {
	date := day(2024, 2, 1)
	runParse(t, []parseTest{
		{`SEARCH SAVEDBEFORE 1-Feb-2024 SAVEDON 1-Feb-2024 savedsince "1-Feb-2024"`, Search{Key: SearchAnd{
			SearchSaved{Before, date}, SearchSaved{On, date}, SearchSaved{Since, date}}}},
		{`SEARCH NOT SAVEDATESUPPORTED`, Search{Key: SearchAnd{SearchNot{SearchSaveDates{}}}}},
		{`SEARCH SAVEDON`, nil},
		{`SEARCH SAVEDSENTON 1-Feb-2024`, nil},
		{`SEARCH SAVED 1-Feb-2024`, nil},
	})
}

func TestObjectID_RFC8474_7(t *testing.T) {
	long := strings.Repeat("x", maxObjectID)
	runParse(t, []parseTest{
		{`SEARCH EMAILID M_a-Z9 THREADID t`, Search{Key: SearchAnd{SearchObjectID{ID: "M_a-Z9"}, SearchObjectID{Thread: true, ID: "t"}}}},
		{`SEARCH EMAILID ` + long, Search{Key: SearchAnd{SearchObjectID{ID: long}}}},
		{`SEARCH EMAILID ` + long + `x`, nil},
		{`SEARCH EMAILID ""`, nil},
		{`SEARCH EMAILID a.b`, nil},
		{`SEARCH EMAILID "a b"`, nil},
		{`SEARCH EMAILID a@b`, nil},
		{`SEARCH EMAILID`, nil},
	})
}

func TestMultiAppend_RFC3502(t *testing.T) {
	runParse(t, []parseTest{
		{"APPEND x (\\Seen) {3+}\r\nabc (y) {1+}\r\n.", []appended{{Append{Mailbox: "x", Flags: []imap.Flag{`\Seen`}}, "abc"}, {Append{Mailbox: "x", Flags: []imap.Flag{"y"}}, "."}}},
		{"APPEND x UTF8 (~{1+}\r\na) {1+}\r\nb", []appended{{Append{Mailbox: "x", UTF8: true}, "a"}, {Append{Mailbox: "x"}, "b"}}},
		{"APPEND x {1+}\r\na y {1+}\r\nb", nil},
		{"APPEND x {1+}\r\na (y)", nil},
		{"APPEND x UTF8 (~{1+}\r\na {1+}\r\nb", nil},
	})
}

func TestReplace_RFC8508_5(t *testing.T) {
	message := []appended{{Append{Mailbox: "x"}, "a"}}
	runParse(t, []parseTest{
		{"REPLACE 4 x {1+}\r\na", replaced{seqs(4, 4), message}},
		{"UID REPLACE 4 x {1+}\r\na", replaced{uids(4, 4), message}},
		{"REPLACE * x {1+}\r\na", replaced{seqs(0, 0), message}},
		{"REPLACE 4:5 x {1+}\r\na", nil},
		{"REPLACE $ x {1+}\r\na", nil},
		{"REPLACE 0 x {1+}\r\na", nil},
		{"REPLACE x {1+}\r\na", nil},
		{"REPLACE 4 {1+}\r\na", nil},
	})
}

func TestPreview_RFC8970_6(t *testing.T) {
	items := func(f FetchItems) Fetch { return Fetch{Set: seqs(1, 1), Items: f} }
	lazy := FetchItems{Preview: true, PreviewLazy: true}
	runParse(t, []parseTest{
		{`FETCH 1 PREVIEW`, items(FetchItems{Preview: true})},
		{`FETCH 1 preview (lazy)`, items(lazy)},
		{`FETCH 1 (PREVIEW (LAZY))`, items(lazy)},
		{`FETCH 1 (PREVIEW (LAZY) FLAGS)`, items(FetchItems{Preview: true, PreviewLazy: true, Flags: true})},
		{`FETCH 1 PREVIEW (CHANGEDSINCE 5)`, Fetch{Set: seqs(1, 1), ChangedSince: 5, Items: FetchItems{Preview: true, ModSeq: true}}},
		{`FETCH 1 PREVIEW (LAZY) (CHANGEDSINCE 5)`, Fetch{Set: seqs(1, 1), ChangedSince: 5, Items: FetchItems{Preview: true, PreviewLazy: true, ModSeq: true}}},
		{`FETCH 1 (PREVIEW (FUZZY))`, nil},
		{`FETCH 1 (PREVIEW (LAZY FLAGS))`, nil},
		{`FETCH 1 PREVIEW ()`, Fetch{Set: seqs(1, 1), Items: FetchItems{Preview: true}}},
	})
}
