package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
)

// A UserReport has the facts that explain why a user's mail is late. Its texts come from clients
// and servers, and must be escaped for output.
type UserReport struct {
	User string `json:"user"`
	// Problems names the findings of the other fields that delay mail.
	Problems          []string            `json:"problems"`
	Backend           Backend             `json:"backend"`
	Connections       []Connection        `json:"connections"`
	ServerConnections []ServerConnections `json:"server_connections"`
	Mailboxes         []WatchedMailbox    `json:"mailboxes"`
	Refusals          []Refusal           `json:"refusals"`    // the latest first
	SlowLogins        []SlowLogin         `json:"slow_logins"` // the latest first
	// Served means that a node remembers a login or a delivery of this user at a backend.
	Served     bool     `json:"served,omitempty"`
	Unanswered []string `json:"unanswered,omitempty"` // nodes
}

// HasRelayedClients reports whether IMAP clients have connections of their own to the backend.
// ServerConnections does not count those.
func (r UserReport) HasRelayedClients() bool {
	isIMAP := func(c Connection) bool { return c.Protocol == "" && c.User == r.User }
	return r.Backend.Relay && slices.ContainsFunc(r.Connections, isIMAP)
}

// A Backend is the place of a user's mail.
type Backend struct {
	Upstream string   `json:"upstream,omitempty"` // empty: the built-in store
	Address  string   `json:"address,omitempty"`
	Pool     bool     `json:"pool,omitempty"`     // the director has chosen Address
	Relay    bool     `json:"relay,omitempty"`    // its mode is "relay"
	Why      []string `json:"why,omitempty"`      // the steps that lead there
	Problems []string `json:"problems,omitempty"` // of finding it, and those of GetStatus that concern the user
}

// ServerConnections are the IMAP connections of one node to a user's server.
type ServerConnections struct {
	Node        string       `json:"node,omitempty"`
	Busy        int          `json:"busy"`    // with a command
	Unused      int          `json:"unused"`  // open for the next command
	Waiting     int          `json:"waiting"` // commands without a connection
	Watching    int          `json:"watching"`
	MaxCommands int          `json:"max_commands"` // upstream.connections
	MaxWatching int          `json:"max_watching"` // upstream.watchers
	Limit       *ServerLimit `json:"limit,omitempty"`
}

// A ServerLimit is the last time that a server has refused a connection as one too many.
type ServerLimit struct {
	At   time.Time `json:"at"`
	Text string    `json:"text"`
	// Open is the number of the node's connections then. Those of other nodes and of direct clients
	// may have counted too.
	Open   int  `json:"open"`
	Shared bool `json:"shared,omitempty"` // the limit and Open are for all users together
}

// Summary describes the limit without the server's text.
func (l *ServerLimit) Summary() string {
	if l.Shared {
		return fmt.Sprintf("reached with %d open from this node for all users", l.Open)
	}
	return fmt.Sprintf("reached with %d open from this node", l.Open)
}

// The values of WatchedMailbox.Method.
const (
	WatchedByNotify  = "notify"
	WatchedByIdle    = "idle"
	WatchedByPolling = "poll"
	WatchedByClient  = "client" // with mode = "relay", each client asks the backend itself
	NotWatched       = "none"   // clients have selected the mailbox, but no node reports a watcher
)

// A WatchedMailbox says how a node learns of the changes of a mailbox on a backend.
type WatchedMailbox struct {
	Mailbox string `json:"mailbox"`
	Clients int    `json:"clients"` // that have selected it on Node
	Node    string `json:"node,omitempty"`
	Method  string `json:"method"`
	Reason  string `json:"reason,omitempty"`  // for polling, or for NotWatched
	Limited bool   `json:"limited,omitempty"` // it is polled only because of a limit of connections
	Failing bool   `json:"failing,omitempty"` // the last attempt to read it has failed
	// The time between polls grows up to MaxPollSeconds while nothing changes. PollSeconds is its
	// present value; 0: not known.
	PollSeconds    float64   `json:"poll_seconds,omitempty"`
	MaxPollSeconds float64   `json:"max_poll_seconds,omitempty"`
	Reported       time.Time `json:"reported,omitzero"` // the last change; zero: none since watching began
	RetryAt        time.Time `json:"retry_at,omitzero"` // the next attempt to get a connection; zero: none is planned
}

