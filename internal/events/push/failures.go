package push

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/starling-mail/starling/mailbox"
)

const (
	// failureLife is how long a failed notice is reported. It spans the pause between two attempts,
	// and ends the report if another node has taken the notice over.
	failureLife = maxPause + time.Minute
	maxFailures = 1000
	// suspensionsLife is how long the list of suspended devices is reused.
	suspensionsLife = 30 * time.Second
)

// A Failure says why a device gets no notices.
type Failure struct {
	User   string
	Kind   string // of the device
	Reason string
	at     time.Time
}

// failures has the devices that get no notices.
type failures struct {
	mu        sync.Mutex
	attempts  map[noticeKey]Failure // whose last attempt on this node has failed
	suspended []Failure
	scanned   time.Time // when suspended was read
}

// record notes the result of an attempt. A nil error also stands for a notice that was dropped.
func (f *failures) record(key noticeKey, d *Device, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.attempts, key)
	if err == nil || d.Kind == "" || len(f.attempts) >= maxFailures {
		return
	}
	if f.attempts == nil {
		f.attempts = make(map[noticeKey]Failure)
	}
	f.attempts[key] = Failure{User: d.User, Kind: d.Kind, Reason: err.Error(), at: time.Now()}
}

// Failures returns the devices whose last notice from this node has failed, and the suspended ones.
// If the store fails, the latter are those of an earlier call.
func (s *Service) Failures(ctx context.Context) []Failure {
	s.scanSuspensions(ctx)
	f := &s.failures
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.attempts, func(_ noticeKey, one Failure) bool { return time.Since(one.at) > failureLife })
	list := slices.AppendSeq(slices.Clone(f.suspended), maps.Values(f.attempts))
	slices.SortFunc(list, func(a, b Failure) int {
		return cmp.Or(cmp.Compare(a.User, b.User), cmp.Compare(a.Reason, b.Reason))
	})
	return list
}

func (s *Service) scanSuspensions(ctx context.Context) {
	f := &s.failures
	f.mu.Lock()
	fresh := time.Since(f.scanned) < suspensionsLife
	f.mu.Unlock()
	if fresh {
		return
	}
	var suspended []Failure
	err := s.eachMarked(ctx, func(_ mailbox.AccountID, devices []Device) {
		for _, d := range devices {
			if !d.active() && !d.expired() && s.offers(&d) {
				reason := "suspended: " + d.Suspended.Text()
				suspended = append(suspended, Failure{User: d.User, Kind: d.Kind, Reason: reason})
			}
		}
	})
	f.mu.Lock()
	defer f.mu.Unlock()
	f.scanned = time.Now()
	if err == nil {
		f.suspended = suspended
	}
}

// forgetScan makes the next call of Failures read the suspended devices.
func (f *failures) forgetScan() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.scanned = time.Time{}
}
