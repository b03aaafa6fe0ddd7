package node

import (
	"os"

	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/internal/config"
)

func delivery(c *config.Config) eventbus.Delivery {
	switch c.EventBus.Delivery {
	case "sync":
		return eventbus.Sync
	case "async":
		return eventbus.Async
	}
	return eventbus.Mixed
}

func hostname(c *config.Config) (string, error) {
	if c.Server.Hostname != "" {
		return c.Server.Hostname, nil
	}
	name, err := os.Hostname()
	return name, atKey("server.hostname is empty and the system has none", err)
}

// mapped returns the results of f for the items of a list. The result is never nil.
func mapped[In, Out any](list []In, f func(In) Out) []Out {
	out := make([]Out, len(list))
	for i, item := range list {
		out[i] = f(item)
	}
	return out
}
