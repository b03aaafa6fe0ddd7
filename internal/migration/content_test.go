package migration

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
)

// TestReadFromBackend: only a whole text of the wanted message counts, since a copy may then remove it.
func TestReadFromBackend(t *testing.T) {
	const (
		examined = "* 1 EXISTS\n* OK [UIDVALIDITY 7] x\n$ OK done"
		sent     = `(UID 3 BODY[] "text")`
	)
	for name, c := range map[string]struct {
		examine, fetch string
		size           int64
		want, wantErr  string
	}{
		"a text":                  {examined, sent, 4, `3 "text"`, ""},
		"the UID comes last":      {examined, `(FLAGS () BODY[] "text" UID 3)`, 4, `3 "text"`, ""},
		"two texts":               {examined, `(UID 3 BODY[] "text" BODY[] "again")`, 4, `3 "text"`, ""},
		"an empty message":        {examined, `(UID 3 BODY[] "")`, 0, `3 ""`, ""},
		"an unreadable one":       {examined, `(UID 3 BODY[] "")`, 1, "", ""},
		"another message":         {examined, `(UID 4 BODY[] "text")`, 4, "", ""},
		"a damaged response":      {examined, `(UID 3 BODY[] "text" FLAGS (`, 4, "", ""},
		"a deleted mailbox":       {"$ NO [NONEXISTENT] gone", sent, 4, "", ""},
		"the same without a code": {"$ NO Mailbox doesn't exist", sent, 4, "", ""},
		"a replaced mailbox":      {strings.Replace(examined, "7", "8", 1), sent, 4, "", ""},
		"an unusable mailbox":     {"$ NO [UNAVAILABLE] later", sent, 4, "", "Work: "},
	} {
		backend := &scriptedBackend{answers: map[string]string{"EXAMINE": c.examine, "UID": "* 1 FETCH " + c.fetch + "\n$ OK done"}}
		a := backend.account()
		wanted := messageRef{mailbox: "Work", uidValidity: 7, uid: 3, Size: c.size}
		got := ""
		err := a.read(t.Context(), []messageRef{wanted}, wholeMessage, func(m messageRef, r io.Reader) error {
			text, err := io.ReadAll(r)
			got += fmt.Sprintf("%d %q", m.uid, text)
			return err
		})
		wantError(t, name, err, c.wantErr)
		if got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

// TestCandidatesForDuplicate: the number of messages that are read is limited, and the likely ones come first.
func TestCandidatesForDuplicate(t *testing.T) {
	suspect := messageRef{mailbox: "A", Size: 10, Received: 1}
	otherDate := messageRef{mailbox: "B", Size: 10, Received: 2}
	sameDate := messageRef{mailbox: "B", fingerprint: suspect.fingerprint}
	for _, others := range []int{0, 1, maxCandidates, maxCandidates + 1} {
		account := append(slices.Repeat([]messageRef{otherDate}, others), suspect)
		if got := indexBySize(account).candidates(suspect); len(got) != min(others, maxCandidates) {
			t.Errorf("got %d of %d messages with another date", len(got), others)
		}
		got := indexBySize(append(account, sameDate)).candidates(suspect)
		if len(got) != min(others+1, maxCandidates) || got[0] != sameDate {
			t.Errorf("beside %d others: got %v", others, got)
		}
	}
}

// TestDuplicateNeedsBothTexts: a duplicate may be removed, so two unreadable messages are not equal.
func TestDuplicateNeedsBothTexts(t *testing.T) {
	inbox := func(uid imap.UID) messageRef { return messageRef{mailbox: mailbox.Inbox, uidValidity: 7, uid: uid} }
	gone := messageRef{mailbox: "Deleted", uid: 1}
	a := accountWith("text")
	for _, suspect := range []messageRef{inbox(1), inbox(2)} {
		found, err := a.findDuplicates(t.Context(), []messageRef{suspect}, indexBySize([]messageRef{gone}))
		if err != nil || len(found) > 0 {
			t.Errorf("UID %d: got %v and %v", suspect.uid, slices.Collect(maps.Keys(found)), err)
		}
	}
}
