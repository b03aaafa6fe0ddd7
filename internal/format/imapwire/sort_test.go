package imapwire

import (
	"reflect"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"
)

func TestSortArguments(t *testing.T) {
	all := Search{Key: SearchAnd{SearchAnd{}}}
	by := func(keys ...SortKey) (list []SortCriterion) {
		for _, k := range keys {
			name, reverse := strings.CutPrefix(string(k), "-")
			list = append(list, SortCriterion{Key: SortKey(name), Reverse: reverse})
		}
		return list
	}
	extended := all
	extended.Extended, extended.Return = true, imap.SearchOptions{ReturnAll: true}
	counted := all
	counted.Extended, counted.Return = true, imap.SearchOptions{ReturnMin: true, ReturnCount: true}
	for _, c := range []struct {
		command string
		want    any // a Sort, a Thread or the text of a syntax error
	}{
		{"SORT (DATE) UTF-8 ALL", Sort{all, by("DATE")}},
		{"UID SORT (subject Reverse date reverse SIZE) \"us-ascii\" ALL", Sort{all, by("SUBJECT", "-DATE", "-SIZE")}},
		{"SORT (ARRIVAL CC FROM TO DISPLAYFROM DISPLAYTO) UTF-8 ALL", Sort{all, by("ARRIVAL", "CC", "FROM", "TO", "DISPLAYFROM", "DISPLAYTO")}},
		{"SORT (DATE SIZE REVERSE DATE SIZE) UTF-8 ALL", Sort{all, by("DATE", "SIZE")}},
		{"SORT RETURN () (DATE) UTF-8 ALL", Sort{extended, by("DATE")}},
		{"SORT RETURN (MIN COUNT) (DATE) UTF-8 ALL", Sort{counted, by("DATE")}},
		{"SORT (DATE) UTF-8", "expected a space and an argument"},
		{"SORT () UTF-8 ALL", "the list is empty"},
		{"SORT (REVERSE) UTF-8 ALL", "expected a space and an argument"},
		{"SORT (REVERSE REVERSE DATE) UTF-8 ALL", "unknown SORT criterion"},
		{"SORT (MODSEQ) UTF-8 ALL", "unknown SORT criterion"},
		{"SORT (RELEVANCY) UTF-8 ALL", "RELEVANCY needs a FUZZY search key"},
		{"SORT DATE UTF-8 ALL", "expected ("},
		{"THREAD REFERENCES UTF-8 ALL", Thread{all, imap.ThreadReferences}},
		{"UID THREAD orderedsubject UTF-8 ALL", Thread{all, imap.ThreadOrderedSubject}},
		{"THREAD REFS UTF-8 ALL", Thread{all, ThreadRefs}},
		{"THREAD JWZ UTF-8 ALL", "unknown THREAD algorithm"},
		{"THREAD REFS UTF-8", "expected a space and an argument"},
	} {
		d, _ := newDecoder("a "+c.command+"\r\n", 1<<12)
		cmd, err := d.Command()
		if err != nil {
			t.Fatal(err)
		}
		got, err := rest(d, cmd)
		if err != nil {
			got = err.Error()
		}
		if !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s:\ngot  %+v\nwant %+v", c.command, got, c.want)
		}
	}
}
