package tracker

import (
	"fmt"
	"testing"
)

// TestKeywordsAreBounded: a client learns of a new keyword although the list does not grow.
func TestKeywordsAreBounded(t *testing.T) {
	tr := &tracker{learned: maxKeywords}
	for i := range maxKeywords {
		tr.keywords = append(tr.keywords, fmt.Sprint("k", i))
	}
	v := &View{t: tr}
	before := v.NewKeywords()
	tr.learnKeywords([]string{"new"})
	after := v.NewKeywords()
	if len(after) != maxKeywords || after[maxKeywords-1] != "new" || before[0] != "k0" || v.NewKeywords() != nil {
		t.Errorf("%d keywords after a new one", len(after))
	}
}
