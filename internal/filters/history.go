package filters

import (
	"context"
	"crypto/sha256"
	"fmt"
	"strconv"
	"time"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/sieve"
	"github.com/starling-mail/starling/mailbox"
)

// historyKind is the kind of the entries. A value is the key's expiry, in Unix milliseconds.
const historyKind = "sieve-seen"

// An EntryStore keeps entries.
type EntryStore interface {
	mailstore.Entries
	mailstore.EntryReader
}

// A History remembers for a time which mail an account has seen, redirected or answered. All nodes share it.
type History struct{ Store EntryStore }

// Key returns a key for some values. The first one should name the purpose.
func Key(values ...string) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q", values))
	return fmt.Sprintf("%x", sum[:16])
}

func isCurrent(value []byte) bool {
	expiry, _ := strconv.ParseInt(string(value), 10, 64) // an unreadable value has expired
	return expiry > time.Now().UnixMilli()
}

func expiryAfter(period time.Duration) []byte {
	return strconv.AppendInt(nil, time.Now().Add(period).UnixMilli(), 10)
}

// Has reports whether a key is recorded, and has not expired.
func (h History) Has(ctx context.Context, account mailbox.AccountID, key string) (bool, error) {
	value, err := h.Store.EntryValue(ctx, historyKind, account, key)
	return isCurrent(value), err
}

// Record records a key, or gives it a new expiry.
func (h History) Record(ctx context.Context, account mailbox.AccountID, seen sieve.Seen) error {
	return h.change(ctx, account, seen.Key, func([]byte) []byte { return expiryAfter(seen.For) })
}

// Claim records a key unless Has would be true, and reports whether it has done so. Of concurrent calls on
// any nodes, one succeeds.
func (h History) Claim(ctx context.Context, account mailbox.AccountID, seen sieve.Seen) (claimed bool, err error) {
	err = h.change(ctx, account, seen.Key, func(old []byte) []byte {
		claimed = !isCurrent(old)
		if claimed {
			return expiryAfter(seen.For)
		}
		return old
	})
	if err != nil {
		return false, err
	}
	return claimed, nil
}

// Forget removes a key.
func (h History) Forget(ctx context.Context, account mailbox.AccountID, key string) error {
	return h.change(ctx, account, key, func([]byte) []byte { return nil })
}

// Prune removes the expired keys of all accounts, also of removed ones.
func (h History) Prune(ctx context.Context) error {
	for entry, err := range h.Store.EachEntry(ctx, historyKind) {
		if err != nil {
			return err
		}
		if isCurrent(entry.Value) {
			continue
		}
		err = h.change(ctx, entry.Account, entry.Key, func(value []byte) []byte {
			if isCurrent(value) { // a delivery has just recorded it again
				return value
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (h History) change(ctx context.Context, account mailbox.AccountID, key string, next func(old []byte) []byte) error {
	return h.Store.ChangeEntry(ctx, historyKind, account, key, func(old []byte) ([]byte, []mailbox.Event, error) {
		return next(old), nil, nil
	})
}