// SeesChanges reports whether a node learns of the changes, so that Reported has a meaning.
func (m WatchedMailbox) SeesChanges() bool {
	return m.Method != WatchedByClient && m.Method != NotWatched
}

// How describes the method in a few words.
func (m WatchedMailbox) How() string {
	switch {
	case m.Failing:
		return "failing"
	case m.Method == NotWatched:
		return "not watched"
	case m.Method == WatchedByClient:
		return "the client itself (relay mode)"
	case m.Method != WatchedByPolling:
		return strings.ToUpper(m.Method)
	case m.PollSeconds == 0:
		return fmt.Sprintf("polling, up to %v apart", seconds(m.MaxPollSeconds))
	case m.PollSeconds < m.MaxPollSeconds:
		return fmt.Sprintf("polling every %v, up to %v", seconds(m.PollSeconds), seconds(m.MaxPollSeconds))
	}
	return fmt.Sprintf("polling every %v", seconds(m.MaxPollSeconds))
}

func seconds(n float64) time.Duration {
	return time.Duration(n * float64(time.Second)).Round(100 * time.Millisecond)
}

// Late reports whether changes of the mailbox reach clients later than its server allows.
func (m WatchedMailbox) Late() bool { return m.Failing || m.Limited || m.Method == NotWatched }

// A SlowLogin is a login of the last hour that took three seconds or longer.
type SlowLogin struct {
	Ended     time.Time `json:"ended"`
	Seconds   float64   `json:"seconds"`
	Node      string    `json:"node,omitempty"`
	Protocol  string    `json:"protocol"`
	Address   string    `json:"address,omitempty"`
	Throttled bool      `json:"throttled,omitempty"` // Starling has delayed it after wrong passwords
}

// Took returns the duration, rounded for output.
func (l SlowLogin) Took() time.Duration { return seconds(l.Seconds) }

// A Refusal is the latest of several refused commands or logins with the same answer.
type Refusal struct {
	Last     time.Time `json:"last"`
	Count    int       `json:"count"`
	Node     string    `json:"node,omitempty"`
	Protocol string    `json:"protocol,omitempty"`
	Address  string    `json:"address,omitempty"`
	Session  string    `json:"session,omitempty"`
	Command  string    `json:"command,omitempty"` // "login" for a failed login of any protocol
	Mailbox  string    `json:"mailbox,omitempty"` // the selected one
	Status   string    `json:"status,omitempty"`  // such as NO, BAD or 550
	Code     string    `json:"code,omitempty"`
	Text     string    `json:"text,omitempty"`
	Reason   string    `json:"reason,omitempty"` // of a failed login, as in auth.Refusal
	Cause    string    `json:"cause,omitempty"`  // the error that the client has not got
}

// What names the command, with its protocol unless that is IMAP.
func (r Refusal) What() string {
	if r.Protocol == "" || r.Protocol == "imap" {
		return cmp.Or(r.Command, "connection")
	}
	return r.Protocol + " " + r.Command
}

// Answer returns the refusal as one line.
func (r Refusal) Answer() string {
	if r.Reason != "" {
		return strings.TrimSuffix(ExplainLoginRefusal(r.Reason)+": "+r.Text, ": ")
	}
	if r.Code != "" {
		return r.Status + " [" + r.Code + "] " + r.Text
	}
	return r.Status + " " + r.Text
}

// loginRefusals explain the field Reason of an auth.Refusal.
var loginRefusals = map[string]string{
	"wrong-password":        "wrong password",
	"unknown-user":          "unknown user",
	"bad-name":              "invalid user name",
	"no-password":           "the user has no password, or the client sent none",
	"locked":                "the user is locked",
	"disabled":              "the user is disabled",
	"expired":               "the password has expired",
	"throttled":             "throttled after too many wrong passwords",
	"not-authorized":        "the user may not act for the requested account",
	"upstream":              "refused by the backend",
	"unavailable":           "the login could not be completed",
	"address":               "the user may not log in from this address",
	"app-password-address":  "the app password is not valid from this address",
	"app-password-protocol": "the app password is not valid for this protocol",
	"no-app-password":       "the user needs an app password (imapd user app-password add)",
	"oauth":                 "the OAuth grant does not work (imapd oauth list)",
	"no-tokens":             "the client must send a password, not a token",
}

