package admin

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/mailbox"
)

// Connections reaches the clients, the logins and the durable groups of all nodes. Names of users are login
// names, not aliases.
//
// The results name the nodes that did not answer.
type Connections interface {
	// Connections reports the selected connections in any order. Only connections with a login are
	// included.
	Connections(ctx context.Context, which Selection, report func(Connection)) (unanswered []string, err error)
	// OtherNames returns the name of each connected client for which a backend may open the user's account,
	// although the client has logged in with another name.
	OtherNames(ctx context.Context, user string) ([]string, error)
	// Disconnect ends the selected connections.
	Disconnect(ctx context.Context, which Selection) (Ended, error)
	// LoggedOut counts the connections that ended because of the latest change to a user, such as a
	// new password. Each connection is counted only once, even if LoggedOut is called again.
	// LoggedOut waits about a second for nodes that have not received the change yet.
	LoggedOut(ctx context.Context, user string) (Ended, error)

	// Lockouts returns the present delays of a user's logins on all nodes. If which.Address is set,
	// it returns only those of clients with this address. The name in which.User is the one with
	// which the user logs in: a login name or an alias.
	Lockouts(ctx context.Context, which Selection) (list []auth.Lockout, unanswered []string, err error)
	// Refusals returns the latest refused logins on all nodes, in any order.
	Refusals(ctx context.Context) (list []auth.Refusal, unanswered []string, err error)
	// Unlock lifts throttles on all nodes.
	Unlock(ctx context.Context, which Selection) (Unlocked, error)
	// EndConsoleLogins ends all console logins of a user on all nodes.
	EndConsoleLogins(ctx context.Context, user string) error

	// ReportUser collects what all nodes know about a user. It gets the user's normalised name, and the aliases of a local user. The lists of its
	// result have any order.
	ReportUser(ctx context.Context, user string, aliases []string) (UserReport, error)
	// CheckMailboxes makes all nodes check the user's watched mailboxes on the server. It returns when
	// a check without an answer would count as a problem.
	CheckMailboxes(ctx context.Context, user string) error

	// Rebalance hands clients over to other nodes, and reports each step.
	Rebalance(ctx context.Context, rate int, report func(RebalanceStep)) error

	// EventsOfNodes returns the result of Service.LocalEvents on each node that answers.
	EventsOfNodes(ctx context.Context, maxDead int) (nodes []Events, unanswered []string, err error)
	// ChangeEventsOn calls Service.ChangeLocalEvents on the node c.Home.
	ChangeEventsOn(ctx context.Context, c EventChange) (int, error)
}

// A Selection selects connections. An empty field matches all connections.
type Selection struct {
	User    string `json:"user,omitempty" log:"user"`       // a name or alias, also of an administrator who has logged in for somebody
	Address string `json:"address,omitempty" log:"address"` // of the client: an IP address, or a network such as 192.0.2.0/24
	LoginID string `json:"session,omitempty" log:"session"` // as in Connection
}

// Network returns Address as a network. The network is invalid if Address is empty.
func (s Selection) Network() (netip.Prefix, error) {
	if s.Address == "" {
		return netip.Prefix{}, nil
	}
	if strings.Contains(s.Address, "/") {
		return netip.ParsePrefix(s.Address)
	}
	a, err := netip.ParseAddr(s.Address)
	if err != nil {
		return netip.Prefix{}, err
	}
	return a.Unmap().WithZone("").Prefix(a.Unmap().BitLen())
}

// A Connection is a client's connection on which a user has logged in.
type Connection struct {
	LoginID string `json:"session"` // also in the log; unique in the cluster
	Node    string `json:"node,omitempty"`
	User    string `json:"user"`
	Agent   string `json:"agent,omitempty"` // the administrator who has logged in for User
	Address string `json:"address"`
	// AppPassword is the name of the app password with which the client has logged in.
	AppPassword string `json:"app_password,omitempty"`
	// Protocol is pop3, managesieve or submission; empty for IMAP.
	Protocol string    `json:"protocol,omitempty"`
	Client   string    `json:"client,omitempty"` // name and version, if the client has sent them
	TLS      string    `json:"tls,omitempty"`    // such as "TLS 1.3"; empty without TLS
	Mailbox  string    `json:"mailbox,omitempty"`
	Since    time.Time `json:"since"`  // time of the login
	Active   time.Time `json:"active"` // time of the last command
	// NotReading means that the client has stopped accepting the data that waits for it.
	NotReading bool `json:"not_reading,omitempty"`
	// BadCommands counts the recent answers BAD to a client that keeps getting them.
	BadCommands int `json:"bad_commands,omitempty"`
}

// Trouble describes NotReading and BadCommands. It returns "" for a client that works.
func (c Connection) Trouble() string {
	var list []string
	if c.NotReading {
		list = append(list, "does not read")
	}
	if c.BadCommands > 0 {
		list = append(list, fmt.Sprintf("has sent %d bad commands", c.BadCommands))
	}
	return strings.Join(list, " and ")
}

// Ended counts connections that were ended.
type Ended struct {
	Connections int      `json:"connections"`
	Nodes       int      `json:"nodes"` // number of nodes that had such connections
	Unanswered  []string `json:"unanswered,omitempty"`
	// Grants is set by LoggedOut: how many users and groups still have rights on the mailboxes of
	// the user, counted for each mailbox.
	Grants int `json:"grants,omitempty"`
	// StoreError is set by Disconnect if the store could not say whether the name is an alias.
	StoreError string `json:"store_error,omitempty"`
}

// aliasTimeout limits the wait for the store. Connections can be ended without it.
const aliasTimeout = 2 * time.Second

