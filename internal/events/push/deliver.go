package push

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/starling-mail/starling/mailbox"
)

const (
	// checkTimeout limits the questions to a source and a backend before a notice is sent, and
	// the wait for other notices with the same token.
	checkTimeout = 15 * time.Second
	// leaseTime is how long other nodes leave a notice to the node that sends it.
	leaseTime = 2*checkTimeout + requestTimeout + 5*time.Second
	// noticeLife is how long a notice is tried again.
	noticeLife = 24 * time.Hour
	// The pause after a failure is half the age of the notice, within these limits. A server may
	// ask for up to maxRetryAfter.
	minPause      = time.Second
	maxPause      = 5 * time.Minute
	maxRetryAfter = time.Hour
	// closeGrace is the time that Close leaves for ending a lease.
	closeGrace = time.Second
)

type noticeKey struct {
	account mailbox.AccountID
	device  string
}

// changeNotice changes a notice in the store, and sets its timer.
func (s *Service) changeNotice(ctx context.Context, key noticeKey, change func(*notice)) error {
	var changed notice
	err := update(ctx, s, noticeEntry, key.account, key.device, func(n *notice) bool {
		change(n)
		changed = *n
		return n.Changes > 0
	})
	if err == nil && changed.Changes > 0 {
		s.schedule(key, changed.wait())
	}
	return err
}

// adopt sends the notices whose node has stopped, or has failed to reach the store.
func (s *Service) adopt() error {
	for e, err := range s.o.Entries.EachEntry(s.ctx, noticeEntry) {
		if err != nil {
			return err
		}
		n, err := decode[notice](e.Value)
		if err == nil && n.wait() < 0 {
			s.schedule(noticeKey{e.Account, e.Key}, 0)
		}
	}
	return nil
}

// schedule sets the timer of a notice. A timer that is early or needless does no harm, since the
// store decides.
func (s *Service) schedule(key noticeKey, wait time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if old := s.timers[key]; old != nil {
		old.Stop()
	}
	var t *time.Timer
	t = time.AfterFunc(wait, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.timers[key] != t || s.ctx.Err() != nil {
			return
		}
		delete(s.timers, key)
		s.running.Go(func() {
			err := s.attempt(key)
			s.logFailure(err, "cannot change a waiting notice in the store")
		})
	})
	s.timers[key] = t
}

// attempt leases a notice if it is due, sends it, and records the result.
func (s *Service) attempt(key noticeKey) error {
	var leased notice
	err := s.changeNotice(s.ctx, key, func(n *notice) {
		leased = notice{}
		if n.wait() <= 0 {
			n.Held = time.Now().Add(leaseTime)
			leased = *n
		}
	})
	if err != nil || leased.Changes == 0 {
		return err
	}
	pause, retry := s.deliver(key, &leased)
	ctx := s.ctx
	if ctx.Err() != nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), closeGrace)
		defer cancel()
	}
	return s.changeNotice(ctx, key, func(n *notice) {
		switch {
		case n.ID != leased.ID: // the lease has ended, and another node has sent the notice
		case retry:
			n.Held = time.Now().Add(pause)
		default:
			n.remove(&leased, time.Now())
		}
	})
}

// deliver sends a notice if its device may have it. It reports whether to try again, and when.
func (s *Service) deliver(key noticeKey, n *notice) (pause time.Duration, retry bool) {
	d, allowed, err := s.recipient(key, n)
	if err == nil && !allowed {
		s.failures.record(key, &d, nil)
		return 0, false
	}
	if err == nil {
		p := payload{id: n.ID, title: n.title(), text: n.text(), folders: slices.Sorted(maps.Keys(n.Folders))}
		err = s.tokens.send(s.ctx, &d, func() error { return s.send(s.ctx, &d, p) })
		s.noteAnswer(s.ctx, key.account, &d, err)
	}
	if err == nil {
		s.failures.record(key, &d, nil)
		s.count(&d, resultSent)
		return 0, false
	}
	if s.ctx.Err() != nil {
		return 0, true // another node takes over at once
	}
	result, pause := classify(err, &d, time.Since(n.Since))
	if result == resultGone {
		s.removeGone(key, &d, err)
	} else {
		s.failures.record(key, &d, err)
	}
	s.count(&d, result)
	due, skipped := s.lines.Due(d.Server + " " + result)
	if due {
		s.o.Log.Warn().Err(err).
			Str("user", d.User).Str("device", key.device).Str("kind", d.Kind).Str("server", d.Server).
			Str("result", result).Int("and_before", skipped).
			Msg("a notice was not sent")
	}
	return pause, result == resultDelayed
}

// removeGone removes a device that Apple no longer knows, unless it has registered again meanwhile.
func (s *Service) removeGone(key noticeKey, gone *Device, answer error) {
	refused, _ := errors.AsType[*refusal](answer)
	err := s.removeDevices(s.ctx, key.account, func(d Device) bool { return d.ID == gone.ID && refused.unregisters(&d) })
	s.logFailure(err, "cannot remove a device")
	s.failures.record(key, gone, nil)
}

// recipient returns the device of a notice, and whether it may have the notice. After an error that
// is unknown, so the notice must wait.
func (s *Service) recipient(key noticeKey, n *notice) (d Device, allowed bool, err error) {
	ctx, cancel := context.WithTimeout(s.ctx, checkTimeout)
	defer cancel()
	d, err = s.device(ctx, key.account, key.device)
	if errors.Is(err, errNoDevice) {
		return d, false, nil
	}
	if err != nil || !d.active() || !s.offers(&d) {
		return d, false, err
	}
	u, err := s.checkUser(ctx, key.account, d.User)
	if errors.Is(err, errLocked) || errors.Is(err, errRemoved) {
		return d, false, nil
	}
	if err != nil || d.ended(&u) {
		return d, false, err
	}
	valid, err := s.checkSource(ctx, key.account, d)
	if !valid {
		return d, false, err
	}
	if !u.OnUpstream() || n.Verified {
		return d, true, nil
	}
	err = s.checkInbox(ctx, &u)
	if err != nil {
		return d, false, err
	}
	checked, err := s.device(ctx, key.account, key.device)
	return d, checked.active(), err
}

// The values of Outcome.Result.
const (
	resultSent    = "sent"
	resultDelayed = "delayed" // for another attempt
	resultFailed  = "failed"
	resultGone    = "gone" // Apple no longer knows the device
)

// classify returns the result of a failed attempt, and the pause before the next one.
func classify(err error, d *Device, age time.Duration) (result string, pause time.Duration) {
	pause = min(max(age/2, minPause), maxPause)
	refused, answered := errors.AsType[*refusal](err)
	switch {
	case answered && refused.unregisters(d):
		return resultGone, 0
	case answered && !refused.temporary(), age > noticeLife:
		return resultFailed, 0
	case answered:
		return resultDelayed, max(pause, min(refused.retryAfter, maxRetryAfter))
	}
	return resultDelayed, pause
}

// An Outcome is a kind of device and the result of an attempt: sent, delayed, failed or gone.
type Outcome struct{ Kind, Result string }

func (s *Service) count(d *Device, result string) {
	if d.Kind == "" { // the store has not returned the device
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.counts[Outcome{d.Kind, result}]++
}

// Stats counts this node's attempts to send notices.
func (s *Service) Stats() map[Outcome]uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.counts)
}
