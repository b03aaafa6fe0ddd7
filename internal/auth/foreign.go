package auth

import (
	"context"
	"strings"
	"sync/atomic"
	"time"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/mailbox"
)

// maxDisguise is the longest pause that disguise adds.
const maxDisguise = 2 * time.Second

// checkForeign does the work of check for a hash from another server.
func (h *Hasher) checkForeign(ctx context.Context, scheme, data, password string) (right bool, odd time.Duration, err error) {
	f, err := parseForeign(scheme, "", data)
	if err != nil {
		return false, 0, corrupt(err)
	}
	err = h.run(ctx, max(f.memory, h.params.memory), func() {
		start := time.Now()
		// The other server hashed the bytes that the user typed there, so the password is tried
		// unchanged first. The device that the user has now may encode accents differently, so the
		// normalised password is tried too.
		right = f.match([]byte(password))
		prepared := prepare(password)
		if !right && prepared != password {
			right = f.match([]byte(prepared))
		}
		keys, isSCRAM := scramCredentials(f.String())
		if !isSCRAM || keys.Iters != h.scram {
			odd = max(time.Since(start), 1)
		}
	})
	return right, odd, err
}

// disguise makes all failed logins equally long. So their duration tells neither whether a user
// exists, nor which kind of hash the user has.
//
// Each failed login takes as long as two checks: the check of a hash with the parameters of new
// hashes, and the slowest check so far of a hash with other parameters. The caller has done one of
// the two, and disguise adds the time of the other. If the hash that the caller checked had other
// parameters, odd is the time of that check. Otherwise odd is 0.
func (h *Hasher) disguise(ctx context.Context, password string, odd time.Duration) error {
	if odd > 0 {
		if err := h.spend(ctx, password); err != nil {
			return err
		}
	}
	before := h.slowest.note(odd)
	if err := pause.Sleep(ctx, min(before-odd, maxDisguise)); err != nil {
		return &mailbox.Error{Kind: mailbox.Unavailable, Op: "login", Err: err}
	}
	return nil
}

// A slowest is the longest time of an operation so far.
type slowest struct{ atomic.Int64 }

// note records that the operation took d, and returns the longest time before that.
func (s *slowest) note(d time.Duration) time.Duration {
	before := s.Load()
	for int64(d) > before && !s.CompareAndSwap(before, int64(d)) {
		before = s.Load()
	}
	return time.Duration(before)
}

// adopt returns the stored form of a hash that an administrator has given. A hash with the
// parameters of new hashes is stored like those, so that the next login does not replace it.
func (h *Hasher) adopt(hash string) (string, error) {
	s, err := ParseSecret(hash)
	if err != nil || s.Hash == "" {
		return "", &mailbox.Error{Kind: mailbox.Cannot, Op: "set password", Text: "not a hash that can be verified", Err: err}
	}
	hash, locked := mailbox.CutLock(s.Hash)
	if own, ok := strings.CutPrefix(hash, "{ARGON2ID}"); ok {
		if p, err := parsePHC(own); err == nil && p.params == h.params {
			hash = own
		}
	}
	if locked {
		return mailbox.AddLock(hash), nil
	}
	return hash, nil
}
