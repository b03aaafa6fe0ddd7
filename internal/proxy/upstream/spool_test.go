package upstream

import (
	"bytes"
	"errors"
	"io"
	"os"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// TestSpool checks that messages of any size stay unchanged, and that no files are left.
func TestSpool(t *testing.T) {
	dir := t.TempDir()
	p := newSpooler(SpoolOptions{Dir: dir, Memory: 1000, Total: 50_000})
	receive := func(r io.Reader, limit int64) (*draft, error) {
		received, err := accountReceiver{spool: p}.Receive(t.Context(), r, limit)
		d, _ := received.(*draft)
		return d, err
	}
	for _, size := range []int{0, 1, 999, 1000, 1001, 40_000} {
		text := bytes.Repeat([]byte("0123456789"), size/10+1)[:size]
		d, err := receive(iotest.HalfReader(bytes.NewReader(text)), int64(size))
		if err != nil {
			t.Fatal(size, err)
		}
		if p.used != int64(max(size-1000, 0)) || d.nul || d.Size() != int64(size) {
			t.Errorf("%d octets: %+v", size, d)
		}
		for range 2 { // a draft can be read several times
			if got, err := io.ReadAll(d.Reader()); err != nil || !bytes.Equal(got, text) {
				t.Errorf("%d octets became %d, %v", size, len(got), err)
			}
		}
		d.Discard()
		if size == 0 {
			continue
		}
		if _, err := receive(bytes.NewReader(text), int64(size-1)); mailbox.KindOf(err) != mailbox.TooBig {
			t.Errorf("%d octets where one less is allowed: %v", size, err)
		}
	}
	failed := errors.New("client is gone")
	for _, n := range []int{10, 2000} {
		r := io.MultiReader(strings.NewReader(strings.Repeat("x", n)), iotest.ErrReader(failed))
		if _, err := receive(r, 1<<20); !errors.Is(err, failed) {
			t.Errorf("after %d octets: %v", n, err)
		}
		if d, err := receive(strings.NewReader(strings.Repeat("x", n)+"\x00"), 1<<20); err != nil || !d.nul {
			t.Errorf("NUL behind %d octets: %v", n, err)
		} else {
			d.Discard()
		}
	}
	if _, err := receive(strings.NewReader(strings.Repeat("x", 60_000)), 1<<20); mailbox.KindOf(err) != mailbox.Unavailable {
		t.Errorf("more than there is room for: %v", err)
	}
	if n := p.used; n != 0 {
		t.Errorf("%d octets are still counted", n)
	}
	if files, err := os.ReadDir(dir); err != nil || len(files) > 0 {
		t.Errorf("files left: %v, %v", files, err)
	}
}

// TestSpoolShare: one account cannot fill the spool with several messages.
func TestSpoolShare(t *testing.T) {
	p := newSpooler(SpoolOptions{Dir: t.TempDir(), Memory: 1000, Total: 50_000})
	receive := func(account byte, size int) (mailstore.Draft, error) {
		return accountReceiver{p, mailbox.AccountID{account}}.Receive(t.Context(), bytes.NewReader(make([]byte, size)), 1<<20)
	}
	large, err := receive(1, 30_000)
	if err != nil {
		t.Fatalf("a single message above half of the spool: %v", err)
	}
	if _, err := receive(1, 10_000); mailbox.KindOf(err) != mailbox.Limit {
		t.Errorf("a second message of the account: %v", err)
	}
	other, err := receive(2, 10_000)
	if err != nil {
		t.Fatalf("a message of another account: %v", err)
	}
	large.Discard()
	other.Discard()
	if p.used != 0 || len(p.byAccount) != 0 {
		t.Errorf("still counted: %d, %v", p.used, p.byAccount)
	}
}
