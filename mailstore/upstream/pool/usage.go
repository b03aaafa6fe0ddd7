package pool

import (
	"errors"
	"slices"
	"time"

	"github.com/starling-mail/starling/mailstore/upstream/conn"
)

// A Usage describes the connections of an account.
type Usage struct {
	Busy, Unused int // for commands
	Watching     int
	Waiting      int // commands that wait for a connection
	// MaxCommands and MaxWatching are the limits of Options.
	MaxCommands, MaxWatching int
	// Limit is the server's last refusal of a connection; zero if there was none.
	Limit FoundLimit
}

// A FoundLimit is a refusal of a connection because there were too many.
type FoundLimit struct {
	At   time.Time
	Text string
	// Open is the number of this node's connections that counted. The server may also have counted
	// those of other nodes and of direct clients.
	Open int
	// Shared means that the limit is for all users together.
	Shared bool
	// inferred means that the server has only hung up, as it also does while it restarts.
	inferred bool
}

// Usage returns the present use of the account's connections.
func (a *Account) Usage() Usage {
	o := &a.server.o
	u := Usage{
		Waiting:     int(a.waiting.Load()),
		MaxCommands: o.MaxConnections,
		MaxWatching: o.MaxWatchers,
		Limit:       a.limit.lastFound(),
	}
	shared := a.server.limit.lastFound()
	restarted := shared.inferred && !accounts(a.server.inUse()).openSince(shared.At)
	if shared.At.After(u.Limit.At) && !restarted {
		u.Limit = shared
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	u.Busy = a.countConnections((*connection).runsCommand)
	u.Unused = a.countConnections(func(c *connection) bool { return c.idle && c.Err() == nil })
	u.Watching = a.countConnections((*connection).watches)
	return u
}

// openConnections counts the connections of all accounts in the list.
func (list accounts) openConnections() (n int) {
	for _, a := range list {
		a.mu.Lock()
		n += a.countConnections(func(c *connection) bool { return c.Err() == nil })
		a.mu.Unlock()
	}
	return n
}

// openSince reports whether a connection from before t is still open.
func (list accounts) openSince(t time.Time) bool {
	openSince := func(c *connection) bool { return !c.opened.After(t) && c.Err() == nil && !c.HungUp() }
	return slices.ContainsFunc(list, func(a *Account) bool {
		a.mu.Lock()
		defer a.mu.Unlock()
		return a.findConnection(openSince) != nil
	})
}

func (l *limitState) setFound(refusal error, counted accounts, shared bool) {
	found := FoundLimit{At: time.Now(), Text: refusal.Error(), Open: counted.openConnections(), Shared: shared}
	if answer, ok := errors.AsType[*conn.StatusError](refusal); ok {
		found.Text = answer.Text
	}
	if errors.Is(refusal, errPerAddress) {
		found.Text, found.inferred = errPerAddress.Error(), true
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.found = found
}

func (l *limitState) lastFound() FoundLimit {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.found
}
