package connections

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/frontend/clientstage"
	"github.com/starling-mail/starling/internal/lmtp"
	"github.com/starling-mail/starling/internal/proxy"
	"github.com/starling-mail/starling/internal/proxy/passthrough"
	"github.com/starling-mail/starling/internal/proxy/upstream"
	"github.com/starling-mail/starling/mailbox"
)

const (
	// connectionsPage is the largest number of connections in one reply. Such a reply has a few MB.
	connectionsPage = 10_000
	// maxChangeAge is the age from which LoggedOut ignores a change to a user. Younger ones count,
	// because the event may arrive before the question.
	maxChangeAge = 5 * time.Second
	// changeWait is how long LoggedOut waits for the event of a new change.
	changeWait = time.Second
)

// Local lists and ends the clients of this node.
type Local struct {
	IMAP        *imapserver.Server
	Passthrough *passthrough.Server
	LMTP        *lmtp.Server
	Stages      *clientstage.Recorder
	Proxy       *proxy.Proxy
	Upstreams   *upstream.Store // nil without backends
	// ForgetLogins removes the cached logins of a user.
	ForgetLogins func(user string)
}

// List returns a page of this node's connections. The passthrough ones are on the last page.
func (l *Local) List(which imapserver.Selection, after uint64) Reply {
	found := l.IMAP.Connections(which, after, connectionsPage)
	out := Reply{Connections: imapConnections(found)}
	if len(found) == connectionsPage {
		out.Next = found[len(found)-1].Number
		return out
	}
	for _, c := range l.Passthrough.Sessions(SelectPassthrough(which)) { // at most proxy.max_relayed
		if c.ID == "" { // the server has not accepted the login yet
			continue
		}
		out.Connections = append(out.Connections, passthroughConnection(c))
	}
	return out
}

// End ends connections of this node, and returns their number. A user stands for all names of the account.
func (l *Local) End(which imapserver.Selection) (ended int) {
	if l.endsAccount(which) {
		l.Proxy.NoteKick(which.User)
	}
	for _, name := range l.namesOf(which.User) {
		which.User = name
		ended += l.endByName(which)
	}
	return ended
}

// endsAccount reports whether a selection has all clients of a user who may be on a backend. Only then may
// the connections to the backend end, because the user's other clients share them.
func (l *Local) endsAccount(which imapserver.Selection) bool {
	return l.Upstreams != nil && which.User != "" && which == imapserver.Selection{User: which.User}
}

// namesOf returns a name, and the others under which clients have opened the same account. With
// strip_domain, a stolen password works with any domain.
func (l *Local) namesOf(user string) []string {
	names := []string{user}
	if user == "" || l.Upstreams == nil || !l.Proxy.IgnoresDomain(user) {
		return names
	}
	add := func(name string) {
		if l.Proxy.DiffersOnlyInDomain(user, name) && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	for _, c := range l.IMAP.Connections(imapserver.Selection{}, 0, math.MaxInt) {
		add(c.User)
	}
	for _, s := range l.Passthrough.Sessions(SelectPassthrough(imapserver.Selection{})) {
		add(s.User)
	}
	for _, u := range l.Upstreams.Usages() { // their passwords may still be trusted
		add(u.User)
	}
	return names
}

func (l *Local) endByName(which imapserver.Selection) int {
	if which.User != "" {
		l.ForgetLogins(which.User) // first, since clients reconnect immediately
	}
	ended := l.IMAP.Disconnect(which)
	ended += l.Passthrough.End(SelectPassthrough(which))
	if l.endsAccount(which) {
		l.Upstreams.Relocate(which.User) // the backend must verify the next login
	}
	return ended
}

// AwaitLogout waits until this node has applied the latest change of a user, and returns the
// number of connections that the change has ended.
func (l *Local) AwaitLogout(ctx context.Context, user string) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, changeWait)
	defer cancel()
	ended, err := l.IMAP.LoggedOut(ctx, user, time.Now().Add(-maxChangeAge))
	if err != nil {
		return ended, &mailbox.Error{Kind: mailbox.Unavailable, Op: "wait for the change", Err: err}
	}
	return ended, nil
}

// SelectPassthrough applies a selection of IMAP connections to the sessions of the passthrough.
func SelectPassthrough(which imapserver.Selection) func(*passthrough.Session) bool {
	return func(c *passthrough.Session) bool {
		userMatches := which.User == "" || which.User == c.User || which.User == c.Agent
		idMatches := which.LoginID == "" || which.LoginID == c.ID
		addressMatches := !which.Address.IsValid() || which.Address.Contains(c.Address)
		return userMatches && idMatches && addressMatches
	}
}

