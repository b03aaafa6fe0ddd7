package imapserver

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// TestSortQueue: commands that sort messages at the same time never use more than the limit, and
// those that give up leave nothing behind.
func TestSortQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		const limit = 1000
		var q sortQueue
		var used, done atomic.Int64
		var commands sync.WaitGroup
		for i := range 300 {
			r := rand.New(rand.NewPCG(uint64(i), 1))
			bytes, user := r.Int64N(2*limit), mailbox.AccountID{byte(r.IntN(5))}
			ctx, stop := context.WithTimeout(t.Context(), time.Duration(r.IntN(60))*time.Second)
			defer stop()
			commands.Go(func() {
				end, err := q.wait(ctx, user, bytes, limit)
				if err != nil {
					return
				}
				bytes = min(bytes, limit/2)
				if now := used.Add(bytes); now > limit {
					t.Errorf("%d bytes are used", now)
				}
				time.Sleep(time.Second)
				used.Add(-bytes)
				done.Add(1)
				end()
			})
		}
		commands.Wait()
		if q.used != 0 || len(q.users) > 0 || len(q.waiting) > 0 || done.Load() < 60 {
			t.Errorf("%+v after %d commands", &q, done.Load())
		}
	})
}

// TestSortQueueIsFair: the many commands of one user delay no other user.
func TestSortQueueIsFair(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		var q sortQueue
		run := func(user byte) {
			end, err := q.wait(t.Context(), mailbox.AccountID{user}, 900, 1000)
			if err != nil {
				t.Error(err)
				return
			}
			time.Sleep(time.Second)
			end()
		}
		var busy sync.WaitGroup
		for range 50 {
			busy.Go(func() { run(1) })
			busy.Go(func() { run(2) })
		}
		synctest.Wait()
		began := time.Now()
		run(3)
		if took := time.Since(began); took > 2*time.Second {
			t.Errorf("the command of another user took %v", took)
		}
		busy.Wait()
	})
}
