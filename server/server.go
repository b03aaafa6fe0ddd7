package server

import (
	"context"
	"fmt"
	"os"

	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/node"
	"github.com/starling-mail/starling/internal/telemetry/serverlog"
	"github.com/starling-mail/starling/mailbox"
)

// A Node is a node that Run has started. Any goroutine may use it until Run returns.
type Node struct{ server *node.Server }

// Run runs a node from a configuration file until ctx ends, and then shuts it down cleanly. Like
// "imapd serve", it logs to standard error, and reloads the file on SIGHUP. It leaves SIGINT, SIGTERM
// and GOMAXPROCS to the program.
//
// Run calls started once, before the node serves clients and accepts mail. If started returns an
// error, the node stops and Run returns the error.
//
// The shutdown waits for the listeners, at most server.grace_period, or server.shutdown_timeout if that
// is set. A call that still hangs then is logged and left behind.
func Run(ctx context.Context, file string, started func(*Node) error) error {
	c, err := config.Load(file)
	if err != nil {
		return err
	}
	log, level := serverlog.New(os.Stderr, c.Server)
	o := node.Options{
		File:      file,
		Log:       log,
		SetLevel:  level.Set,
		Listeners: true,
	}
	return node.Serve(ctx, c, o, func(s *node.Server) error { return started(&Node{server: s}) })
}

// Listen registers l until the registration is closed or the node stops. The scope eventbus.Account
// needs the name of a user, and eventbus.Mailbox also that of a mailbox, with "/" as the separator.
// Names that the scope does not need must be empty. In the built-in store, both must exist. ctx only
// limits looking them up. A program may call Listen at any time while Run is running.
//
// Each registration is independent: if l has several, their calls may overlap. Only the writes to
// this node's built-in store wait for a synchronous listener; it gets all other events from a queue.
// A synchronous listener must return quickly, and must not change mail.
func (n *Node) Listen(ctx context.Context, l *eventbus.Listener, user, mailboxName string) (*eventbus.Registration, error) {
	registration, err := n.server.Listen(ctx, l, user, mailboxName)
	if err != nil {
		return nil, fmt.Errorf("register the listener %q: %w", l.Name, err)
	}
	return registration, nil
}

// Names returns the names of an event's user and mailbox. A name is empty if the event has no mailbox,
// or if the name is not known any more. Handlers may call Names. It may read the built-in store.
func (n *Node) Names(ctx context.Context, e mailbox.Event) (user, mailboxName string, err error) {
	return n.server.EventNames(ctx, e)
}
