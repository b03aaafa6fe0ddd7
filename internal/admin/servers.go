package admin

import (
	"context"
	"slices"

	"github.com/starling-mail/starling/mailbox"
)

// A Director manages the servers of the backends, on all nodes.
type Director interface {
	// Servers returns the servers in the order of the configuration.
	Servers(ctx context.Context) (Servers, error)
	// ServerOf returns the server of the user with this normalised name.
	ServerOf(ctx context.Context, user string) (UserServer, error)
	// Move lets a user have another backend or server; an empty name lets the director decide again.
	Move(ctx context.Context, user, to string) (Decided, error)
	// Change changes the state or the weight of a server. A drain first waits for its DrainWait.
	Change(ctx context.Context, c ChangeServer) (Decided, error)
	// DrainWait returns how long the drain of a server would wait now.
	DrainWait(server string) (DrainWait, error)
	// Withdrawal checks the other servers of a pool, and returns Servers.Withdrawal.
	Withdrawal(ctx context.Context, server string) (Withdrawal, error)
}

// Servers are the servers behind all nodes.
type Servers struct {
	Servers []UpstreamServer `json:"servers"`
	// Voters are the nodes that decide which server of a pool a user is on. Missing ones do not
	// answer the node that was asked.
	Voters  []string `json:"voters,omitempty"`
	Missing []string `json:"missing,omitempty"`
	// Unknown are the voters that have never been in the cluster of the node that was asked.
	Unknown []string `json:"unknown,omitempty"`
	// NoMajority is a list of voters of which too few answer: Voters, or a list that other nodes
	// may use.
	NoMajority []string `json:"no_majority,omitempty"`
	// Differences has a sentence for each setting that another node has with another value.
	Differences []string `json:"differences,omitempty"`
	// Unanswered are the nodes whose users are not counted.
	Unanswered []string `json:"unanswered,omitempty"`
}

// An UpstreamServer is one server of a backend.
type UpstreamServer struct {
	Upstream string   `json:"upstream"`
	Address  string   `json:"address"`
	Pool     bool     `json:"pool"`              // one of several equal servers
	State    string   `json:"state"`             // up, draining or down, as administrators have decided
	Weight   int      `json:"weight,omitempty"`  // its share of users within the pool; may be 0
	Users    int      `json:"users"`             // logged in now
	Failing  []string `json:"failing,omitempty"` // nodes that cannot reach it
	// Last means that it is in use, and that no other server of its pool could take its users.
	Last bool `json:"last,omitempty"`
	// UnansweredUsers counts the users whose mail or command it has not answered. Neither a failover nor a
	// drain moves them.
	UnansweredUsers int `json:"unanswered_users,omitempty"`
	// WaitingUsers has the names of the first 20 of them.
	WaitingUsers []string `json:"waiting_users,omitempty"`
	// Hanging means that no user fails over from it or to it, because its storage seems to hang.
	Hanging bool `json:"hanging,omitempty"`
	// Problems are the other findings of the nodes: services that are full or fail.
	Problems []ServerProblem `json:"problems,omitempty"`
}

// ProblemsBesideHang returns Problems without those that a hang causes. An operator would drain a
// server that is full or failing.
func (u UpstreamServer) ProblemsBesideHang() []ServerProblem {
	isSymptom := func(p ServerProblem) bool { return u.Hanging && (p.State == ServerFull || p.State == "failing") }
	return slices.DeleteFunc(slices.Clone(u.Problems), isSymptom)
}

// A ServerProblem is a service of a server that does not work for a node.
type ServerProblem struct {
	Node string `json:"node"`
	// Service is imap, imap commands, lmtp, pop3, managesieve or submission; or INBOX with ServerReplaced.
	Service string `json:"service"`
	State   string `json:"state"` // ServerFull, ServerReplaced, failing or unreachable
	Error   string `json:"error"` // the last failure
}

// ServerFull is the state of a service that serves its sessions, but accepts no new ones.
const ServerFull = "full"

// ServerReplaced is the state of INBOX at a server on which several users have got a new one.
const ServerReplaced = "replaced"

