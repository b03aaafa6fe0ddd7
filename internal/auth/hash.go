package auth

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"runtime"
	"strings"
	"time"

	"golang.org/x/crypto/argon2"
	"golang.org/x/sync/semaphore"
	"golang.org/x/text/secure/precis"

	"github.com/starling-mail/starling/internal/auth/sharedlogins"
	"github.com/starling-mail/starling/internal/base/defaults"
	"github.com/starling-mail/starling/internal/frontend/admission"
	"github.com/starling-mail/starling/mailbox"
)

// MaxPasswordLen is the length of the longest password, in bytes. RFC 4616 §2 requires at least
// 255.
const MaxPasswordLen = 1024

// HashOptions are the costs of password hashes. A zero value means the default. The defaults are
// the first recommendation of OWASP.
type HashOptions struct {
	Memory  uint32 // KiB, default 19456 (19 MiB)
	Time    uint32 // passes over the memory, default 2
	Threads uint8  // threads, default 1
	// Concurrent is the number of hashes with these parameters that may be computed at the same
	// time; further ones wait. The default is the number of processors. So all computations
	// together use at most Concurrent * Memory, unless a single stored hash needs more.
	Concurrent int
	// If SCRAM is not 0, new hashes are keys for SCRAM-SHA-256, with this number of iterations,
	// instead of Argon2id.
	SCRAM int
	// Logins, if set, remembers right passwords, which then need no hash.
	Logins *sharedlogins.Memory
}

// A Hasher creates password hashes: Argon2id (RFC 9106) in PHC string format, or keys for SCRAM. It
// verifies both, and hashes from other servers. It may be used from any number of goroutines.
type Hasher struct {
	params  params
	scram   int   // iterations of new hashes; 0: new hashes are Argon2id
	budget  int64 // KiB
	logins  *sharedlogins.Memory
	memory  *semaphore.Weighted
	clients *admission.Queue // orders the logins of mail clients before they wait for memory
	slowest slowest          // of the checks of hashes with other parameters

	counters hashCounters
}

// NewHasher returns a Hasher. The error is of kind Cannot if a parameter exceeds the limits for
// stored hashes.
func NewHasher(o HashOptions) (*Hasher, error) {
	o.Memory = cmp.Or(o.Memory, defaults.AuthArgon2Memory/1024)
	o.Time = cmp.Or(o.Time, defaults.AuthArgon2Time)
	o.Threads = cmp.Or(o.Threads, defaults.AuthArgon2Threads)
	o.Concurrent = cmp.Or(o.Concurrent, runtime.GOMAXPROCS(0))
	p := params{memory: o.Memory, time: o.Time, threads: o.Threads}
	if err := p.check(); err != nil {
		return nil, &mailbox.Error{Kind: mailbox.Cannot, Op: "password hash", Text: err.Error()}
	}
	if o.SCRAM < 0 || o.SCRAM > maxIterations {
		return nil, &mailbox.Error{Kind: mailbox.Cannot, Op: "password hash", Text: errTooDear.Error()}
	}
	budget := int64(o.Memory) * int64(o.Concurrent)
	return &Hasher{
		params:  p,
		scram:   o.SCRAM,
		budget:  budget,
		logins:  cmp.Or(o.Logins, sharedlogins.New(0, 0)),
		memory:  semaphore.NewWeighted(budget),
		clients: admission.NewCPUBound(o.Concurrent),
	}, nil
}

// Hash returns the hash of password with a new random salt. It may have to wait for other
// computations. If ctx ends during that time, the error is of kind Unavailable.
func (h *Hasher) Hash(ctx context.Context, password string) (string, error) {
	salt := make([]byte, saltLen)
	rand.Read(salt)
	return h.compute(ctx, password, salt)
}

// compute returns the stored form of a password.
func (h *Hasher) compute(ctx context.Context, password string, salt []byte) (hash string, err error) {
	waited := h.run(ctx, h.params.memory, func() {
		if h.scram > 0 {
			hash, err = newSCRAM(password, salt, h.scram)
		} else {
			hash = phc{params: h.params, salt: salt, key: h.params.derive(password, salt, keyLen)}.String()
		}
	})
	return hash, cmp.Or(waited, err)
}

// Verify reports whether hash belongs to password. The hash is a result of Hash, or has the form of
// Secret.Hash if it is from another server. For an unreadable hash, the error is of kind Corrupt.
func (h *Hasher) Verify(ctx context.Context, hash, password string) (bool, error) {
	right, _, err := h.check(ctx, hash, password)
	return right, err
}

// VerifyUser is like Verify for the stored hash of the user with this normalised name. It computes
// no hash for a password that HashOptions.Logins remembers.
func (h *Hasher) VerifyUser(ctx context.Context, user, hash, password string) (bool, error) {
	right, _, err := h.checkUser(ctx, user, hash, password)
	return right, err
}

