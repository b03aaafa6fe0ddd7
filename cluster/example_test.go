package cluster_test

import (
	"context"
	"fmt"
	"log"

	"github.com/starling-mail/starling/cluster"
	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/mailbox"
)

// An event that is published on one node reaches a listener on another.
func Example() {
	ctx := context.Background()
	key := cluster.NewKey()
	start := func(name string, join ...string) (*cluster.Node, *eventbus.Bus) {
		bus := eventbus.New(eventbus.Options{})
		node, err := cluster.New(cluster.Options{
			Name:     name,
			Cluster:  "example",
			Keys:     []cluster.Key{key},
			Gossip:   "127.0.0.1:0",
			Stream:   "127.0.0.1:0",
			Lanes:    cluster.Streams,
			Join:     join,
			Receiver: bus,
			// Peers lists only nodes that answer requests.
			Answer: func(context.Context, string, []byte) ([]byte, error) { return nil, nil },
		})
		if err != nil {
			log.Fatal(err)
		}
		bus.Connect(node)
		if err := node.Start(ctx); err != nil {
			log.Fatal(err)
		}
		return node, bus
	}

	first, firstBus := start("n1")
	defer first.Close(ctx)
	joined := first.Peers().Changed()
	second, secondBus := start("n2", first.GossipAddress().String())
	defer second.Close(ctx)
	<-joined

	names := make(chan string, 1)
	secondBus.Listen(&eventbus.Listener{
		Scope:    eventbus.Cluster,
		Delivery: eventbus.Sync,
		Handle: func(events []mailbox.Event) error {
			names <- events[0].Name
			return nil
		},
	})
	firstBus.Publish([]mailbox.Event{{Kind: mailbox.EventCreated, Account: mailbox.AccountID{1}, Name: "Invoices"}})
	fmt.Println("created on n1, seen on n2:", <-names)

	// Output: created on n1, seen on n2: Invoices
}
