package semantics

import (
	"fmt"
	"testing"

	"github.com/emersion/go-imap/v2"
)

func TestExpire(t *testing.T) {
	var list []KeptMessage
	for i := range 5 {
		list = append(list, KeptMessage{Message{UID: imap.UID(i + 1), Size: 10}, int64(100 + i)})
	}
	for _, c := range []struct {
		before, need int64
		most         int
		want         string // UIDs, freed bytes, next
	}{
		{99, 0, 9, " 0 100"},
		{101, 0, 9, "1:2 20 102"},
		{101, 25, 9, "1:3 30 103"},
		{99, 10, 9, "1 10 101"},
		{104, 0, 9, "1:5 50 0"},
		{104, 50, 4, "1:4 40 104"},
		{104, 0, 5, "1:5 50 0"},
	} {
		gone, freed, next := Expire(list, c.before, c.need, c.most)
		if got := fmt.Sprint(UIDs(gone), " ", freed, " ", next); got != c.want {
			t.Errorf("before %d, %d bytes, at most %d: %s, want %s", c.before, c.need, c.most, got, c.want)
		}
	}
}