// checkUser is like check, but remembers right passwords, unless user is empty.
func (h *Hasher) checkUser(ctx context.Context, user, hash, password string) (right bool, odd time.Duration, err error) {
	scheme, _ := cutScheme(hash)
	// A simple digest costs nothing. Without a salt, it could be guessed from the memory alone.
	isSimple := schemes[scheme].digest != nil
	_, locked := mailbox.CutLock(hash)
	if user == "" || isSimple || locked {
		return h.check(ctx, hash, password)
	}
	if h.logins.Verified(user, hash, password) {
		return true, 0, nil
	}
	right, odd, err = h.check(ctx, hash, password)
	if right {
		h.logins.AddVerified(user, hash, password)
	}
	if errors.Is(err, admission.ErrLeft) && h.logins.HasOtherPassword(user, hash, password) {
		err = afterMiss(err)
	}
	return right, odd, err
}

// afterMiss replaces admission.ErrLeft by ErrLeftAfterMiss. It returns other errors unchanged.
func afterMiss(err error) error {
	if !errors.Is(err, admission.ErrLeft) {
		return err
	}
	return &mailbox.Error{Kind: mailbox.Unavailable, Op: "hash password", Err: admission.ErrLeftAfterMiss}
}

// cutScheme divides a hash of the form {SCHEME}data.
func cutScheme(hash string) (scheme, data string) {
	scheme, data, _ = strings.Cut(strings.TrimPrefix(hash, "{"), "}")
	return scheme, data
}

// check does the work of Verify. If the hash has other parameters than new hashes, the result odd
// is the time of the computation. Otherwise it is 0. After a failed login, the Authenticator passes
// this time to disguise.
func (h *Hasher) check(ctx context.Context, hash, password string) (right bool, odd time.Duration, err error) {
	_, locked := mailbox.CutLock(hash)
	if locked {
		return false, 0, h.spend(ctx, password)
	}
	if strings.HasPrefix(hash, "{") {
		scheme, data := cutScheme(hash)
		return h.checkForeign(ctx, scheme, data, password)
	}
	stored, err := parsePHC(hash)
	if err != nil {
		return false, 0, corrupt(err)
	}
	err = h.run(ctx, stored.memory, func() {
		start := time.Now()
		right = equal(stored.derive(password, stored.salt, len(stored.key)), stored.key)
		if stored.params != h.params || h.scram > 0 {
			odd = max(time.Since(start), 1)
		}
	})
	return right, odd, err
}

func corrupt(err error) error {
	return &mailbox.Error{Kind: mailbox.Corrupt, Op: "verify password", Err: err}
}

// Outdated reports whether the next login should replace hash by a new one. This is the case if the
// hash is of another kind than new ones, or if it is cheaper to compute.
func (h *Hasher) Outdated(hash string) bool {
	if h.scram > 0 {
		keys, ok := scramCredentials(hash)
		return !ok || keys.Iters < h.scram
	}
	return strings.HasPrefix(hash, "{") || h.Cheaper(hash)
}

// Cheaper reports whether hash is cheaper to compute than new ones. The cost is the memory times
// the number of passes. If two nodes have different parameters, only one of them finds the other's
// hashes cheaper. So the two nodes do not replace each other's hashes forever.
func (h *Hasher) Cheaper(hash string) bool {
	stored, err := parsePHC(hash)
	return err == nil && stored.cost() < h.params.cost()
}

// spend takes as long as Verify: it computes a hash with the current parameters and discards it.
func (h *Hasher) spend(ctx context.Context, password string) error {
	_, err := h.compute(ctx, password, make([]byte, saltLen))
	return afterMiss(err) // the login is refused already
}

// derive computes the key of a password.
func (p params) derive(password string, salt []byte, length int) []byte {
	return argon2.IDKey([]byte(prepare(password)), salt, p.time, p.memory, p.threads, uint32(length))
}

// run calls compute, which needs the given memory in KiB. It first waits until all running
// computations together stay within the budget. A hash larger than the budget is computed alone.
func (h *Hasher) run(ctx context.Context, memory uint32, compute func()) error {
	share := min(int64(memory), h.budget)
	h.counters.waiting.Add(1)
	release, err := h.acquire(ctx, share)
	h.counters.waiting.Add(-1)
	if err != nil {
		return &mailbox.Error{Kind: mailbox.Unavailable, Op: "hash password", Err: err}
	}
	defer release()
	h.counters.running.Add(1)
	defer h.counters.running.Add(-1)
	h.counters.done.Add(1)
	compute()
	return nil
}

// acquire waits for a share of the memory.
func (h *Hasher) acquire(ctx context.Context, share int64) (release func(), err error) {
	done := func() {}
	if admission.HasClient(ctx) {
		admission.Release(ctx) // remembered passwords must not wait for hashes
		done, err = h.clients.Await(ctx, admission.LaterStep, 0)
		if err != nil {
			return nil, err
		}
	}
	if err := h.memory.Acquire(ctx, share); err != nil {
		done()
		return nil, err
	}
	return func() {
		h.memory.Release(share)
		done()
	}, nil
}

// Overdue returns the number of mail clients that wait for a hash, or 0 if none has waited for a second.
func (h *Hasher) Overdue() int { return h.clients.Overdue() }

// prepare normalises a password as in RFC 8265 §4.2 (OpaqueString), since systems encode accents
// differently. If the profile does not allow the password, it stays unchanged: another server may
// have accepted it.
func prepare(password string) string {
	if isASCII(password) {
		return password
	}
	if s, err := precis.OpaqueString.String(password); err == nil {
		return s
	}
	return password
}
