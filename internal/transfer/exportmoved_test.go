package transfer

import (
	"context"
	"errors"
	"io"
	"iter"
	"slices"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
)

// A busyStore has a user who acts just before certain messages are read.
type busyStore struct {
	*memStore
	before map[string]string // by "MAILBOX/text": see act
}

func (s busyStore) Rows(ctx context.Context, id mailbox.ID, from imap.UID) iter.Seq2[Row, error] {
	if !slices.ContainsFunc(s.boxes, func(b *memBox) bool { return b.ID == id }) {
		return func(yield func(Row, error) bool) { yield(Row{}, &mailbox.Error{Kind: mailbox.NonExistent}) }
	}
	return s.memStore.Rows(ctx, id, from)
}

func (s busyStore) Body(ctx context.Context, id mailbox.ID, uid imap.UID) (io.ReadCloser, error) {
	b := s.box(id)
	for _, m := range b.messages {
		if m.UID == uid {
			s.act(s.before[b.Name+"/"+strings.TrimSpace(m.body)])
		}
	}
	return s.memStore.Body(ctx, id, uid)
}

// act does steps that are separated by commas: "add MAILBOX text", "remove MAILBOX text", "create MAILBOX"
// and "drop MAILBOX".
func (s busyStore) act(steps string) {
	for step := range strings.SplitSeq(steps, ",") {
		words := strings.Fields(step)
		if len(words) == 0 {
			continue
		}
		switch words[0] {
		case "add":
			s.named(words[1]).add(0, words[2]+"\r\n", someDay)
		case "remove":
			b := s.named(words[1])
			b.messages = slices.DeleteFunc(slices.Clone(b.messages), func(m memMessage) bool { return m.body == words[2]+"\r\n" })
			b.Counts.Messages--
		case "create":
			s.mustCreate(words[1])
		case "drop":
			s.boxes = slices.DeleteFunc(s.boxes, func(b *memBox) bool { return b.Name == words[1] })
		}
	}
}

// TestExportWhileMailMoves exports INBOX with the message a, and Work with b.
func TestExportWhileMailMoves(t *testing.T) {
	const toInbox = "remove Work b, add INBOX b"
	type actions = map[string]string
	for name, c := range map[string]struct {
		before actions
		want   string // the exported messages; empty: the export fails
	}{
		"before its listing":    {actions{"INBOX/a": toInbox}, "INBOX/a INBOX/b"},
		"after its listing":     {actions{"Work/b": toInbox}, "INBOX/a INBOX/b"},
		"to a new mailbox":      {actions{"Work/b": "create New, remove Work b, add New b"}, "INBOX/a New/b"},
		"mailbox deleted":       {actions{"INBOX/a": toInbox + ", drop Work"}, "INBOX/a INBOX/b"},
		"mailbox replaced":      {actions{"INBOX/a": "drop Work, create Work, add Work b"}, "INBOX/a Work/b"},
		"written, then moved":   {actions{"Work/b": toInbox + ", remove INBOX a, add Work a"}, "INBOX/a INBOX/b"},
		"a second copy":         {actions{"Work/b": "remove Work b, add Work a"}, "INBOX/a Work/a"},
		"deleted":               {actions{"Work/b": "remove Work b"}, "INBOX/a"},
		"delivered":             {actions{"Work/b": "add INBOX c"}, "INBOX/a Work/b"},
		"moved, then deleted":   {actions{"Work/b": toInbox, "INBOX/b": "remove INBOX b"}, "INBOX/a"},
		"deleted and delivered": {actions{"Work/b": toInbox, "INBOX/b": "remove INBOX b, add INBOX c"}, "INBOX/a"},
		"moved twice":           {actions{"Work/b": toInbox, "INBOX/b": "remove INBOX b, add Work b"}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			store := busyStore{newMemStore(t, "Work"), c.before}
			store.act("add INBOX a, add Work b")
			folder := t.TempDir()
			_, err := Export(t.Context(), store, folder, nil, Watcher{})
			if c.want == "" {
				if !errors.Is(err, errStillMoving) {
					t.Errorf("got %v, want errStillMoving", err)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			imported := newMemStore(t)
			if _, _, err := importFrom(t, imported, t.TempDir(), folder, Options{}); err != nil {
				t.Fatal(err)
			}
			var got []string
			for _, b := range imported.boxes {
				for _, m := range b.messages {
					got = append(got, b.Name+"/"+strings.TrimSpace(m.body))
				}
			}
			slices.Sort(got)
			if strings.Join(got, " ") != c.want {
				t.Errorf("the export has %q, want %s", got, c.want)
			}
		})
	}
}