// UserState returns this node's part of the report on a user.
func (l *Local) UserState(user string) (state UserState) {
	for _, e := range slices.Concat(l.IMAP.RefusalsOf(user), l.Passthrough.RefusalsOf(user), l.LMTP.RefusalsOf(user)) {
		address := "" // of a client on a Unix socket
		if e.Address.IsValid() {
			address = e.Address.String()
		}
		state.Refusals = append(state.Refusals, admin.Refusal{
			Last:     e.Last,
			Count:    e.Count,
			Protocol: e.Protocol,
			Address:  address,
			Session:  e.Session,
			Command:  e.Command,
			Mailbox:  e.Mailbox,
			Status:   e.Status,
			Code:     e.Code,
			Text:     e.Text,
			Cause:    e.Cause,
		})
	}
	for _, login := range l.Stages.SlowLogins() {
		if login.User == user {
			state.SlowLogins = append(state.SlowLogins, slowLogin(login))
		}
	}
	if l.Upstreams == nil {
		return state
	}
	for _, usage := range l.Upstreams.Usages() {
		if usage.User == user {
			state.Server = usage.Address
		}
	}
	state.Served = l.Proxy.HasServed(user)
	state.Mailboxes = l.relayedMailboxes(user)
	for _, account := range l.Upstreams.AccountsOf(user) {
		state.ServerConnections = append(state.ServerConnections, serverConnections(account))
		for _, w := range account.Watches {
			state.Mailboxes = append(state.Mailboxes, watchedMailbox(w))
		}
	}
	return state
}

// relayedMailboxes returns the mailboxes that a user's clients have selected in relay mode.
func (l *Local) relayedMailboxes(user string) (list []admin.WatchedMailbox) {
	u := l.Proxy.UpstreamOf(user)
	if u == nil || u.Mode != config.ModeRelay {
		return nil
	}
	for _, c := range l.IMAP.Connections(imapserver.Selection{User: user}, 0, math.MaxInt) {
		m := admin.WatchedMailbox{Mailbox: c.Mailbox, Method: admin.WatchedByClient}
		if c.Mailbox != "" && !slices.Contains(list, m) {
			list = append(list, m)
		}
	}
	return list
}

func slowLogin(login clientstage.SlowLogin) admin.SlowLogin {
	out := admin.SlowLogin{Ended: login.Ended, Seconds: login.Took.Seconds(), Protocol: login.Protocol, Throttled: login.Throttled}
	if login.Address.IsValid() {
		out.Address = login.Address.String()
	}
	return out
}

func serverConnections(account upstream.AccountState) admin.ServerConnections {
	u := account.Connections
	out := admin.ServerConnections{
		Busy:        u.Busy,
		Unused:      u.Unused,
		Waiting:     u.Waiting,
		Watching:    u.Watching,
		MaxCommands: u.MaxCommands,
		MaxWatching: u.MaxWatching,
	}
	if limit := u.Limit; !limit.At.IsZero() {
		out.Limit = &admin.ServerLimit{At: limit.At, Text: limit.Text, Open: limit.Open, Shared: limit.Shared}
	}
	return out
}

func watchedMailbox(w upstream.ExplainedWatch) admin.WatchedMailbox {
	return admin.WatchedMailbox{
		Mailbox:        w.Mailbox,
		Method:         string(w.Method),
		Reason:         w.Reason,
		Limited:        w.Limited,
		Failing:        w.Failing,
		PollSeconds:    w.Interval.Seconds(),
		MaxPollSeconds: w.MaxInterval.Seconds(),
		Reported:       w.Reported,
		RetryAt:        w.RetryAt,
	}
}

// Troubled returns this node's clients that do not read, or keep sending bad commands.
func (l *Local) Troubled() (list []admin.Connection) {
	list = imapConnections(l.IMAP.TroubledConnections())
	for _, c := range l.Passthrough.Sessions(func(c *passthrough.Session) bool { return c.ID != "" }) {
		if c.NotReading() {
			list = append(list, passthroughConnection(c))
		}
	}
	return list
}

func imapConnections(found []imapserver.Connection) []admin.Connection {
	list := make([]admin.Connection, len(found))
	for i, c := range found {
		list[i] = imapConnection(c)
	}
	return list
}

func imapConnection(c imapserver.Connection) admin.Connection {
	return admin.Connection{
		LoginID:     c.LoginID,
		User:        c.User,
		Agent:       c.Agent,
		AppPassword: c.AppPassword,
		Address:     c.Address.String(),
		Client:      c.Client,
		TLS:         c.TLS,
		Mailbox:     c.Mailbox,
		Since:       c.Since,
		Active:      c.Active,
		NotReading:  c.NotReading,
		BadCommands: c.BadCommands,
	}
}

func passthroughConnection(c *passthrough.Session) admin.Connection {
	return admin.Connection{
		LoginID:     c.ID,
		User:        c.User,
		Agent:       c.Agent,
		AppPassword: c.Login.AppPasswordName(),
		Address:     c.Address.String(),
		Protocol:    string(c.Service),
		TLS:         c.TLS,
		Since:       c.Since,
		Active:      c.Active(),
		NotReading:  c.NotReading(),
	}
}
