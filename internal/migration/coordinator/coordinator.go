// Package coordinator carries out the parts of a migration that concern all nodes
// (docs/internals/design/migrations.md#the-switch). The command "imapd migrate" copies the mail. It
// asks the [Coordinator] of its node to reserve, pause and switch the user.
//
//	reservation.go  one command for each user, which holds the user's servers in pools
//	steps.go        the steps, with the switch (Coordinator.switchUser), which is a two-phase commit
//	requests.go     the requests to all nodes, and each node's answers
//	plan.go         finds and checks source and target
//	moves.go        administrators move users without a copy, or drop their records
//	records.go      lists the records
//	problems.go      problems for "imapd status"
//	notes.go        Notes: the built-in store's copy of the records
//	audit.go        Audit: compares the records with the routes, and with files (switchfiles.go)
package coordinator

import (
	"context"
	"slices"
	"sync"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/auth/source"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/frontend/ending"
	"github.com/starling-mail/starling/internal/frontend/gate"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy"
	"github.com/starling-mail/starling/internal/proxy/director"
	"github.com/starling-mail/starling/internal/proxy/placement"
	"github.com/starling-mail/starling/mailbox"
)

// Options are the parts of a node that a Coordinator uses.
type Options struct {
	Config func() *config.Config // the configuration in effect
	Names  *auth.Normalizer
	Log    zerolog.Logger

	Cluster Cluster
	Clients Clients
	Servers Servers
	Proxy   *proxy.Proxy // finds the place of a user

	// These are nil without backends, except for the Director of a witness.
	Director *director.Director // saves the records, and sends them to all nodes
	Gate     *gate.Gate         // pauses users on this node
	Notes    *Notes
	Audit    *Audit

	// For migrations from and to the built-in store.
	Store    Store
	Accounts *auth.Service
	Sources  *source.Set // nil if there are none
}

// A Cluster reaches the other nodes. Without a cluster, both lists are empty.
type Cluster interface {
	// Others returns the names of the other members.
	Others() []string
	// Absent describes the nodes that are no members, but may serve users now or after their start.
	Absent() []string
	// Ask returns a member's answer. After an error the member may have handled the request, or may
	// handle it later.
	Ask(ctx context.Context, node string, request []byte) ([]byte, error)
}

// Clients ends the connections of users.
type Clients interface {
	// EndSession adds clients on this node to a planned end, except those of submission.
	EndSession(gate.Session, *ending.Plan)
	// EndSubmissions begins the planned end of a user's submissions on this node, if their server has changed.
	EndSubmissions(names []string)
	// CloseAccount ends this node's connections to an account on a backend, and its watches.
	CloseAccount(mailbox.AccountID)
	// Disconnect begins the planned end of a user's connections on all nodes that answer.
	Disconnect(ctx context.Context, user string) error
}

// Servers assigns backends and the servers of pools to users, regardless of migrations.
type Servers interface {
	// MoveUnprotected gives a user a backend or a server. An empty target undoes an earlier move.
	MoveUnprotected(ctx context.Context, user, target string) (admin.Decided, error)
	// UndoMoves undoes the moves of many users at once. failed has an error for each user whose move may stay.
	UndoMoves(ctx context.Context, users []string) (_ admin.Decided, failed map[string]error)
	// PlaceNamed returns the backend or the server that an administrator means.
	PlaceNamed(target string) (placement.Place, error)
}

// A Store reads the users of the built-in store; see mailstore.Store.
type Store interface {
	User(ctx context.Context, name string) (mailbox.User, error)
	UserList(ctx context.Context) ([]mailbox.User, error)
	ACL(ctx context.Context) (mailbox.ACL, error)
	List(ctx context.Context, account mailbox.AccountID) ([]mailstore.Info, error)
}

// A Coordinator runs the migrations of commands on this node, and takes part in those of other
// nodes. It implements migrationplan.Coordinator. Any number of goroutines may use it.
type Coordinator struct {
	o Options

	mu   sync.Mutex
	runs map[string]*migrationRun // by user, and after the claim also by the other names
}

// New returns a Coordinator.
func New(o Options) *Coordinator {
	return &Coordinator{o: o, runs: map[string]*migrationRun{}}
}

func (c *Coordinator) isUpstream(name string) bool {
	return slices.ContainsFunc(c.o.Config().Upstreams, func(u config.Upstream) bool { return u.Name == name })
}