// A UserServer is the server of one user.
type UserServer struct {
	User     string `json:"user"`
	Upstream string `json:"upstream,omitempty"` // empty: a local user
	Address  string `json:"address,omitempty"`
	// Used means that the user is logged in there, or that a pool keeps the user there after a recent
	// connection. Either way, Address is the server of the next login.
	Used  bool   `json:"used"`
	Moved string `json:"moved,omitempty"` // the decision of an administrator
	// Unanswered means that the user stays there, because the server has not answered a mail or a command
	// of the user, or of the domain that moves with the user.
	Unanswered bool `json:"unanswered,omitempty"`
	// UnansweredAt has the servers (UPSTREAM/ADDRESS) with such work that the user has left, or is being
	// moved from. They may still do it while the user is on another server.
	UnansweredAt []string `json:"unanswered_at,omitempty"`
	// Configured is the backend that the patterns of the configuration give the user, or "".
	Configured string `json:"-"`
	// OutsidePool means that no pool chooses the user's server, for example because a lookup names it.
	OutsidePool bool `json:"-"`
	// WithDomain means that a pool keeps all users of the domain on one server.
	WithDomain bool `json:"-"`
	// NoQuorum means that too few voters answer the node, so the user may be on another server.
	NoQuorum bool `json:"no_quorum,omitempty"`
}

// Decided is the outcome of a decision. The nodes in Unanswered learn of it as soon as they are
// connected again.
type Decided struct {
	Unanswered []string `json:"unanswered,omitempty"`
	// Warning names a problem that the decision has not ended, or can cause.
	Warning string `json:"warning,omitempty"`
}

func (s *Service) director() (Director, error) {
	if s.Director == nil {
		return nil, &mailbox.Error{Kind: mailbox.Cannot, Op: "ask for servers", Text: "no server with an [[upstream]] is running here"}
	}
	return s.Director, nil
}

// ListServers returns the servers of all backends. The errors of this operation and the next ones
// are of kind Cannot if no server with backends is running.
type ListServers struct{}

func (ListServers) do(ctx context.Context, s *Service) (Servers, error) {
	d, err := s.director()
	if err != nil {
		return Servers{}, err
	}
	return d.Servers(ctx)
}

// ServerOf finds the server of a user.
type ServerOf struct {
	User string `json:"user"`
}

func (o ServerOf) do(ctx context.Context, s *Service) (UserServer, error) {
	d, err := s.director()
	if err != nil {
		return UserServer{}, err
	}
	user, err := s.Names.Normalize(o.User)
	if err != nil {
		return UserServer{}, err
	}
	return d.ServerOf(ctx, user)
}

// MoveToServer moves a user to another backend or server. If To is empty, the director decides again.
type MoveToServer struct {
	User string `json:"user" log:"user"`
	To   string `json:"to" log:"server"`
	// Confirmed allows a move that hides mail of a migrated user. Without it, the error says which mail.
	// It is of kind InUse, unless To is empty.
	Confirmed bool `json:"confirmed,omitempty"`
}

func (o MoveToServer) do(ctx context.Context, s *Service) (Decided, error) {
	d, err := s.director()
	if err != nil {
		return Decided{}, err
	}
	user, err := s.Names.Normalize(o.User)
	if err != nil {
		return Decided{}, err
	}
	if o.Confirmed && s.Migrations != nil {
		unanswered, err := s.Migrations.Override(ctx, user, o.To)
		return Decided{Unanswered: unanswered}, err
	}
	return d.Move(ctx, user, o.To)
}

// ChangeServer changes a server of a pool. Nil fields stay.
type ChangeServer struct {
	Server string  `json:"server" log:"server"` // UPSTREAM/ADDRESS, or an address or host that is unique
	State  *string `json:"state,omitempty"`     // up, draining or down
	Weight *int    `json:"weight,omitempty"`
	// UnlessLast refuses to take the last working server of a pool out of use, with an error of
	// kind InUse.
	UnlessLast bool `json:"unless_last,omitempty"`
}

func (o ChangeServer) command() string {
	switch {
	case o.State == nil:
		return "upstream weight"
	case *o.State == "draining":
		return "upstream drain"
	}
	return "upstream " + *o.State
}

func (o ChangeServer) do(ctx context.Context, s *Service) (Decided, error) {
	d, err := s.director()
	if err != nil {
		return Decided{}, err
	}
	return d.Change(ctx, o)
}

// A DrainWait is the time for which a drain waits, so that it sends no users back to outdated NFS caches.
type DrainWait struct {
	Seconds int    `json:"seconds"`
	Vacated string `json:"vacated,omitempty"` // the server that users have just had to leave
}

// GetDrainWait returns the DrainWait of a server.
type GetDrainWait struct {
	Server string `json:"server"` // as in ChangeServer
}

func (o GetDrainWait) do(_ context.Context, s *Service) (DrainWait, error) {
	d, err := s.director()
	if err != nil {
		return DrainWait{}, err
	}
	return d.DrainWait(o.Server)
}
