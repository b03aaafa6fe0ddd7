package console

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/mailbox"
)

// eve is the user of a backend for whom clients.ReportUser has a full report.
const eve = "eve@upstream.example"

// ReportUser implements admin.Connections.
func (c *clients) ReportUser(ctx context.Context, user string, aliases []string) (r admin.UserReport, err error) {
	r.User = user
	r.Unanswered, err = c.Connections(ctx, admin.Selection{User: user}, func(one admin.Connection) {
		r.Connections = append(r.Connections, one)
	})
	for _, f := range c.refusals {
		if strings.EqualFold(f.User, user) || len(aliases) > 0 && strings.EqualFold(f.User, aliases[0]) {
			r.Refusals = append(r.Refusals, admin.Refusal{Last: f.Last, Count: f.Count, Node: f.Node, Command: "login", Reason: f.Reason})
		}
	}
	if user != eve {
		return r, err
	}
	earlier := time.Now().Add(-90 * time.Second)
	r.Backend = admin.Backend{Upstream: "pool", Address: "a:993", Why: []string{"the lookup names the host a"}, Problems: []string{"the server is unreachable from n2"}}
	r.ServerConnections = []admin.ServerConnections{{Node: "n1", Busy: 1, MaxCommands: 5, Watching: 9, MaxWatching: 50,
		Limit: &admin.ServerLimit{At: earlier, Open: 10, Text: "<u>too many</u>"}}}
	r.Mailboxes = []admin.WatchedMailbox{
		{Mailbox: "INBOX", Node: "n1", Method: admin.WatchedByIdle, Reported: earlier},
		{Mailbox: "<i>Work", Node: "n2", Method: admin.WatchedByPolling, Limited: true, Reason: "no more connections", PollSeconds: 300, MaxPollSeconds: 300},
	}
	r.Refusals = []admin.Refusal{{Last: earlier, Count: 8, Node: "n2", Command: "APPEND", Status: "NO", Code: "OVERQUOTA", Text: "<script>full</script>"}}
	return r, err
}

func addEve(s *site) {
	s.clients.list = append(s.clients.list,
		admin.Connection{LoginID: "b-1", Node: "n1", User: eve, Address: "192.0.2.20", Mailbox: "INBOX", NotReading: true},
		admin.Connection{LoginID: "b-2", Node: "n2", User: eve, Address: "192.0.2.21", BadCommands: 7})
}

// TestPageOfUpstreamUser: the page has all parts of the report, as text, and no forms for a local
// user. This holds with and without a store.
func TestPageOfUpstreamUser(t *testing.T) {
	for name, withoutStore := range map[string]bool{"store": false, "no store": true} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, func(o *Options) {
				o.Admin.Director = new(fakePool)
				if !withoutStore {
					return
				}
				u, err := o.Admin.Store.User(t.Context(), root)
				if err != nil {
					t.Fatal(err)
				}
				o.Operator = &mailbox.User{Name: root, Admin: true, Password: u.Password, Account: u.Account}
			})
			addEve(s)
			b := newBrowser(t, s).logIn(root, rootPassword).get("/user?name=Eve@upstream.example")
			b.sees("The server is unreachable from n2.",
				"The client at 192.0.2.20 (session b-1) does not read.",
				"The client at 192.0.2.21 (session b-2) has sent 7 bad commands.",
				"1 mailbox can be up to 5m0s late, because of polling: no more connections.",
				"No answer from n3",
				"a:993", "The lookup names the host a.",
				"1 of 5", "9 of 50", "reached with 10 open from this node, 1 minute ago", "<u>too many</u>",
				"INBOX IDLE n1 1 minute ago 1", "<i>Work polling every 5m0s no more connections n2 none yet 0",
				"APPEND NO [OVERQUOTA] <script>full</script>")
			b.misses("Quota").misses("New password").misses("App passwords")
			b.checkForms()

			b.get("/users?search=EVE").sees("Users of backends", "1 user with a client", eve)
			b.get("/users?search=away@upstream.example").sees("open the page of away@upstream.example").misses(eve)
			b.get(userPath(eve)).misses("may not exist")
			b.get("/connections?user="+eve).sees("does not read", "has sent 7 bad commands", "More about "+eve)
			b.get("/user?name=nobody@example.org").sees("Nobody is connected under this exact name")
		})
	}
}

