package eventlisteners

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/mailbox"
)

const (
	queueLimit = 5
	stopLimit  = time.Minute
)

// A testProgram has one listener, whose Handle hangs until resume is called.
type testProgram struct {
	*Set
	t            *testing.T
	bus          *eventbus.Bus
	registration *eventbus.Registration
	resume       func()
	calls        chan string
}

// inEachMode runs a test with each delivery of the node and of the listener.
func inEachMode(t *testing.T, test func(p *testProgram, isSync bool)) {
	for _, ofNode := range []eventbus.Delivery{eventbus.Mixed, eventbus.Sync, eventbus.Async} {
		for _, ofListener := range []eventbus.Delivery{eventbus.Mixed, eventbus.Sync} {
			t.Run(fmt.Sprint(ofNode, ofListener), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					p := newTestProgram(t, ofNode, ofListener)
					defer p.resume()
					test(p, cmp.Or(ofNode, ofListener) == eventbus.Sync)
				})
			})
		}
	}
}

func newTestProgram(t *testing.T, ofNode, ofListener eventbus.Delivery) *testProgram {
	resumed := make(chan struct{})
	p := &testProgram{t: t, calls: make(chan string, 100), resume: sync.OnceFunc(func() { close(resumed) })}
	p.bus = eventbus.New(eventbus.Options{Delivery: ofNode, QueueLimit: queueLimit})
	p.Set = New(Options{Bus: p.bus, Delivery: ofNode, QueueLimit: queueLimit})
	l := &eventbus.Listener{Name: "index", Delivery: ofListener}
	l.Lost = func() { p.calls <- "Lost" }
	l.Compare = func() { p.calls <- "Compare" }
	l.Handle = func(events []mailbox.Event) error {
		<-resumed
		for _, e := range events {
			switch e.Name {
			case "error":
				return errors.New("no database")
			case "panic":
				panic("a bug")
			}
			p.calls <- e.Name
		}
		return nil
	}
	p.registration = p.Listen(l, Filter{Scope: eventbus.Cluster, Skip: func(e mailbox.Event) bool { return e.Name == "skipped" }})
	return p
}

func event(name string) []mailbox.Event {
	return []mailbox.Event{{Kind: mailbox.EventCreated, Name: name}}
}

func (p *testProgram) publish(names ...string) {
	for _, name := range names {
		p.bus.Publish(event(name))
		synctest.Wait()
	}
}

// wantCalls checks the calls that have ended since the last check.
func (p *testProgram) wantCalls(want ...string) {
	p.t.Helper()
	synctest.Wait()
	var got []string
	for len(p.calls) > 0 {
		got = append(got, <-p.calls)
	}
	if !slices.Equal(got, want) {
		p.t.Errorf("got %q, want %q", got, want)
	}
}

func (p *testProgram) wantProblem(want string) {
	p.t.Helper()
	synctest.Wait()
	got := p.Problems()
	if (len(got) == 0) != (want == "") || !strings.Contains(fmt.Sprint(got), want) {
		p.t.Errorf("got %v, want %q", got, want)
	}
}

func TestLossFollowsQueuedEvents(t *testing.T) {
	inEachMode(t, func(p *testProgram, _ bool) {
		p.publish("a", "skipped", "b")
		p.bus.Lost()
		p.bus.Lost()
		p.bus.Receive(event("c"))
		p.bus.Compare()
		p.bus.Lost()
		p.publish("d")
		if queued := p.BusStats().Queued; queued != 3 {
			p.t.Errorf("%d events are queued", queued)
		}
		p.resume()
		p.wantCalls("a", "b", "Lost", "c", "Compare", "d")
		p.wantProblem("")
	})
}

func TestWriteWaitsForSyncListener(t *testing.T) {
	inEachMode(t, func(p *testProgram, isSync bool) {
		start := time.Now()
		time.AfterFunc(time.Hour, p.resume)
		p.PublishWrite(event("a"))
		if waited := time.Since(start); (waited == time.Hour) != isSync {
			p.t.Errorf("the write has waited %v", waited)
		}
	})
}

func TestHangingListenerStarvesNoQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newTestProgram(t, eventbus.Mixed, eventbus.Sync)
		defer p.resume()
		later := &eventbus.Listener{Name: "later"}
		later.Handle = func([]mailbox.Event) error {
			p.calls <- "later"
			return nil
		}
		p.Listen(later, Filter{Scope: eventbus.Cluster, Skip: func(mailbox.Event) bool { return false }})
		go p.PublishWrite(event("a"))
		p.wantCalls("later")
	})
}

func TestOverflow(t *testing.T) {
	inEachMode(t, func(p *testProgram, isSync bool) {
		limit := queueLimit
		if isSync {
			limit = minSyncQueue
		}
		p.publish("a")
		p.bus.Publish(slices.Repeat(event("b"), limit))
		p.wantProblem("")
		p.publish("c", "d")
		p.resume()
		p.wantCalls("a", "Lost", "d")
		p.wantProblem(`"index" is too slow`)
		if got := p.BusStats(); got.Lost != uint64(limit+1) || got.Delivered != 2 || got.Queued != 0 {
			p.t.Errorf("got %+v", got)
		}
		<-time.After(faultWindow)
		p.wantProblem("")
	})
}

func TestListenerThatKeepsUpLosesNothing(t *testing.T) {
	inEachMode(t, func(p *testProgram, _ bool) {
		p.resume()
		for range queueLimit {
			p.bus.Publish(slices.Concat(event("a"), event("b"), event("c")))
			p.wantCalls("a", "b", "c")
		}
		p.wantProblem("")
	})
}

func TestHangsAndFailures(t *testing.T) {
	inEachMode(t, func(p *testProgram, _ bool) {
		p.publish("a")
		p.wantProblem("")
		<-time.After(hangsAfter)
		p.wantProblem(`"index" hangs`)
		p.resume()
		p.wantProblem("")

		p.publish("error", "panic")
		p.bus.Lost()
		p.wantProblem("")
		p.publish("error", "skipped")
		p.wantProblem(`"index" keeps failing. no database`)
		p.publish("b")
		p.wantProblem("")
		if got := p.BusStats(); got.Errors != 3 || got.Panics != 0 {
			p.t.Errorf("got %+v", got)
		}
	})
}

func TestClosedRegistrationGetsNothing(t *testing.T) {
	inEachMode(t, func(p *testProgram, _ bool) {
		p.publish("a", "b")
		p.bus.Lost()
		p.registration.Close()
		p.resume()
		p.wantCalls("a")
		p.wantProblem("")
		if len(p.listeners) > 0 {
			p.t.Error("the listener is not forgotten")
		}
	})
}

func TestStopWaitsForQueue(t *testing.T) {
	inEachMode(t, func(p *testProgram, _ bool) {
		p.publish("a", "b")
		start := time.Now()
		time.AfterFunc(stopLimit/2, p.resume)
		p.BeginStop(stopLimit)
		p.Close()
		p.wantCalls("a", "b")
		if took := time.Since(start); took != stopLimit/2 {
			p.t.Errorf("the stop took %v", took)
		}
	})
}

func TestStopHasOneLimit(t *testing.T) {
	inEachMode(t, func(p *testProgram, _ bool) {
		start := time.Now()
		p.BeginStop(stopLimit)
		p.PublishWrite(event("a"))
		p.BeginStop(stopLimit)
		p.Close()
		if took := time.Since(start); took != stopLimit {
			p.t.Errorf("the stop took %v", took)
		}
		p.publish("b")
		p.resume()
		p.wantCalls("a")
	})
}
