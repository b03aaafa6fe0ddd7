package sharded

import (
	"bytes"
	"testing"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// TestSharedQuotaMoves moves an account between shards that share a limit. The share that the
// account uses moves too, so that the limit stays exact.
func TestSharedQuotaMoves(t *testing.T) {
	list := shards(t, 2)
	s := open(t, Options{Shards: list, TempDir: t.TempDir()})
	ctx := t.Context()
	accounts, boxes := spread(t, s, list[0].Name, list[0].Name, list[1].Name)
	const limit = 50_000
	if err := s.SetSharedQuota(ctx, "@family", mailbox.SharedQuotaChange{Limits: &mailbox.QuotaLimits{Storage: limit, Messages: -1}, Add: accounts}); err != nil {
		t.Fatal(err)
	}
	try := func(i, size int) error {
		d, err := s.Receive(ctx, bytes.NewReader(bytes.Repeat([]byte{'x'}, size)), 1<<20)
		if err != nil {
			t.Fatal(err)
		}
		defer d.Discard()
		_, err = s.Append(ctx, boxes[i], []mailstore.Incoming{{Draft: d}})
		return err
	}
	for i := range accounts {
		if err := try(i, 10_000); err != nil {
			t.Fatal(err)
		}
	}
	for _, to := range []string{list[1].Name, list[0].Name, list[1].Name} {
		if err := s.MoveAccount(ctx, accounts[0], to, func(mailstore.MoveReport) {}); err != nil {
			t.Fatal(err)
		}
		if err := try(1, 1000); err != nil {
			t.Fatal(err)
		}
	}
	for i, size := range []int{8000, 8000, 1000} {
		if err := try(i, size); err != nil {
			t.Fatal(err)
		}
	}
	for i := range accounts {
		if err := try(i, 1); mailbox.KindOf(err) != mailbox.OverQuota {
			t.Errorf("account %d: a byte beyond the limit: %v", i, err)
		}
	}
	_, q, err := s.AllQuotas(ctx, accounts[0])
	if err != nil || len(q) != 1 || q[0].Usage.Storage != limit || q[0].Accounts != 3 {
		t.Errorf("%+v, %v", q, err)
	}
}
