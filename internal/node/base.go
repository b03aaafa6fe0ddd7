package node

import (
	"path/filepath"
	"sync/atomic"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/events/eventlisteners"
	"github.com/starling-mail/starling/internal/frontend"
	"github.com/starling-mail/starling/mailbox"
)

// A base has what all stages of a node use.
type base struct {
	log       zerolog.Logger
	config    atomic.Pointer[config.Config] // the effective configuration, which a reload replaces
	secrets   secretHolders
	bus       *eventbus.Bus
	frontends frontend.Set // counts and drains the clients of all listeners, and records how they fare

	eventListeners *eventlisteners.Set // those of Server.Listen
	ownListeners   bool                // see Options.Listeners
	addressFile    string              // keeps the known addresses of users over a restart

	// server is for the few callbacks of an early stage that need a later one, such as the answers
	// to other nodes. It is nil until all stages are built, and always nil in a subcommand.
	server atomic.Pointer[Server]

	observeSQL func(sql string, steps int) // see Options
}

func newBase(c *config.Config, log zerolog.Logger) *base {
	b := &base{
		log: log,
		bus: eventbus.New(eventbus.Options{Delivery: delivery(c), QueueLimit: c.EventBus.QueueLimit, Log: log}),
	}
	b.eventListeners = eventlisteners.New(eventlisteners.Options{
		Bus:        b.bus,
		Delivery:   delivery(c),
		QueueLimit: c.EventBus.QueueLimit,
		Log:        log,
	})
	b.addressFile = filepath.Join(c.Server.DataDir, "known-addresses")
	b.config.Store(c)
	return b
}

// subscribe makes the bus call handle with the events of all accounts. lost may be nil.
func (b *base) subscribe(name string, delivery eventbus.Delivery, handle func([]mailbox.Event), lost func()) *eventbus.Registration {
	return b.bus.Listen(&eventbus.Listener{
		Name:     name,
		Scope:    eventbus.AllAccounts,
		Delivery: delivery,
		Lost:     lost,
		Handle: func(events []mailbox.Event) error {
			handle(events)
			return nil
		},
	})
}
