package eventbus_test

import (
	"context"
	"fmt"

	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/mailbox"
)

// A listener gets only the events of the account for which it has registered.
func Example() {
	bus := eventbus.New(eventbus.Options{})
	defer bus.Close(context.Background())
	alice := mailbox.AccountID{1}
	bob := mailbox.AccountID{2}

	listener := &eventbus.Listener{
		Scope:    eventbus.Account,
		Delivery: eventbus.Sync,
		Handle: func(events []mailbox.Event) error {
			for _, e := range events {
				fmt.Println("created:", e.Name)
			}
			return nil
		},
	}
	registration := bus.Listen(listener, eventbus.AccountKey(alice))
	defer registration.Close()

	bus.Publish([]mailbox.Event{
		{Kind: mailbox.EventCreated, Account: alice, Name: "Invoices"},
		{Kind: mailbox.EventCreated, Account: bob, Name: "Travel"},
	})

	// Output: created: Invoices
}
