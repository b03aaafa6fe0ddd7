package sqlite

import (
	"encoding/hex"
	"slices"
	"testing"

	"github.com/starling-mail/starling/mailbox"
)

// TestBundleFormat checks the bytes of a bundle, which stores of released versions contain.
func TestBundleFormat(t *testing.T) {
	t.Parallel()
	first := bundleEntry{created: 4, received: 5, zone: -6, sent: 7,
		UID: 1, Body: 2, Size: 3, ModSeq: 8, Flags: mailbox.Flags{System: 9, Keywords: "k"}}
	second := first
	second.UID = 3
	second.Size = 2
	// The mask, the differences of the nine numbers, the keywords; a mask, two differences.
	const want = "ff03" + "0204060a0e1008120b" + "016b" + "0500" + "0401"

	var b bundle
	b.add(&first)
	b.add(&second)
	if got := hex.EncodeToString(b.data); got != want {
		t.Errorf("the bundle is %s, want %s", got, want)
	}
	var read []bundleEntry
	err := b.each(func(e *bundleEntry) error {
		read = append(read, *e)
		return nil
	})
	if err != nil || !slices.Equal(read, []bundleEntry{first, second}) {
		t.Errorf("read %+v, %v", read, err)
	}
}
