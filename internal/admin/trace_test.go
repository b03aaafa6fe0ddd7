package admin

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/telemetry/tracing"
	"github.com/starling-mail/starling/mailbox"
)

type tracerFunc func(tracing.Spec)

func (f tracerFunc) Trace(_ context.Context, spec tracing.Spec, _ func(tracing.Line)) { f(spec) }

func TestTrace(t *testing.T) {
	s := newService(t)
	trace := func(o Trace) error { return s.Each(t.Context(), o, func(tracing.Line) {}) }
	wantKind(t, trace(Trace{User: "ada", Duration: time.Minute}), mailbox.Cannot) // no server is running

	var got tracing.Spec
	s.Tracer = tracerFunc(func(spec tracing.Spec) { got = spec })
	type unused = Connections
	s.Clients = struct{ unused }{}
	for _, o := range []Trace{
		{Duration: time.Minute},
		{User: "ada"},
		{User: "ada", Duration: 25 * time.Hour},
		{Address: "nowhere", Duration: time.Minute},
	} {
		wantKind(t, trace(o), mailbox.Cannot)
	}

	if _, err := s.Do(t.Context(), NewUser{Name: "ada", Password: "x", Aliases: []string{"countess"}}); err != nil {
		t.Fatal(err)
	}
	err := trace(Trace{User: "Countess", Address: "192.0.2.7", Duration: time.Minute})
	if err != nil || !slices.Equal(got.Names, []string{"ada", "countess"}) || got.Network.String() != "192.0.2.7/32" {
		t.Errorf("%+v, %v", got, err)
	}

	ctx, stop := context.WithCancel(t.Context())
	s.Tracer = tracerFunc(func(tracing.Spec) { stop() })
	wantKind(t, s.Each(ctx, Trace{User: "ada", Duration: time.Minute}, func(tracing.Line) {}), mailbox.Unavailable)
}
