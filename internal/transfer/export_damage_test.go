package transfer

import (
	"context"
	"errors"
	"io"
	"iter"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
)

// A damagedStore has another body for the message with UID 2.
type damagedStore struct {
	*memStore
	body    func() (io.Reader, error)
	rowsErr error // instead of the row of this message
}

func (s damagedStore) Body(ctx context.Context, id mailbox.ID, uid imap.UID) (io.ReadCloser, error) {
	if uid != 2 {
		return s.memStore.Body(ctx, id, uid)
	}
	r, err := s.body()
	return io.NopCloser(r), err
}

func (s damagedStore) Rows(ctx context.Context, id mailbox.ID, from imap.UID) iter.Seq2[Row, error] {
	return func(yield func(Row, error) bool) {
		for row, err := range s.memStore.Rows(ctx, id, from) {
			if row.UID == 2 {
				err = s.rowsErr
			}
			if !yield(row, err) {
				return
			}
		}
	}
}

// TestExportGoesOnAfterDamage checks that a fault of one message is named and costs no other
// message, and that a fault of the whole store ends the export.
func TestExportGoesOnAfterDamage(t *testing.T) {
	corrupt := &mailbox.Error{Kind: mailbox.Corrupt, Op: "read body"}
	opening := func(err error) func() (io.Reader, error) {
		return func() (io.Reader, error) { return nil, err }
	}
	after := func(text string, err error) func() (io.Reader, error) {
		return func() (io.Reader, error) {
			return io.MultiReader(strings.NewReader(text), iotest.ErrReader(err)), nil
		}
	}
	const leftOut = "INBOX: the message with UID 2 cannot be read"
	for name, c := range map[string]struct {
		store         damagedStore
		warning       string // "": the export fails
		files, failed int
	}{
		"missing":      {damagedStore{body: opening(corrupt)}, leftOut, 3, 1},
		"no access":    {damagedStore{body: opening(&mailbox.Error{Op: "open blob"})}, leftOut, 3, 1},
		"at the start": {damagedStore{body: after("", corrupt)}, leftOut, 3, 1},
		"at the end":   {damagedStore{body: after("two\r", corrupt)}, leftOut, 3, 1},
		"wrong bit":    {damagedStore{body: after("twn\r\n", io.EOF)}, "UID 2 is damaged, and is exported as it is", 4, 1},
		"list":         {damagedStore{rowsErr: corrupt}, "INBOX: only 1 of its messages could be listed", 2, 2},
		"store down":   {store: damagedStore{body: opening(&mailbox.Error{Kind: mailbox.Unavailable})}},
		"server gone":  {store: damagedStore{body: after("tw", errors.New("control socket: closed"))}},
	} {
		t.Run(name, func(t *testing.T) {
			c.store.memStore = newMemStore(t, "Sent")
			for i, text := range []string{"one\r\n", "two\r\n", "three\r\n"} {
				c.store.named("INBOX").add(imap.UID(i+1), text, someDay)
			}
			c.store.named("Sent").add(1, "four\r\n", someDay)
			folder := t.TempDir()
			var warnings []string
			result, err := Export(t.Context(), c.store, folder, nil, Watcher{Warn: func(s string) { warnings = append(warnings, s) }})
			if c.warning == "" {
				if err == nil || len(warnings) > 0 {
					t.Errorf("error %v, warnings %q", err, warnings)
				}
				return
			}
			if want := (Result{Folders: 2, Messages: 4 - c.failed, Failed: c.failed}); err != nil || result != want {
				t.Errorf("%+v, %v; want %+v", result, err, want)
			}
			if len(warnings) != 1 || !strings.Contains(warnings[0], c.warning) {
				t.Errorf("warnings %q, want %q", warnings, c.warning)
			}
			imported, _, err := importFrom(t, newMemStore(t), t.TempDir(), folder, Options{})
			if err != nil || imported.Messages != c.files {
				t.Errorf("the export has %d messages, want %d; %v", imported.Messages, c.files, err)
			}
			if left, _ := filepath.Glob(filepath.Join(folder, "tmp", "*")); len(left) > 0 {
				t.Errorf("left behind: %q", left)
			}
		})
	}
}
