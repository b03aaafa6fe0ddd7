package search

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/events/durable"
	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// withAttachment returns a mail with a shell script as its attachment. The extractor of the tests
// runs this script, and its output is the text of the attachment.
func withAttachment(contentType, script string) string {
	return fmt.Sprintf("Subject: report\r\nContent-Type: multipart/mixed; boundary=b\r\n\r\n--b\r\n\r\nsee the attachment\r\n--b\r\nContent-Type: %s\r\n\r\n%s\r\n--b--\r\n", contentType, script)
}

func shell() Extraction {
	return Extraction{Command: []string{"sh"}, Types: []string{"application/x-*"}, Timeout: time.Minute, Input: 1000, Output: 1000, AtOnce: 2}
}

// TestExtraction: text of attachments is found immediately, but only by the method Attachments.
func TestExtraction(t *testing.T) {
	t.Setenv("SECRET", "password")
	p := newTestMailbox(t)
	ix := NewIndexer(Options{Store: p.Store, Extraction: shell()})
	defer ix.Close()
	s := NewSearcher(p.Store, nil, zerolog.Nop())
	var _ mailstore.AttachmentSearcher = s
	for _, m := range []string{
		withAttachment("application/x-shell", `echo "the Grüße $CONTENT_TYPE"; echo "other $SECRET.line"`),
		withAttachment("application/pdf", "echo not wanted"),
		withAttachment("application/x-shell", strings.Repeat(" ", 3000)+"echo too large"),
		withAttachment("application/x-shell", "echo short; yes filler | head -c 100000; echo rest"),
		withAttachment("text/x-shell", "echo this is text"),
	} {
		p.events = nil
		p.add(m)
		p.must(ix.Group().Handle(p.ctx, durable.Delivery{Events: p.events, Attempt: 1}))
	}
	for text, want := range map[string][]imap.UID{
		"GRÜSSE": nil, "grüße": {1}, "application/x-shell": {1}, "the grüße other": nil, "x-shell\r\n other": {1}, "password": nil, "other .line": {1}, "wanted": nil, "large": nil,
		"short": {4}, "filler": {4}, "rest": nil, "attachment": nil, "this is text": nil, "he": nil,
		mailstore.LeftOut: {2, 3, 4},
	} {
		found, err := s.Attachments(p.ctx, p.box, p.live(), text)
		p.must(err)
		if nums, _ := found.Nums(); !slices.Equal(nums, want) {
			t.Errorf("%q is in the attachments of %v, want %v", text, nums, want)
		}
	}
	m := NewMaintainer(Options{Store: p.Store, Extraction: shell()}, func(int) {})
	if faults, err := m.Verify(p.ctx, p.box); err != nil || len(faults) > 0 {
		t.Error(faults, err)
	}
}

// TestAttachmentsBehind: a search for text of attachments requests the indexing of each message that
// the index lacks, because only the index has this text.
func TestAttachmentsBehind(t *testing.T) {
	p := newTestMailbox(t)
	p.add("Subject: x\r\n\r\ntext\r\n")
	requests := 0
	s := NewSearcher(p.Store, func(_ mailbox.ID, damaged bool) { requests++ }, zerolog.Nop())
	for want := 1; want <= 2; want++ {
		if _, err := s.Attachments(p.ctx, p.box, p.live(), "text"); err != nil || requests != 1 {
			t.Errorf("search %d: %d requests, %v; want 1", want, requests, err)
		}
		p.must(p.maintainer().Complete(p.ctx, p.box))
	}
}

// TestExtractionFails: if the extractor fails for an attachment, or takes too long, the event
// becomes a dead letter. Each search still returns the message.
func TestExtractionFails(t *testing.T) {
	p := newTestMailbox(t)
	for i := range fewMessages {
		p.add(fmt.Sprintf("Subject: %d\r\n\r\nother\r\n", i))
	}
	for _, tt := range []struct {
		script  string
		timeout time.Duration
		want    string
	}{
		{"echo broken file >&2; exit 3", time.Minute, "exit status 3: broken file"},
		{"sleep 100 & sleep 100", 200 * time.Millisecond, "took longer than 200ms"},
	} {
		o := shell()
		o.Timeout = tt.timeout
		ix := NewIndexer(Options{Store: p.Store, Extraction: o})
		defer ix.Close()
		p.events = nil
		p.add(withAttachment("application/x-shell", tt.script))
		for attempt := range 2 {
			if err := ix.Group().Handle(p.ctx, durable.Delivery{Events: p.events, Attempt: attempt + 1}); err == nil || !strings.Contains(err.Error(), tt.want) {
				t.Errorf("%s: %v", tt.script, err)
			}
		}
	}
	found, err := NewSearcher(p.Store, nil, zerolog.Nop()).Search(p.ctx, p.box, p.live(), imapwire.SearchText{In: imapwire.InBody, Text: "attachment"})
	if nums, _ := found.Nums(); err != nil || !slices.Equal(nums, []imap.UID{fewMessages + 1, fewMessages + 2}) {
		t.Errorf("found %v, %v", nums, err)
	}
}

// TestAttachedWords searches attachments with real text for words. Hardly any attachment without
// the word may be found. The documentation serves as text.
func TestAttachedWords(t *testing.T) {
	files, err := filepath.Glob("../../docs/*/*.md")
	if err != nil || len(files) < 10 {
		t.Fatal(files, err)
	}
	p := newTestMailbox(t)
	var texts []string
	words := make(map[string]bool)
	for _, f := range files {
		b, err := os.ReadFile(f)
		p.must(err)
		text := strings.ToLower(string(b))
		texts = append(texts, text)
		for _, w := range strings.FieldsFunc(text, func(r rune) bool { return r < 'a' || r > 'z' }) {
			words[w] = len(w) >= 4
		}
		p.add(withAttachment("application/x-text", string(b)))
	}
	m := NewMaintainer(Options{Store: p.Store, Extraction: Extraction{Command: []string{"cat"}, Types: []string{"application/x-text"},
		Timeout: time.Minute, Input: 1 << 20, Output: 1 << 20}}, func(int) {})
	p.must(m.Complete(p.ctx, p.box))
	s := NewSearcher(p.Store, nil, zerolog.Nop())
	wrong, absent := 0, 0
	for i, w := range slices.Sorted(maps.Keys(words)) {
		if !words[w] || i%5 > 0 {
			continue
		}
		found, err := s.Attachments(p.ctx, p.box, p.live(), w)
		p.must(err)
		for i, text := range texts {
			switch has := strings.Contains(text, w); {
			case has && !found.Contains(imap.UID(i+1)):
				t.Errorf("%q is not found in %s", w, files[i])
			case !has:
				absent++
				if found.Contains(imap.UID(i + 1)) {
					wrong++
				}
			}
		}
	}
	if absent < 1000 || wrong*100 > absent {
		t.Errorf("%d of %d attachments without a word are found by it", wrong, absent)
	}
}
