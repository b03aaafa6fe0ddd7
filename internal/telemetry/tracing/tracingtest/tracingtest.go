// Package tracingtest records traces for the tests of packages with traced connections.
package tracingtest

import (
	"crypto/rand"
	"encoding/json"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/telemetry/tracing"
)

// T is the part of testing.TB that a Recording needs.
type T interface {
	Helper()
	Fatalf(format string, args ...any)
}

// NewHub returns a Hub that normalises names to lower case.
func NewHub() *tracing.Hub {
	return tracing.NewHub(zerolog.Nop(), func(name string) (string, error) { return strings.ToLower(name), nil })
}

// A Recording is a trace on one Hub. It sends the requests that other nodes send.
type Recording struct {
	t    T
	hub  *tracing.Hub
	id   string
	spec tracing.Spec
	text strings.Builder
}

// Start starts a trace.
func Start(t T, hub *tracing.Hub, spec tracing.Spec) *Recording {
	t.Helper()
	spec.Duration = time.Hour
	r := &Recording{t: t, hub: hub, id: rand.Text(), spec: spec}
	r.poll(false)
	return r
}

// Text returns the lines so far, each in a form such as "client > a NOOP". The marks are those of
// "imapd trace".
func (r *Recording) Text() string {
	r.t.Helper()
	r.poll(false)
	return r.text.String()
}

// Stop ends the trace, and returns all its lines as Text does.
func (r *Recording) Stop() string {
	r.t.Helper()
	r.poll(true)
	return r.text.String()
}

func (r *Recording) poll(last bool) {
	r.t.Helper()
	request, _ := json.Marshal(map[string]any{"id": r.id, "spec": r.spec, "last": last})
	answer, err := r.hub.Answer("", request)
	var reply struct{ Lines []tracing.Line }
	if err == nil {
		err = json.Unmarshal(answer, &reply)
	}
	if err != nil {
		r.t.Fatalf("poll the trace: %v", err)
	}
	for _, l := range reply.Lines {
		side, _, _ := strings.Cut(l.Connection, "-")
		r.text.WriteString(side + " " + l.Mark() + " " + l.Text + "\n")
	}
}

// Shows fails the test unless a trace has lines that begin like those of want, in this order.
// Indentation in want is ignored.
func Shows(t T, trace, want string) {
	t.Helper()
	rest := "\n" + trace
	for line := range strings.Lines(strings.TrimSpace(want)) {
		var found bool
		_, rest, found = strings.Cut(rest, "\n"+strings.TrimSpace(line))
		if !found {
			t.Fatalf("the trace lacks %q at its place:\n%s", strings.TrimSpace(line), trace)
		}
	}
}

// Hides fails the test if a trace has one of the texts, in any letter case.
func Hides(t T, trace string, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if strings.Contains(strings.ToLower(trace), strings.ToLower(text)) {
			t.Fatalf("the trace has %q:\n%s", text, trace)
		}
	}
}