// selection checks the fields of which, and replaces an alias by the user's login name.
// If the store fails, the name stays as it is.
func (s *Service) selection(ctx context.Context, which Selection) (Selection, error) {
	which, err := s.checkSelection(which)
	if err == nil {
		which.User, _ = s.loginName(ctx, which.User)
	}
	return which, err
}

// checkSelection checks the fields of which, and normalizes the user's name.
func (s *Service) checkSelection(which Selection) (Selection, error) {
	if err := s.unlessRunning(); err != nil {
		return which, err
	}
	if _, err := which.Network(); err != nil {
		return which, &mailbox.Error{Kind: mailbox.Cannot, Op: "select connections", Text: "not an IP address or network: " + which.Address}
	}
	if which.User == "" {
		return which, nil
	}
	name, err := s.Names.Normalize(which.User)
	if err != nil {
		return which, err
	}
	which.User = name
	return which, nil
}

// loginName returns the name of the user who has an alias. It returns any other name as it is, also with an error.
func (s *Service) loginName(ctx context.Context, name string) (string, error) {
	if name == "" {
		return "", nil
	}
	ctx, cancel := context.WithTimeout(ctx, aliasTimeout)
	defer cancel()
	u, err := s.directory().User(ctx, name)
	switch {
	case mailbox.KindOf(err) == mailbox.NonExistent: // a user of a backend, or one who was just removed
		return name, nil
	case err != nil:
		return name, err
	}
	return u.Name, nil
}

// ListConnections reports the selected connections in any order, at the end the names of the nodes
// that did not answer. The errors of this operation and the next ones are of kind Cannot if no
// server is running.
type ListConnections struct{ Selection }

// A ConnectionItem is a Connection, or has the names of the nodes that did not answer.
type ConnectionItem struct {
	Connection *Connection `json:"connection,omitempty"`
	Unanswered []string    `json:"unanswered,omitempty"`
}

func (o ListConnections) each(ctx context.Context, s *Service, report func(ConnectionItem)) error {
	which, err := s.selection(ctx, o.Selection)
	if err != nil {
		return err
	}
	unanswered, err := s.Clients.Connections(ctx, which, func(c Connection) { report(ConnectionItem{Connection: &c}) })
	if len(unanswered) > 0 {
		report(ConnectionItem{Unanswered: unanswered})
	}
	return err
}

// Disconnect ends the selected connections. If it selects only by the user, it also ends the user's
// logins to the console.
type Disconnect struct{ Selection }

func (o Disconnect) do(ctx context.Context, s *Service) (Ended, error) {
	which, err := s.checkSelection(o.Selection)
	if err != nil {
		return Ended{}, err
	}
	// First, because the store may hang, and because it makes the nodes forget cached passwords, which
	// would open the console again.
	ended, err := s.Clients.Disconnect(ctx, which)
	name, storeError := s.loginName(ctx, which.User)
	if name != which.User {
		which.User = name
		underAlias := ended
		ended, err = s.Clients.Disconnect(ctx, which)
		ended.Connections += underAlias.Connections
		ended.Nodes = max(ended.Nodes, underAlias.Nodes)
	}
	wholeUser := which.User != "" && which == Selection{User: which.User}
	if storeError != nil {
		ended.StoreError = storeError.Error()
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, aliasTimeout) // logins to the console are in the store too
		defer cancel()
	}
	if !wholeUser {
		return ended, err
	}
	return ended, errors.Join(err, s.Clients.EndConsoleLogins(ctx, which.User))
}

// CountLoggedOut counts the connections that ended because of the latest change to a user, see
// Connections.LoggedOut.
type CountLoggedOut struct {
	User string `json:"-"`
}

func (o CountLoggedOut) do(ctx context.Context, s *Service) (Ended, error) {
	which, err := s.selection(ctx, Selection{User: o.User})
	if err != nil {
		return Ended{}, err
	}
	ended, err := s.Clients.LoggedOut(ctx, which.User)
	if err != nil || s.Sharing == nil {
		return ended, err
	}
	u, err := s.directory().User(ctx, which.User)
	if mailbox.KindOf(err) == mailbox.NonExistent {
		return ended, nil // removed
	}
	ended.Grants = s.Sharing.Table().Entries(u.Account)
	return ended, err
}

// ListLockouts returns the present delays of a user's logins on all nodes, see Lockouts.
type ListLockouts struct{ Selection }

// LockedOut is the answer of ListLockouts.
type LockedOut struct {
	Lockouts   []auth.Lockout `json:"lockouts"`
	Unanswered []string       `json:"unanswered,omitempty"` // nodes
}

func (o ListLockouts) do(ctx context.Context, s *Service) (out LockedOut, err error) {
	if s.Clients == nil {
		return out, s.unlessRunning()
	}
	o.User, err = s.Names.Normalize(o.User)
	if err != nil {
		return out, err
	}
	out.Lockouts, out.Unanswered, err = s.Clients.Lockouts(ctx, o.Selection)
	return out, err
}

// Refusals returns the latest refused logins on all nodes, in any order.
func (s *Service) Refusals(ctx context.Context) ([]auth.Refusal, []string, error) {
	if s.Clients == nil {
		return nil, nil, s.unlessRunning()
	}
	return s.Clients.Refusals(ctx)
}

// unlessRunning returns an error if no server is running.
func (s *Service) unlessRunning() error {
	if s.Clients == nil {
		return &mailbox.Error{Kind: mailbox.Cannot, Op: "ask for connections", Text: "no server is running here"}
	}
	return nil
}
