package director

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/base/atomicfile"
)

// runLink sends the questions of a link, and renews its consents.
func (d *Director) runLink(ctx context.Context, l *link) {
	for ctx.Err() == nil {
		now := d.now()
		d.mu.Lock()
		if l.removed {
			d.mu.Unlock()
			return
		}
		select {
		case <-l.wake: // this request has all that is due, so no empty one must follow
		default:
		}
		x := d.request(now, l)
		timeout := d.rpcTimeout()
		if l.session != 0 {
			timeout = min(timeout, time.Duration(l.until-now))
		}
		d.mu.Unlock()

		r := d.askVoter(ctx, l.name, x.request, timeout)

		now = d.now()
		d.mu.Lock()
		d.receive(now, l, x, r)
		d.expiry.Store(int64(d.expire(now)))
		wait, wake := d.renewInterval(), l.wake
		switch {
		case r == nil && l.bit != 0: // questions do not make the node try again immediately
			wait, wake = d.retryInterval(), nil
		case r != nil && l.session == 0: // the voter gives no consents yet
			wait = d.retryInterval()
		case len(l.queue) > 0:
			wait = 0
		}
		d.mu.Unlock()
		sleep(ctx, wait, wake)
	}
}

// sleep waits for the time, for a value from wake or for the end of ctx.
func sleep(ctx context.Context, d time.Duration, wake <-chan struct{}) {
	if d <= 0 {
		return // in a synctest bubble, timers that are already due can crash the race detector
	}
	select {
	case <-ctx.Done():
	case <-wake:
	case <-time.After(d):
	}
}

// The times of a link are fractions of the lease, so that several renewals in a row can fail before
// the consents expire. d.mu is held.
func (d *Director) renewInterval() time.Duration { return d.lease / 4 }
func (d *Director) rpcTimeout() time.Duration    { return d.lease / 8 }
func (d *Director) retryInterval() time.Duration { return d.lease / 32 }

// askVoter returns the reply of a node's voter, or nil.
func (d *Director) askVoter(ctx context.Context, name string, q request, timeout time.Duration) *reply {
	var r reply
	var err error
	if name == d.self {
		r, err = d.vote(&q)
	} else {
		r, err = d.askRemoteVoter(ctx, name, q, timeout)
	}
	if err != nil {
		return nil
	}
	return &r
}

func (d *Director) askRemoteVoter(ctx context.Context, name string, q request, timeout time.Duration) (reply, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	b, err := d.o.Peers.Ask(ctx, name, q.bytes())
	if err != nil {
		return reply{}, err
	}
	return parseReply(b, &q)
}

// vote lets this node's voter answer a request.
func (d *Director) vote(q *request) (reply, error) {
	now := d.now()
	d.voting.Lock()
	defer d.voting.Unlock()
	r, err := d.voter.answer(now, q)
	promised := d.voter.promised(now)
	if err != nil || promised == d.saved || d.o.LeaseFile == "" {
		return r, err
	}
	if err := atomicfile.Write(d.o.LeaseFile, []byte(promised.String()+"\n"), 0o600); err != nil {
		if promised > max(d.saved, d.voter.own.Lease+d.voter.own.Pause) {
			return reply{}, err // after a restart, the voter would vote too early
		}
		d.o.Log.Error().Err(err).
			Msg("cannot save the voter's lease: do not shorten director.lease with the next restart")
	}
	d.saved = promised
	return r, nil
}

// readLease returns the longest lease and pause that the voter has promised before its restart.
func readLease(file string) (time.Duration, error) {
	b, err := os.ReadFile(file)
	if file == "" || errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	} else if err != nil {
		return 0, err
	}
	promised, err := time.ParseDuration(strings.TrimSpace(string(b)))
	if err != nil {
		return 0, fmt.Errorf("%s is damaged: %w; delete it when this node has been stopped for longer than "+
			"director.lease", file, err)
	}
	return promised, nil
}
