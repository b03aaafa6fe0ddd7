package imapwire

import (
	"reflect"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"
)

func TestArguments(t *testing.T) {
	for line, want := range map[string][]Value{
		"a X\r\n":  nil,
		"a X \r\n": nil,
		"a X  one ( two) \r\n": {{Word, "one"}, {Punctuation, " "}, {Punctuation, "("}, {Punctuation, " "}, {Word, "two"},
			{Punctuation, ")"}},
		"a X \"\\\"é\" \\Seen %\r\n":         {{Quoted, `"é`}, {Punctuation, " "}, {Word, `\Seen`}, {Punctuation, " "}, {Word, "%"}},
		"a X {3}\r\n\r\nb ~{1+}\r\n\x00\r\n": {{LiteralString, "\r\nb"}, {Punctuation, " "}, {Literal8, "\x00"}},
	} {
		d, _ := newDecoder(line+"b NOOP\r\n", 4096)
		if _, err := d.Command(); err != nil {
			t.Fatal(err)
		}
		got, err := d.Arguments()
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%q: %q, %v, want %q", line, got, err, want)
		}
		again, err := Reread(want, DefaultLimits(), false)
		if err != nil {
			t.Fatal(err)
		}
		if list, err := again.Arguments(); err != nil || len(list) != len(want) || len(want) > 0 && list[len(list)-1].Text != want[len(want)-1].Text {
			t.Errorf("%q: %q when read again, %v", line, list, err)
		}
		if next, err := d.Command(); err != nil || next.Name != "NOOP" {
			t.Errorf("%q: the next command is %+v, %v", line, next, err)
		}
	}
	for _, line := range []string{"a X%\r\n", "a X a{5} \r\n", "a X {5} \r\n", "a X ~{5}x\r\n", "a X a~{1+}\r\nx\r\n", "a X \x01\r\n", "a X a\rb NOOP\r\n", "a X é\r\n",
		"a X \"a\r\n", "a X {1+}\r\n\x00\r\n"} {
		d, _ := newDecoder(line, 4096)
		if _, err := d.Command(); err != nil {
			t.Fatal(err)
		}
		if got, err := d.Arguments(); err == nil {
			t.Errorf("%q: got %q, want an error", line, got)
		}
	}
}

// TestPassOn reads items and search keys that only the account's server may know.
func TestPassOn(t *testing.T) {
	word := func(text string) Value { return Value{Word, text} }
	space, open, end := Value{Punctuation, " "}, Value{Punctuation, "("}, Value{Punctuation, ")"}
	search := func(keys ...SearchKey) Search { return Search{Key: keys} }
	runParse(t, []parseTest{
		{`FETCH 1 (x-gm-labels FLAGS X-GM-MSGID)`, Fetch{Set: seqs(1, 1), Items: FetchItems{Flags: true, Others: []string{"X-GM-LABELS", "X-GM-MSGID"}}}},
		{`FETCH 1 X-GM-LABELS[1]`, nil},
		{`FETCH 1 (` + strings.Repeat("X ", maxFetchOthers) + `X)`, nil},
		{`SEARCH X-GM-RAW "in:a b" SEEN`, search(SearchOther{"X-GM-RAW", []Value{{Quoted, "in:a b"}}}, SearchFlag(imap.FlagSeen))},
		{`SEARCH NOT X-GM-MSGID 5 (XBARE) XBARE`, search(SearchNot{SearchOther{"X-GM-MSGID", []Value{word("5")}}}, SearchAnd{SearchOther{Name: "XBARE"}}, SearchOther{Name: "XBARE"})},
		{`SEARCH XLIST (a (b)) ALL`, search(SearchOther{"XLIST", []Value{open, word("a"), space, open, word("b"), end, end}}, SearchAnd{})},
		{`SEARCH XLIST (a`, nil},
		{`SEARCH CHARSET ISO-8859-1 XTEXT "` + "\xe9" + `"`, search(SearchOther{"XTEXT", []Value{{Quoted, "é"}}})},
		{`UID STORE 5 +X-GM-LABELS (a)`, Store{Set: uids(5, 5), Flags: imap.StoreFlags{Op: imap.StoreFlagsAdd}, Other: []Value{word("+X-GM-LABELS"), space, open, word("a"), end}}},
		{`UID STORE 5 (UNCHANGEDSINCE 1) X-GM-LABELS (a)`, nil},
	}, func(d *Decoder) { d.PassOn = true })
}
