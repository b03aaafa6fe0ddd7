package migration

import (
	"bytes"
	"crypto/sha256"
	"regexp"
	"testing"

	"github.com/starling-mail/starling/internal/transfer/imapimport"
	"github.com/starling-mail/starling/mailbox"
)

const oddText = "a\r\r\nb\rc\r\n"

// inboxOfSize returns the inventory of accountWith, for one message of this size.
func inboxOfSize(size int) inventory {
	messages := []imapimport.Message{{UID: 1, Size: int64(size)}}
	return inventory{boxes: []imapimport.Mailbox{{Name: mailbox.Inbox, UIDValidity: 7, Messages: messages}}}
}

func TestCopyWithOtherSize(t *testing.T) {
	for copied, complete := range map[string]bool{
		"a\r\nb\rc\r\n":      true,
		"a\nb\rc\n":          true,
		"a\r\r\nb\rc\r":      false,
		"a\r\r\n":            false,
		"":                   false,
		"a\r\r\nbc\r\n":      false,
		"x\r\nb\rc\r\n":      false,
		oddText + "more\r\n": false,
	} {
		r := newBareRun(t)
		r.source = accountWith(oddText)
		r.target = accountWith(copied)
		source, target, err := r.checkedInventories(t.Context())
		differences := compare(source, target).Differences
		if (err == nil) != complete || (len(differences) == 0) != complete {
			t.Errorf("%q: got %v and %q", copied, err, differences)
		}
	}
}

// TestEstimatedSizeWithNewUIDs has a copier such as imapsync.
func TestEstimatedSizeWithNewUIDs(t *testing.T) {
	r := newBareRun(t)
	r.source = accountWith("text")
	r.target = backendWithMail(map[string]string{"EXAMINE": "* 1 EXISTS\n* OK [UIDVALIDITY 8] x\n$ OK done"}).account()
	source, target := inboxOfSize(100), inboxOfSize(4)
	target.boxes[0].UIDValidity = 8
	must(t, r.alignSizes(t.Context(), source, &target))
	if differences := compare(source, target).Differences; len(differences) > 0 {
		t.Errorf("got %q", differences)
	}
}

// TestResizedCopyIsRemembered: a later run reads no text, and knows the copy without its original.
func TestResizedCopyIsRemembered(t *testing.T) {
	r := newBareRun(t)
	r.source = accountWith("a\r\r\n")
	r.target = accountWith("a\r\n")
	_, _, err := r.checkedInventories(t.Context())
	must(t, err)
	r.seen.close(true)
	r.seen, err = openSightings(r.path(".seen"), false)
	must(t, err)
	r.source = accountWith()
	r.target = accountWith()

	putAside := inboxOfSize(3)
	putAside.boxes[0].Name = keptName
	putAside.boxes[0].UIDValidity++
	for name, c := range map[string]struct {
		source, target inventory
		want           int64
	}{
		"unchanged":             {inboxOfSize(4), inboxOfSize(3), 4},
		"deleted at the source": {inventory{}, inboxOfSize(3), 4},
		"put aside":             {inventory{}, putAside, 4},
		"corrected size":        {inboxOfSize(3), inboxOfSize(3), 3},
		"truncated since":       {inboxOfSize(4), inboxOfSize(2), 2},
	} {
		must(t, r.alignSizes(t.Context(), c.source, &c.target))
		if got := c.target.boxes[0].Messages[0].Size; got != c.want {
			t.Errorf("%s: the size is %d, want %d", name, got, c.want)
		}
	}
}

func FuzzLineDigest(f *testing.F) {
	f.Add([]byte(oddText))
	f.Add([]byte("\r\rx\n\r"))
	atLineEnd := regexp.MustCompile(`(?m)\r+$`)
	f.Fuzz(func(t *testing.T, text []byte) {
		got, err := lineDigest(bytes.NewReader(text))
		if err != nil || got != sha256.Sum256(atLineEnd.ReplaceAll(text, nil)) {
			t.Errorf("%q has a wrong digest: %v", text, err)
		}
	})
}
