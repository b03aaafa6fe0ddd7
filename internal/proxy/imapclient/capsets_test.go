package imapclient

import (
	"fmt"
	"maps"
	"reflect"
	"testing"

	"github.com/emersion/go-imap/v2"
)

func TestCapSets(t *testing.T) {
	var sets capSets
	for i := range 10 {
		list := fmt.Sprintf("imap4REV1 x%d ", i)
		want := imap.CapSet{imap.CapIMAP4rev1: {}, imap.Cap(fmt.Sprint("X", i)): {}}
		first := sets.parse([]byte(list))
		second := sets.parse([]byte(list))
		if !maps.Equal(first.set, want) || first.asSent != list {
			t.Errorf("got %v, want %v and %q", first, want, list)
		}
		if reflect.ValueOf(first.set).Pointer() != reflect.ValueOf(second.set).Pointer() {
			t.Errorf("%v is kept twice", want)
		}
	}
}