// ExplainLoginRefusal returns the Reason of an auth.Refusal in words.
func ExplainLoginRefusal(reason string) string { return cmp.Or(loginRefusals[reason], reason) }

// maxRefusals is the largest number of refusals in a UserReport.
const maxRefusals = 30

// ReportUser collects a UserReport from all nodes. The user need not be logged in, nor exist. The
// error is of kind Cannot if no server is running.
type ReportUser struct {
	User  string `json:"user"`
	Check bool   `json:"check,omitempty"` // call Connections.CheckMailboxes first
}

func (o ReportUser) do(ctx context.Context, s *Service) (UserReport, error) {
	if err := s.unlessRunning(); err != nil {
		return UserReport{}, err
	}
	name, err := s.Names.Normalize(o.User)
	if err != nil {
		return UserReport{}, err
	}
	var aliases []string
	if u, err := s.directory().User(ctx, name); err == nil { // it does not know the users of backends
		name, aliases = u.Name, u.Aliases
	}
	if o.Check {
		if err := s.Clients.CheckMailboxes(ctx, name); err != nil {
			return UserReport{}, err
		}
	}
	report, err := s.Clients.ReportUser(ctx, name, aliases)
	if err != nil {
		return UserReport{}, err
	}
	report.countClients()
	report.sort()
	report.Problems = report.findProblems()
	return report, nil
}

// countClients counts the clients of each watched mailbox, and adds the selected mailboxes that no
// node watches.
func (r *UserReport) countClients() {
	if r.Backend.Upstream == "" {
		return
	}
	type place struct{ node, mailbox string }
	clients, onNode := make(map[string]int), make(map[place]int)
	for _, c := range r.Connections {
		if c.Mailbox != "" && c.User == r.User { // an agent's client has another user's mailbox
			clients[c.Mailbox]++
			onNode[place{c.Node, c.Mailbox}]++
		}
	}
	watched := make(map[string]bool)
	for i := range r.Mailboxes {
		m := &r.Mailboxes[i]
		m.Clients = onNode[place{m.Node, m.Mailbox}]
		watched[m.Mailbox] = true
	}
	reason := "a watcher is starting, or cannot open the mailbox"
	if len(r.Unanswered) > 0 {
		reason = "a node that did not report may be watching it"
	}
	for name, n := range clients {
		if !watched[name] {
			r.Mailboxes = append(r.Mailboxes, WatchedMailbox{Mailbox: name, Clients: n, Method: NotWatched, Reason: reason})
		}
	}
}

// findProblems returns the value of Problems.
func (r *UserReport) findProblems() []string {
	list := append([]string{}, r.Backend.Problems...)
	for _, c := range r.Connections {
		if trouble := c.Trouble(); trouble != "" {
			list = append(list, fmt.Sprintf("the client at %s (session %s) %s", c.Address, c.LoginID, trouble))
		}
	}
	var limited, failing int
	var limit WatchedMailbox
	for _, m := range r.Mailboxes {
		if m.Failing {
			failing++
		} else if m.Limited {
			limited++
			limit = m
		}
	}
	if limited > 0 {
		delay := seconds(limit.MaxPollSeconds)
		list = append(list, fmt.Sprintf("%s can be up to %v late, because of polling: %s", mailboxCount(limited), delay, limit.Reason))
	}
	if failing > 0 {
		list = append(list, mailboxCount(failing)+" cannot be read on the backend, so no changes are reported")
	}
	list = append(list, r.refusedLogins()...)
	list = append(list, r.slowLogin()...)
	return append(list, r.refusedMail()...)
}

const (
	// minRefusedLogins leaves out a password that was mistyped once or twice.
	minRefusedLogins = 3
	// refusedLoginAge is longer than the interval at which most clients try again.
	refusedLoginAge = 15 * time.Minute
)

