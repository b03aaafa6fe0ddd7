package admission

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// A processor runs one piece of work at a time, in the order of their arrival.
type processor struct {
	busy     chan struct{}
	runnable atomic.Int64
}

func (p *processor) measure() load { return load{processors: 1, runnable: int(p.runnable.Load())} }

func (p *processor) newQueue() *Queue {
	q := New()
	q.cores.limit = 1
	q.measure = p.measure
	return q
}

func (p *processor) work(d time.Duration) {
	p.runnable.Add(1)
	p.busy <- struct{}{}
	time.Sleep(d)
	<-p.busy
	p.runnable.Add(-1)
}

// TestCompletedLoginsDoNotFall offers a simulated processor multiples of its capacity.
func TestCompletedLoginsDoNotFall(t *testing.T) {
	const (
		pieces   = 5 // of each step
		piece    = 400 * time.Microsecond
		cost     = 2 * pieces * piece
		patience = 2 * time.Second
		duration = 4 * time.Second
		capacity = int64(duration / cost)
	)
	for _, load := range []time.Duration{1, 3, 10} {
		synctest.Test(t, func(t *testing.T) {
			cpu := &processor{busy: make(chan struct{}, 1)}
			q := cpu.newQueue()
			var completed atomic.Int64
			logIn := func() {
				arrived := time.Now()
				gone := func() bool { return time.Since(arrived) > patience }
				for _, step := range []Step{FirstStep, LaterStep} {
					done, err := q.Await(WithClient(t.Context(), gone), step, time.Minute)
					if err != nil {
						return
					}
					for range pieces {
						cpu.work(piece)
					}
					done()
				}
				if !gone() {
					completed.Add(1)
				}
			}
			var clients sync.WaitGroup
			defer clients.Wait()
			for range duration / cost * load {
				clients.Go(logIn)
				time.Sleep(cost / load)
			}
			if got := completed.Load(); got < capacity*95/100 {
				t.Errorf("load %d: %d logins of %d", load, got, capacity)
			}
			if overloaded := load > 1; (q.Overdue() > 0) != overloaded {
				t.Errorf("load %d: %d are overdue", load, q.Overdue())
			}
			began := time.Now()
			cpu.work(piece)
			if took := time.Since(began); took > 2*slotsPerCore*piece {
				t.Errorf("load %d: a connected client has waited for %v", load, took)
			}
		})
	}
}

// newFull returns a Queue whose slots are all taken, and a function that frees one.
func newFull(t *testing.T, spareTime bool) (q *Queue, free func()) {
	cpu := new(processor)
	if !spareTime {
		cpu.runnable.Add(1)
	}
	q = cpu.newQueue()
	for range slotsPerCore {
		free, _ = q.Await(t.Context(), FirstStep, 0)
	}
	return q, free
}

func TestWaitBesideStepsThatHang(t *testing.T) {
	for name, c := range map[string]struct {
		spareTime, hungUp bool
		wait              time.Duration
	}{
		"an idle node":             {spareTime: true, wait: tick},
		"a script at an idle node": {spareTime: true, hungUp: true, wait: tick},
		"a busy node":              {wait: busyTicks * tick},
	} {
		synctest.Test(t, func(t *testing.T) {
			q, _ := newFull(t, c.spareTime)
			began := time.Now()
			_, err := q.Await(WithClient(t.Context(), func() bool { return c.hungUp }), LaterStep, 0)
			if err != nil || time.Since(began) != c.wait {
				t.Errorf("%s: %v after %v", name, err, time.Since(began))
			}
		})
	}
}

func TestBegunLoginsGoFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q, free := newFull(t, false)
		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := q.Await(canceled, LaterStep, 0); !errors.Is(err, context.Canceled) {
			t.Errorf("at shutdown: %v", err)
		}
		var order []int
		for i, step := range []Step{FirstStep, LaterStep, FirstStep, LaterStep} {
			go func() {
				done, _ := q.Await(t.Context(), step, 0)
				order = append(order, i)
				done()
			}()
			synctest.Wait()
		}
		free()
		synctest.Wait()
		if !slices.Equal(order, []int{1, 3, 0, 2}) {
			t.Errorf("order %v", order)
		}
	})
}