// TestPageOfLocalUser: a local user has no server.
func TestPageOfLocalUser(t *testing.T) {
	b := newBrowser(t, newSite(t, nil)).logIn(root, rootPassword).get("/user?name=lovelace@example.org")
	b.sees(ada, "2 connections", "Last refusals", "Quota").misses("Watched mailboxes").misses("Connections to the backend")
	b.get("/users").misses("Users of backends")
}

// anyName is a backend whose patterns match every name.
type anyName struct{ *clients }

func (anyName) ReportUser(_ context.Context, user string, _ []string) (admin.UserReport, error) {
	return admin.UserReport{User: user, Backend: admin.Backend{Upstream: "pool"}}, nil
}

func TestPageOfMadeUpUser(t *testing.T) {
	s := newSite(t, func(o *Options) { o.Admin.Clients = anyName{new(clients)} })
	newBrowser(t, s).logIn(root, rootPassword).get(userPath("ev@upstream.example")).sees("This account may not exist.")
}

// TestPageOfUserOnMissingNode: the user's clients may be on a node that hangs.
func TestPageOfUserOnMissingNode(t *testing.T) {
	s := newSite(t, func(o *Options) {
		o.Admin.Clients = anyName{new(clients)}
		o.Missing = func() []string { return []string{"n2"} }
	})
	b := newBrowser(t, s).logIn(root, rootPassword).get(userPath(eve))
	b.sees("No answer from n2, so this page cannot tell", "No node that has answered has", "refused recently on the nodes that have answered.")
	b.misses("may not exist", "Nobody is logged in", "Nobody is connected.", "selected a mailbox.")
	b.get("/servers?user=" + eve).misses("may not exist")
}

func TestPageOfRelayedUser(t *testing.T) {
	s := newSite(t, func(o *Options) {
		o.Admin.Director = new(fakePool)
		o.Admin.Clients = relayedClients{o.Admin.Clients.(*clients)}
	})
	addEve(s)
	b := newBrowser(t, s).logIn(root, rootPassword).get(userPath(eve))
	b.sees("One for each IMAP client (relay mode).", "INBOX the client itself (relay mode) n1 – 1").misses("has an IMAP connection", "none yet")
	b.press("End all connections").sees("lock the user on the backend")
	b.get(userPath(ada)).press("End all connections").sees("To prevent this, lock the user.")
}

// relayedClients has the backend of eve in relay mode.
type relayedClients struct{ *clients }

func (c relayedClients) ReportUser(ctx context.Context, user string, aliases []string) (admin.UserReport, error) {
	r, err := c.clients.ReportUser(ctx, user, aliases)
	r.Backend.Relay = true
	r.ServerConnections = nil
	r.Mailboxes = []admin.WatchedMailbox{{Mailbox: "INBOX", Node: "n1", Method: admin.WatchedByClient}}
	return r, err
}

// servedName has served each user, who has left since.
type servedName struct{ anyName }

func (s servedName) ReportUser(ctx context.Context, user string, aliases []string) (admin.UserReport, error) {
	report, err := s.anyName.ReportUser(ctx, user, aliases)
	report.Served = true
	return report, err
}

func TestPageOfUserWhoHasLeft(t *testing.T) {
	s := newSite(t, func(o *Options) {
		o.Admin.Clients = servedName{anyName{new(clients)}}
		o.Admin.Director = &fakePool{change: func(u *admin.UserServer) { u.Used = false }}
	})
	b := newBrowser(t, s).logIn(root, rootPassword)
	b.get(userPath(eve)).misses("may not exist")
	b.get("/servers?user=" + eve).misses("may not exist")
}

func TestQuestionsNameTheirConsequences(t *testing.T) {
	s := newSite(t, func(o *Options) { o.RemovedRetention = 3 * 24 * time.Hour })
	b := newBrowser(t, s).logIn(root, rootPassword)
	b.get(userPath(ada)).press("Remove").sees("can restore the user for 3 days")
	carryOut(t, s, admin.SetDisabled{User: ada, Disabled: true})
	b.get(userPath(ada)).press("New password").press("Generate a new password").sees("stays disabled")
}
