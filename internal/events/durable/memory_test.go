package durable_test

import (
	"context"
	"testing"

	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/eventbus/codec"
	"github.com/starling-mail/starling/eventbus/eventbustest"
	"github.com/starling-mail/starling/internal/events/durable"
	"github.com/starling-mail/starling/internal/events/durable/durabletest"
	"github.com/starling-mail/starling/internal/mailstore/memory"
	"github.com/starling-mail/starling/mailbox"
)

// TestMemory runs the suite in fake time, with the default times.
func TestMemory(t *testing.T) {
	durabletest.RunFake(t, func(t *testing.T) durabletest.Nodes { return inMemory(t, nil) })
}

// inMemory returns three nodes over one store in memory.
func inMemory(t *testing.T, hook memory.Hook) (n durabletest.Nodes) {
	world := memory.New(memory.Options{})
	for range 3 {
		bus := eventbus.New(eventbus.Options{})
		s := world.Open(memory.Node{Publish: func(events []mailbox.Event) { bus.Publish(events) }, Hook: hook})
		t.Cleanup(func() {
			s.Close()
			bus.Close(context.Background())
		})
		n.Buses, n.Stores = append(n.Buses, bus), append(n.Stores, s)
	}
	eventbustest.Mesh(t, codec.MessagePack, n.Buses...)
	n.Options = durable.Options{}
	return n
}
