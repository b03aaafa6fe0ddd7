package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/node"
	"github.com/starling-mail/starling/internal/telemetry/serverlog"
	"github.com/starling-mail/starling/mailbox"
)

// A control is the running server, or the open store if no server runs. A server and a command that
// opens the store both lock the data directory. So they never use the store at the same time.
type control struct {
	*admin.Service
	ctx  context.Context // ends at the first of commandSignals
	stop context.CancelFunc
}

// control opens the control at the first call. It stays open until endControl, at the latest until
// the end of the command.
func (a *app) control() (*control, error) {
	if a.opened != nil {
		return a.opened, nil
	}
	ctx, stop := signal.NotifyContext(context.Background(), commandSignals()...)
	context.AfterFunc(ctx, stop) // a second signal ends the process
	var s *admin.Service
	c, err := a.config()
	if err == nil {
		s, err = openControl(ctx, c, a)
	} else {
		s, err = a.dialDespite(ctx, err)
	}
	if err != nil {
		stop()
		return nil, err
	}
	a.warnIfSilent(ctx, s, silenceWarning)
	a.opened = &control{s.ForCommand(&a.subjects), ctx, stop}
	return a.opened, nil
}

// commandSignals returns the signals that end a command cleanly.
func commandSignals() []os.Signal {
	signals := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) { // as by nohup
		signals = append(signals, syscall.SIGHUP)
	}
	return signals
}

// silenceWarning is the time after which a command says that the server has not answered.
const silenceWarning = 10 * time.Second

// warnIfSilent warns of a server that does not answer a trivial request. The commands themselves have
// no time limit, because some of them take hours.
func (a *app) warnIfSilent(ctx context.Context, s *admin.Service, limit time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	_, err := s.Do(ctx, admin.DrainDefaults{})
	if errors.Is(err, context.DeadlineExceeded) {
		fmt.Fprintf(a.stderr, "imapd: warning: %v\nThe command keeps waiting.\n", noAnswerError(limit))
	}
}

// dialDespite connects to the running server although the configuration has faults: operators edit it
// during incidents. If no server runs, it returns the faults.
func (a *app) dialDespite(ctx context.Context, faults error) (*admin.Service, error) {
	dataDir, socket, err := config.ServerPaths(a.configFile)
	if err != nil {
		return nil, faults
	}
	client, err := admin.Dial(ctx, socket)
	if errors.Is(err, fs.ErrPermission) { // probably also the reason for the faults
		return nil, fmt.Errorf("%w\nRun imapd as root, or as the server's user, who needs access to %s", err, dataDir)
	}
	if err != nil {
		return nil, faults
	}
	fmt.Fprintf(a.stderr, "imapd: warning: %v\nThe server runs with the settings that it had before.\n", faults)
	return client.Service, nil
}

func (a *app) endControl() error {
	c := a.opened
	if c == nil {
		return nil
	}
	a.opened = nil
	defer c.stop()
	return c.Close()
}

// An appControl is the control of an app, for other packages.
type appControl struct{ app *app }

func (c appControl) Admin() (context.Context, *admin.Service, error) {
	opened, err := c.app.control()
	if err != nil {
		return nil, nil, err
	}
	return opened.ctx, opened.Service, nil
}

func (c appControl) Release() error { return c.app.endControl() }

func openControl(ctx context.Context, c *config.Config, a *app) (*admin.Service, error) {
	deadline := time.Now().Add(node.LockTimeout)
	for {
		client, dialErr := admin.Dial(ctx, c.Server.ControlSocket)
		if dialErr == nil {
			return client.Service, nil
		}
		log, _ := serverlog.New(unguarded(a.stderr), config.Server{LogFormat: "console", LogLevel: zerolog.LevelWarnValue})
		s, err := node.OpenAdmin(ctx, c, log)
		if mailbox.KindOf(err) != mailbox.InUse {
			return s, err
		}
		if time.Now().After(deadline) {
			return nil, fmt.Errorf("%s is in use by another process, "+
				"which does not answer on its control socket (see the log of the server): %w",
				c.Server.DataDir, dialErr)
		}
		if pause.Sleep(ctx, node.LockRetry) != nil {
			return nil, context.Cause(ctx)
		}
	}
}

// do carries out an operation of an administrator, and returns the answer.
func (a *app) do[Out any](o admin.Operation[Out]) (out Out, err error) {
	c, err := a.control()
	if err != nil {
		return out, err
	}
	return c.Service.Do(c.ctx, o)
}

// change carries out an operation without an answer.
func (a *app) change(o admin.Operation[admin.None]) error {
	_, err := a.do(o)
	return err
}

// each carries out an operation and calls report for each result.
func (a *app) each[Item any](o admin.Report[Item], report func(Item)) error {
	c, err := a.control()
	if err != nil {
		return err
	}
	return c.Service.Each(c.ctx, o, report)
}

// all carries out an operation and returns all results.
func (a *app) all[Item any](o admin.Report[Item]) (list []Item, err error) {
	err = a.each(o, func(item Item) { list = append(list, item) })
	return list, err
}

// changeLogin carries out an operation that ends connections of a user, and prints their number.
func (a *app) changeLogin(user string, o admin.Operation[admin.None]) error {
	if err := a.change(o); err != nil {
		return err
	}
	return a.tellLoggedOut(user)
}

// userNames returns the names of all users.
func (a *app) userNames() ([]string, error) {
	users, err := a.do(admin.ListUsers{})
	return mapped(users, func(u admin.User) string { return u.Name }), err
}

// mapped returns the results of f for the items of a list.
func mapped[In, Out any](list []In, f func(In) Out) []Out {
	out := make([]Out, len(list))
	for i, item := range list {
		out[i] = f(item)
	}
	return out
}

// askAbout calls ask, which may wait at the terminal for long. It returns an error if the name of a user has got
// another owner meanwhile, or has lost its owner.
func (a *app) askAbout(user string, ask func() error) error {
	if !a.hasTerminal() {
		return ask()
	}
	return a.keepingOwner(user, ask)
}

// keepingOwner is askAbout with or without a terminal. The first lookup binds the name to its account for this command.
func (a *app) keepingOwner(user string, ask func() error) error {
	before, _ := a.do(admin.GetPasswordState{User: user}) // the command itself reports errors
	// Others may open the store meanwhile, and Ctrl-C must end the process.
	if err := a.endControl(); err != nil {
		return err
	}
	if err := ask(); err != nil {
		return err
	}
	after, err := a.do(admin.GetPasswordState{User: user})
	if err != nil && mailbox.KindOf(err) != mailbox.NonExistent && before.User != "" {
		return err
	}
	if after.User != before.User {
		return fmt.Errorf("%s was renamed, removed or added meanwhile: nothing was changed", user)
	}
	return nil
}
