package node

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"syscall"

	"github.com/starling-mail/starling/internal/config"
)

// Serve starts a node, runs it until ctx ends, and closes it. SIGHUP reloads the configuration. started
// is called before the first client is served; its error stops the node.
func Serve(ctx context.Context, c *config.Config, o Options, started func(*Server) error) (err error) {
	for _, w := range config.Exposed(o.File) {
		o.Log.Warn().Str("key", w.Key).Msg(w.Problem)
	}
	hangup := make(chan os.Signal, 1)
	signal.Notify(hangup, syscall.SIGHUP) // before Start, which may wait long for the store
	defer signal.Stop(hangup)
	// Otherwise the process would die, without BYE, when the reader of its log goes away.
	brokenPipe := make(chan os.Signal, 1)
	signal.Notify(brokenPipe, syscall.SIGPIPE)
	defer signal.Stop(brokenPipe)

	s, err := Start(ctx, c, o)
	if errors.Is(err, ErrStopped) {
		return nil
	}
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	err = started(s)
	if err != nil {
		return err
	}
	return s.Run(ctx, hangup)
}