func TestSpareTimeFollowsTheRuntime(t *testing.T) {
	q := New()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	cores := runtime.GOMAXPROCS(0)
	for range slotsPerCore * cores {
		go func() {
			for ctx.Err() == nil {
				runtime.Gosched()
			}
		}()
	}
	testwait.Until(t, "busy processors", func() bool { return !q.measure().hasSpareTime(cores) })
	stop()
	testwait.Until(t, "spare time", func() bool { return q.measure().hasSpareTime(cores) })
}

func TestDepartedClientsLeaveBeforeTheirTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const clients = 200
		q := NewCPUBound(0) // admits nobody
		var left atomic.Int64
		for i := range clients {
			go func() {
				_, err := q.Await(WithClient(t.Context(), func() bool { return i%2 == 1 }), FirstStep, 0)
				if errors.Is(err, ErrLeft) {
					left.Add(1)
				}
			}()
			synctest.Wait()
		}
		time.Sleep(DepartureGrace + 2*clients*tick)
		if left.Load() != clients/2 || q.Overdue() != clients/2 {
			t.Errorf("%d have left, and %d wait", left.Load(), q.Overdue())
		}
	})
}

// TestRefusalsAreSpread: refused clients return at once, and must not do so all together. None is refused early.
func TestRefusalsAreSpread(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const (
			clients = 3000
			limit   = time.Minute
		)
		q := NewCPUBound(0)
		var refused [2 * limit / time.Second]atomic.Int64 // by second
		var waiting sync.WaitGroup
		began := time.Now()
		for range clients {
			waiting.Go(func() {
				_, err := q.Await(t.Context(), FirstStep, limit)
				if errors.Is(err, ErrOverloaded) {
					refused[time.Since(began)/time.Second].Add(1)
				}
			})
		}
		waiting.Wait()
		for second := range refused {
			count := refused[second].Load()
			if second < 60 && count > 0 || count > clients*3/4 {
				t.Errorf("%d refusals in second %d", count, second)
			}
		}
	})
}

func TestUrgentWorkGoesBeforeLogins(t *testing.T) {
	const urgentWork = 100 * time.Millisecond
	for name, c := range map[string]struct {
		overloaded, spareTime bool
		work                  time.Duration
		wait                  time.Duration // of a login that arrives meanwhile
	}{
		"a calm node":                     {work: urgentWork},
		"an overloaded node":              {overloaded: true, work: urgentWork, wait: urgentWork},
		"work that waits for the network": {overloaded: true, spareTime: true, work: urgentWork, wait: tick},
		"work that hangs on a busy node":  {overloaded: true, work: time.Hour, wait: maxPriority},
	} {
		synctest.Test(t, func(t *testing.T) {
			cpu := new(processor)
			if !c.spareTime {
				cpu.runnable.Add(1)
			}
			q := cpu.newQueue()
			if c.overloaded {
				old := &Turn{queue: q, ctx: t.Context(), step: FirstStep, arrived: time.Now().Add(-standingWait), wake: func(*Turn) {}}
				old.element = q.waiting[FirstStep].PushBack(old)
			}
			began := time.Now()
			time.AfterFunc(c.work, q.Prioritize())
			_, err := q.Await(t.Context(), LaterStep, 0)
			if err != nil || time.Since(began) != c.wait {
				t.Errorf("%s: %v after %v", name, err, time.Since(began))
			}

			time.Sleep(c.work)
			began = time.Now()
			q.Await(t.Context(), LaterStep, 0)
			if time.Since(began) > 0 {
				t.Errorf("%s: a later login has waited for %v", name, time.Since(began))
			}
		})
	}
}

func TestStepsThatWaitLoseTheirSlots(t *testing.T) {
	for _, spareTime := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			q, _ := newFull(t, spareTime)
			time.Sleep(time.Second)
			began := time.Now()
			for range 100 {
				done, _ := q.Await(t.Context(), LaterStep, 0)
				Release(WithSlot(t.Context(), done))
			}
			if took := time.Since(began); took > 0 {
				t.Errorf("spare time %v: other steps have waited for %v", spareTime, took)
			}
		})
	}
}
