package push

import (
	"crypto/md5"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/mailbox"
)

func (w *world) registerFolder(token, folder string, spelling imapwire.Spelling) {
	w.Helper()
	a := imapwire.ApplePush{AccountID: accountID, Token: token, Subtopic: "com.apple.mobilemail", Mailboxes: []string{folder}}
	_, err := w.Register(w.Context(), "ada", w.seal(), a, spelling)
	w.must(err)
}

// hasPushFor checks that a device has got one push, with the hash of this name.
func (w *world) hasPushFor(token, name string) {
	w.Helper()
	got := w.after(time.Minute, token, "1")[0].Text
	if want := fmt.Sprintf("%s %x", accountID, md5.Sum([]byte(name))); got != want {
		w.Errorf("got %q, want the hash of %q", got, name)
	}
}

// TestApplePushHasRegisteredName: each device gets its own spelling.
func TestApplePushHasRegisteredName(t *testing.T) {
	otherToken := strings.Repeat("cd", 32)
	for _, c := range []struct {
		folder, written string
		separator       byte
		utf7            bool
	}{
		{"Lists/Work", "Lists/Work", 0, true},
		{"Lists/Work", "Lists.Work", '.', true},
		{"Lists/a.b", "Lists.a/b", '.', true},
		{"Entwürfe", "Entw&APw-rfe", 0, true},
		{"Entwürfe", "Entwürfe", 0, false},
		{"Entwürfe", "Entwürfe", 0, true},
		{"INBOX/Work", "inbox.Work", '.', true},
	} {
		inWorld(t, func(w *world) {
			written := map[string]string{c.folder: c.written}
			w.registerFolder(deviceToken, c.folder, imapwire.Spelling{Separator: c.separator, UTF7: c.utf7, Written: written})
			w.register(otherToken, c.folder)
			w.report(w.mail(c.folder, ""))
			w.hasPushFor(deviceToken, c.written)
			w.hasPushFor(otherToken, c.folder)
		})
	}
}

func TestApplePushSpellsNewName(t *testing.T) {
	inWorld(t, func(w *world) {
		written := map[string]string{"Lists/Work": "Lists.Work"}
		w.registerFolder(deviceToken, "Lists/Work", imapwire.Spelling{Separator: '.', UTF7: true, Written: written})
		rename := mailbox.Event{Kind: mailbox.EventRenamed, Account: w.user.Account, OldName: "Lists/Work", Name: "Lists/R&D"}
		w.must(w.Handle(w.Context(), w.reader(), w.user.Account, []mailbox.Event{rename}))
		w.report(w.mail("Lists/R&D", ""))
		w.hasPushFor(deviceToken, "Lists.R&-D")
	})
}

// TestSpellingIsNotListed: listings keep the store's names, which older nodes use too.
func TestSpellingIsNotListed(t *testing.T) {
	inWorld(t, func(w *world) {
		written := map[string]string{"INBOX/Work": "inbox.Work"}
		w.registerFolder(deviceToken, "INBOX/Work", imapwire.Spelling{Separator: '.', UTF7: true, Written: written})
		list, err := w.List(w.Context(), w.user)
		w.must(err)
		text, err := json.Marshal(list)
		w.must(err)
		if strings.Contains(string(text), "spelling") || !strings.Contains(string(text), `"folders":["INBOX/Work"]`) {
			w.Errorf("got %s", text)
		}
	})
}