// refusedLogins returns the problems of clients that keep failing to log in, or whose login has become
// invalid. An address from which a login has succeeded since then has none.
func (r *UserReport) refusedLogins() (list []string) {
	for _, refusal := range r.Refusals {
		succeeded := func(c Connection) bool { return c.Address == refusal.Address && c.Since.After(refusal.Last) }
		switch {
		case time.Since(refusal.Last) > refusedLoginAge, slices.ContainsFunc(r.Connections, succeeded):
		case refusal.Status == "BYE" && refusal.Code == "EXPIRED":
			list = append(list, fmt.Sprintf("the client at %s was disconnected, and has not logged in again: %s", refusal.Address, refusal.Answer()))
		case refusal.Reason != "" && refusal.Count >= minRefusedLogins:
			list = append(list, fmt.Sprintf("%d logins from %s have failed: %s", refusal.Count, refusal.Address, refusal.Answer()))
		}
	}
	return list
}

// slowLogin returns the problem of the latest slow login, unless there is no recent one. The lists
// are sorted.
func (r *UserReport) slowLogin() []string {
	if len(r.SlowLogins) == 0 || time.Since(r.SlowLogins[0].Ended) > refusedLoginAge {
		return nil
	}
	login := r.SlowLogins[0]
	cause := "check the load of the node and of the login source"
	switch {
	case login.Throttled:
		cause = "Starling throttled it after wrong passwords; if many users share this address, add it to auth.throttle_exempt"
	case len(r.Backend.Problems) > 0:
		cause = "the backend's problem is the likely cause"
	case r.Backend.Upstream != "":
		cause = "check the backend's load and log; Dovecot also delays all logins after wrong passwords, unless its login_trusted_networks lists the nodes"
	}
	return []string{fmt.Sprintf("a login from %s took %v: %s", cmp.Or(login.Address, "a Unix socket"), login.Took(), cause)}
}

// refusedMailAge is how long a refused delivery counts as a problem. Postfix retries deferred mail
// after five minutes at first, and then at growing intervals.
const refusedMailAge = 15 * time.Minute

// refusedMail returns the problem of the latest refused delivery, unless there is no recent one.
func (r *UserReport) refusedMail() []string {
	var latest Refusal
	for _, refusal := range r.Refusals {
		if refusal.Protocol == "lmtp" && refusal.Last.After(latest.Last) {
			latest = refusal
		}
	}
	age := time.Since(latest.Last)
	if age > refusedMailAge {
		return nil
	}
	outcome := "rejected"
	if strings.HasPrefix(latest.Status, "4") {
		outcome = "deferred"
	}
	return []string{fmt.Sprintf("mail for the user was %s %v ago: %s", outcome, max(age, 0).Round(time.Second), latest.Answer())}
}

func mailboxCount(n int) string {
	if n == 1 {
		return "1 mailbox"
	}
	return fmt.Sprintf("%d mailboxes", n)
}

// sort sorts the lists, and makes them arrays in JSON even if they are empty.
func (r *UserReport) sort() {
	r.Connections = sorted(r.Connections, func(a, b Connection) int {
		return cmp.Or(cmp.Compare(a.User, b.User), a.Since.Compare(b.Since), cmp.Compare(a.LoginID, b.LoginID))
	})
	r.ServerConnections = sorted(r.ServerConnections, func(a, b ServerConnections) int {
		return cmp.Compare(a.Node, b.Node)
	})
	r.Mailboxes = sorted(r.Mailboxes, func(a, b WatchedMailbox) int {
		return cmp.Or(cmp.Compare(a.Mailbox, b.Mailbox), cmp.Compare(a.Node, b.Node))
	})
	r.Refusals = sorted(r.Refusals, func(a, b Refusal) int { return b.Last.Compare(a.Last) })
	r.SlowLogins = sorted(r.SlowLogins, func(a, b SlowLogin) int { return b.Ended.Compare(a.Ended) })
	r.Refusals = r.Refusals[:min(len(r.Refusals), maxRefusals)]
}

func sorted[T any](list []T, compare func(a, b T) int) []T {
	if list == nil {
		return []T{}
	}
	slices.SortFunc(list, compare)
	return list
}
