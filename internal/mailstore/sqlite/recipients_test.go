package sqlite

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/incoming"
	"github.com/starling-mail/starling/mailbox"
)

// TestRecipients delivers a large mail to three accounts. The store, its backups and a restored
// store have one blob, until the last recipient deletes the mail.
func TestRecipients(t *testing.T) {
	t.Parallel()
	s, dir, rest := open(t, Options{}), t.TempDir(), mail(1, 200_000)
	s.stop() // Maintain leaves the blobs to another run that is deleting blobs
	s.tasks.Wait()
	var boxes []mailbox.ID
	var texts []string
	var previous mailstore.Draft
	for _, name := range []string{"ada", "barbara", "cy"} {
		a, box := account(t, s, name)
		own := "Delivered-To: " + name + "\r\n"
		d, err := s.Receive(t.Context(), mailstore.RecipientCopy{Reader: io.MultiReader(strings.NewReader(own), bytes.NewReader(rest)), Own: len(own), Previous: previous}, 1<<30)
		if err != nil {
			t.Fatal(err)
		}
		if previous != nil {
			previous.Discard()
		}
		previous, boxes, texts = d, append(boxes, box), append(texts, own+string(rest))
		if _, err := s.Append(t.Context(), box, []mailstore.Incoming{{Draft: d, Flags: mailbox.NewFlags(imap.FlagDeleted)}}); err != nil {
			t.Fatal(err)
		}
		if q, err := s.Quota(t.Context(), a); err != nil || q.Usage.Storage != int64(len(own)+len(rest)) {
			t.Errorf("%s: %+v, %v", name, q, err)
		}
	}
	previous.Discard()
	for i := range len(boxes) + 1 {
		files := 0
		eachBlob(t, s, func(string) error { files++; return nil })
		if want := min(len(boxes)-i, 1); files != want {
			t.Fatalf("%d blobs after %d expunges", files, i)
		}
		if list := check(t, s, false); len(list) > 0 {
			t.Errorf("after %d expunges: %+v", i, list)
		}
		done, err := s.BackUp(t.Context(), dir, 10)
		if faults := verify(t, dir); err != nil || len(faults) > 0 || done.Missing > 0 {
			t.Fatalf("backup after %d expunges: %+v, %q, %v", i, done, faults, err)
		}
		if i == len(boxes) {
			break
		}
		t.Run(fmt.Sprint("restore ", i), func(t *testing.T) {
			if messages(t, s, boxes[i])[1] != texts[i] || restored(t, backups(t, dir), time.Time{}, boxes[i])[1] != texts[i] {
				t.Error("the message has changed")
			}
		})
		if _, err := s.Expunge(t.Context(), boxes[i], imap.UIDSetNum(1)); err != nil {
			t.Fatal(err)
		}
		if err := s.Maintain(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
}

// TestPreviews: a message has the same preview whether the store keeps it or computes it.
func TestPreviews(t *testing.T) {
	t.Parallel()
	for _, inline := range []int{1024, 64 << 10} {
		s := open(t, Options{Inline: inline})
		_, box := account(t, s, "ada")
		parser := message.NewParser(message.Limits{})
		for _, size := range []int{300, 2000, incoming.Small, incoming.Small + 1} {
			text := mail(1, size)[:size]
			parser.Reset()
			parser.Write(text)
			var p mailstore.Page
			if err := s.Page(t.Context(), box, imap.UIDSetNum(add(t, s, box, text)), mailstore.FieldPreview|mailstore.FieldStructure, 1, &p); err != nil {
				t.Fatal(err)
			}
			if want := parser.Finish().Preview; want == "" || p.Rows[0].Preview != want {
				t.Errorf("%d bytes: %q, want %q", len(text), p.Rows[0].Preview, want)
			}
			if kept, _ := message.DecodePreview(p.Rows[0].Structure); (len(kept) > 0) != (len(text) > min(inline, incoming.Small)) {
				t.Errorf("%d bytes: the structure has the preview %q", len(text), kept)
			}
		}
	}
}
