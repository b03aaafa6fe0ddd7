package tracing_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/telemetry/tracing"
	"github.com/starling-mail/starling/internal/telemetry/tracing/tracingtest"
	"github.com/starling-mail/starling/mailbox"
)

// fakeNodes are the answering functions of nodes, by name.
type fakeNodes struct {
	mu      sync.Mutex
	answers map[string]answerFunc
}

type answerFunc func(from string, request []byte) ([]byte, error)

func (n *fakeNodes) set(name string, answer answerFunc) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.answers[name] = answer
}

func (n *fakeNodes) Names() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Sorted(maps.Keys(n.answers))
}

func (n *fakeNodes) Ask(_ context.Context, node string, request []byte) ([]byte, error) {
	n.mu.Lock()
	answer := n.answers[node]
	n.mu.Unlock()
	return answer("origin", request)
}

func failing(kind mailbox.Kind) answerFunc {
	return func(string, []byte) ([]byte, error) { return nil, &mailbox.Error{Kind: kind, Op: "ask"} }
}

// collect starts a trace of alice for a minute. result waits for its end.
func collect(ctx context.Context, nodes *fakeNodes, onLine func()) (result func() []tracing.Line) {
	var lines []tracing.Line
	var running sync.WaitGroup
	running.Go(func() {
		spec := tracing.Spec{Names: []string{"alice"}, Duration: time.Minute, Operator: "uid 7"}
		tracing.Collect(ctx, nodes, spec, func(l tracing.Line) {
			onLine()
			lines = append(lines, l)
		})
	})
	synctest.Wait()
	return func() []tracing.Line {
		running.Wait()
		return lines
	}
}

func byNode(lines []tracing.Line) (text string) {
	for _, l := range lines {
		text += l.Node + " " + l.Text + "\n"
	}
	return text
}

func aliceOn(hub *tracing.Hub) *fakeConn {
	c := newClient(hub, tracing.IMAP)
	c.logIn("alice")
	return c
}

func TestCollect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		a, late := tracing.NewHub(zerolog.New(&log), nil), tracingtest.NewHub()
		nodes := &fakeNodes{answers: map[string]answerFunc{"a": a.Answer, "dead": failing(mailbox.Unavailable), "old": failing(mailbox.Cannot)}}
		result := collect(t.Context(), nodes, func() {})
		nodes.set("late", late.Answer)
		time.Sleep(30*time.Second + time.Millisecond) // longer than a lease
		aliceOn(late).command("1 NOOP")
		time.Sleep(time.Millisecond)
		aliceOn(a).command("2 NOOP")
		time.Sleep(30*time.Second - 3*time.Millisecond)
		aliceOn(a).command("last NOOP")
		text := byNode(result())
		tracingtest.Shows(t, text, `a tracing
			dead not tracing: the node does not answer
			old not tracing: ask: not possible
			late tracing
			late 1 NOOP
			a 2 NOOP
			a last NOOP`)
		if strings.Count(text, "not tracing") != 2 || a.Active() || late.Active() {
			t.Errorf("a node is named twice, or still traces:\n%s", text)
		}
		for _, want := range []string{`"operator":"uid 7","origin":"origin","user":"alice"`, "trace started", `"reason":"finished"`} {
			if !strings.Contains(log.String(), want) {
				t.Errorf("the log lacks %s: %s", want, &log)
			}
		}
	})
}

func TestTraceEndsWithoutPolls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hub := tracingtest.NewHub()
		tracingtest.Start(t, hub, ofUser("alice"))
		c := aliceOn(hub)
		c.command("a NOOP")
		time.Sleep(16 * time.Second)
		if hub.Active() || c.tap() != nil || c.slot.Current() != nil {
			t.Error("the trace has outlived its lease")
		}
	})
}

// TestSlowReader: a client does not wait for a blocked reader, and each missing line is counted.
func TestSlowReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hub := tracingtest.NewHub()
		reading := make(chan struct{})
		nodes := &fakeNodes{answers: map[string]answerFunc{"a": hub.Answer}}
		result := collect(t.Context(), nodes, func() { <-reading })
		c := aliceOn(hub)
		const bursts, burst = 6, 1000 // a queue holds half a burst
		for range bursts {
			for range burst {
				c.tap().Event(strings.Repeat("x", 4000))
			}
			time.Sleep(time.Second)
		}
		time.Sleep(time.Minute)
		if hub.Active() {
			t.Error("the trace does not end while its reader is blocked")
		}
		close(reading)
		var shown, dropped uint64
		for _, l := range result() {
			dropped += l.Dropped
			if strings.HasPrefix(l.Text, "xxx") {
				shown++
			}
		}
		if shown+dropped != bursts*burst || shown == 0 || shown > 2*burst {
			t.Errorf("%d lines are shown, and %d dropped", shown, dropped)
		}
	})
}

func TestLostReply(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hub := tracingtest.NewHub()
		nodes := &fakeNodes{answers: map[string]answerFunc{"a": hub.Answer}}
		ctx, stop := context.WithCancel(t.Context())
		result := collect(ctx, nodes, func() {})
		nodes.set("a", func(from string, request []byte) ([]byte, error) {
			hub.Answer(from, request)
			return nil, errors.New("stream broken")
		})
		aliceOn(hub).command("a NOOP")
		time.Sleep(3 * time.Second)
		nodes.set("a", hub.Answer)
		time.Sleep(3 * time.Second)
		stop()
		tracingtest.Shows(t, byNode(result()), "a not tracing: stream broken\na tracing\na dropped 2 lines")
		if hub.Active() {
			t.Error("the trace outlives its command")
		}
	})
}

func TestRefusedRequests(t *testing.T) {
	hub := tracingtest.NewHub()
	defer hub.Close()
	for _, request := range []string{"{", `{"id":"all","spec":{}}`} {
		if _, err := hub.Answer("", []byte(request)); err == nil {
			t.Errorf("%s is accepted", request)
		}
	}
	hub.Answer("", []byte(`{"id":"over","spec":{"names":["alice"]},"last":true}`))
	if hub.Active() {
		t.Error("a trace runs")
	}
	for i := range 9 {
		_, err := hub.Answer("", fmt.Appendf(nil, `{"id":"%d","spec":{"names":["alice"]}}`, i))
		if (mailbox.KindOf(err) == mailbox.Limit) != (i == 8) {
			t.Errorf("trace %d: %v", i, err)
		}
	}
}
