package console

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/status"
	"github.com/starling-mail/starling/mailbox"
)

// A fakePool has two equal servers, and one user.
type fakePool struct {
	servers []admin.UpstreamServer
	moved   string
	wait    admin.DrainWait
	change  func(*admin.UserServer) // if set, it changes the result of ServerOf
}

func (p *fakePool) Servers(context.Context) (admin.Servers, error) {
	return admin.Servers{Servers: slices.Clone(p.servers), Voters: []string{"n1", "n2", "n3"}, Missing: []string{"n3"}, Unanswered: []string{"n3"}}, nil
}

func (p *fakePool) ServerOf(_ context.Context, user string) (admin.UserServer, error) {
	found := admin.UserServer{User: user, Upstream: "pool", Address: "a:993", Used: true, Moved: p.moved, Configured: "pool"}
	if p.change != nil {
		p.change(&found)
	}
	return found, nil
}

func (p *fakePool) Move(_ context.Context, _, to string) (admin.Decided, error) {
	p.moved = to
	return admin.Decided{}, nil
}

func (p *fakePool) Change(_ context.Context, c admin.ChangeServer) (admin.Decided, error) {
	for i := range p.servers {
		if s := &p.servers[i]; s.Upstream+"/"+s.Address == c.Server {
			if s.Last && c.UnlessLast && *c.State != "up" {
				return admin.Decided{}, refuse(mailbox.InUse, "it is the last server")
			}
			s.State = *c.State
		}
	}
	return admin.Decided{Unanswered: []string{"n3"}}, nil
}

func (p *fakePool) DrainWait(server string) (admin.DrainWait, error) {
	if server == p.wait.Vacated {
		return admin.DrainWait{}, nil
	}
	return p.wait, nil
}

func (p *fakePool) Withdrawal(_ context.Context, server string) (admin.Withdrawal, error) {
	return admin.Servers{Servers: p.servers}.Withdrawal(server), nil
}

// TestServers lets an administrator take a server out of use, and move a user.
func TestServers(t *testing.T) {
	pool := &fakePool{servers: []admin.UpstreamServer{
		{Upstream: "pool", Address: "a:993", Pool: true, State: "up", Weight: 100, Users: 7},
		{Upstream: "pool", Address: "b:993", Pool: true, State: "up", Weight: 100, Failing: []string{"n2"}},
		{Upstream: "old", Address: "c:993", State: "up"},
	}}
	s := newSite(t, func(o *Options) { o.Admin.Director = pool })
	b := newBrowser(t, s).logIn(root, rootPassword).get("/servers")
	b.sees("These voters do not answer: n3.", "pool/a:993 – ok 100 7", "unreachable from n2", "old/c:993")
	b.checkForms()
	b.press("Drain").sees("Drain the backend pool/a:993?").press("Drain").sees("The backend is being drained.", "draining")
	b.press("Use again").press("Use it again").sees("The backend is in use. These nodes will apply the change when they reconnect: n3.")
	b.press("Take out of use").press("Take it out of use").sees("The backend is out of use.", "down")
	b.get("/servers?user="+ada).sees("ada@example.org is logged in, or was a moment ago, on pool/a:993").press("Move", "server", "pool/b:993").sees("Move "+ada+" to pool/b:993?").press("Move the user").
		sees("The user moves to pool/b:993 as soon as that is possible.", "An administrator has chosen pool/b:993, but that backend is unreachable.")
	b.checkForms()
	s.logs(t, root, "upstream move", ada, `"server":"pool/b:993"`)
}

// TestEachPageCountsAsItsCommand: the overview has the IMAP users of "imapd status", and the page about
// backends all users of "imapd upstream list".
func TestEachPageCountsAsItsCommand(t *testing.T) {
	report := status.Report{Backends: []status.Backend{{Name: "pool/a:993", State: "ok", Users: 2, Names: []string{"ada", "bob"}}}}
	s := newSite(t, func(o *Options) {
		o.Admin.Director = &fakePool{servers: []admin.UpstreamServer{{Upstream: "pool", Address: "a:993", State: "up", Users: 4}}}
		o.Nodes = func(context.Context) ([]Node, []string, error) {
			return []Node{{Name: "n1", Status: report}, {Name: "n2", Status: report}}, nil, nil
		}
	})
	b := newBrowser(t, s).logIn(root, rootPassword)
	b.get("/").sees("pool/a:993 – ok 2")
	b.get("/servers").sees("pool/a:993 – ok – 4")
}

func TestBothPagesHaveOneRowForEachServer(t *testing.T) {
	port := func(name, state, service string) status.Backend {
		return status.Backend{Name: name, State: state, Services: []string{service}}
	}
	report := status.Report{Backends: []status.Backend{
		port("mail/a:993", "ok", "imap"),
		port("mail/a:24", "unreachable", "lmtp"),
		port("mail/a:995", "ok", "pop3"),
		port("mail/smtp:587", "ok", "submission"),
		port("pool/b:993", "ok", "imap"),
		port("pool/b:1993", "ok", "imap"),
	}}
	s := newSite(t, func(o *Options) {
		o.Admin.Director = &fakePool{servers: []admin.UpstreamServer{
			{Upstream: "mail", Address: "a:993", State: "up"},
			{Upstream: "mail", Address: "a:24", State: "up"},
			{Upstream: "pool", Address: "b:993", State: "up"},
			{Upstream: "pool", Address: "b:1993", State: "up"},
		}}
		o.Nodes = func(context.Context) ([]Node, []string, error) {
			return []Node{{Name: "n1", Status: report}}, nil, nil
		}
	})
	b := newBrowser(t, s).logIn(root, rootPassword)
	for _, page := range []string{"/", "/servers"} {
		b.get(page)
		b.sees("mail/a:993 imap, lmtp, pop3 lmtp unreachable", "mail/smtp:587 submission ok")
		b.sees("pool/b:993 imap ok", "pool/b:1993 imap ok")
		b.misses("a:24", "a:995")
	}
}

func TestLastServer(t *testing.T) {
	const warning = "Everybody who uses this pool will be disconnected"
	pool := &fakePool{servers: []admin.UpstreamServer{
		{Upstream: "pool", Address: "a:993", Pool: true, State: "up"},
		{Upstream: "pool", Address: "b:993", Pool: true, State: "draining", Failing: []string{"n2"}},
	}}
	b := newBrowser(t, newSite(t, func(o *Options) { o.Admin.Director = pool })).logIn(root, rootPassword).get("/servers")
	b.sees("draining unreachable from n2").press("Drain").misses(warning)
	pool.servers[0].Last = true // after the question
	b.press("Drain").sees("It is the last server.", "pool/a:993 – ok")
	b.press("Drain").sees(warning).press("Drain").find(`notice wrong[^>]*>[^<]*cannot log in`)
	pool.servers[0].Last = false
	b.press("Take out of use").sees("pool/a:993", warning).press("Take it out of use").sees("pool/a:993 – down")
}

func TestWarningOfUnsoundSuccessors(t *testing.T) {
	const warning = "No other backend can serve the users of pool/a:993 properly: pool/b:993 hangs."
	for _, button := range []string{"Drain", "Take out of use"} {
		pool, b := onTwoServers(t, admin.UpstreamServer{State: "up"}, admin.UpstreamServer{State: "up", Hanging: true})
		b.press(button).sees(warning)
		pool.servers[1].Hanging = false
		b.get("/servers").press(button).misses("No other backend")
	}
}

// onTwoServers returns the page about the backends pool/a:993 and pool/b:993, which have these states.
func onTwoServers(t *testing.T, a, b admin.UpstreamServer) (*fakePool, *browser) {
	a.Address, b.Address = "a:993", "b:993"
	pool := &fakePool{servers: []admin.UpstreamServer{a, b}}
	for i := range pool.servers {
		pool.servers[i].Upstream = "pool"
		pool.servers[i].Pool = true
	}
	s := newSite(t, func(o *Options) { o.Admin.Director = pool })
	return pool, newBrowser(t, s).logIn(root, rootPassword).get("/servers")
}

func TestReasonForUsersServer(t *testing.T) {
	pool, b := onTwoServers(t, admin.UpstreamServer{State: "up"}, admin.UpstreamServer{State: "draining"})
	b.get("/servers?user="+ada).sees("pool/a:993 (up)", "pool/b:993 (draining)").misses("has chosen")
	b.press("Move", "server", "pool/b:993").press("Move the user")
	b.sees("An administrator has chosen pool/b:993, but that backend is draining.").misses("because an administrator")
	pool.servers[1].State = "up"
	b.get("/servers?user=" + ada).sees("but the user has not moved there yet.")
	for _, place := range []string{"pool/a:993", "pool"} {
		pool.moved = place
		b.get("/servers?user=" + ada).sees("because an administrator has chosen " + place + ".")
	}
}

func TestDrainOfUnreachableLastServer(t *testing.T) {
	unreachable := admin.UpstreamServer{State: "up", Last: true, Failing: []string{"n1"}}
	_, b := onTwoServers(t, unreachable, admin.UpstreamServer{State: "down"})
	b.press("Drain").sees("This backend is unreachable, and no other backend of the pool pool can take its users.").misses("last working")
	b.press("Drain").sees("draining")
}

func TestDrainWaitPrecedesQuestion(t *testing.T) {
	pool, b := onTwoServers(t, admin.UpstreamServer{State: "up"}, admin.UpstreamServer{State: "down"})
	pool.wait = admin.DrainWait{Seconds: 90, Vacated: "pool/b:993"}
	b.press("Drain").sees("have just had to leave pool/b:993", "drain possible in 90 seconds").misses("Drain the backend")
	pool.wait.Seconds = 88
	b.get("/servers").find(`(?s)id="live".*drain possible in 88 seconds.*</table>`)
	pool.wait = admin.DrainWait{}
	b.get("/servers").misses("drain possible")
	b.press("Drain").sees("Drain the backend pool/a:993?")
}

func TestHangingServer(t *testing.T) {
	full := []admin.ServerProblem{{Node: "n1", Service: "imap", State: admin.ServerFull}}
	hanging := admin.UpstreamServer{State: "up", Hanging: true, UnansweredUsers: 2, WaitingUsers: []string{ada}, Problems: full}
	_, b := onTwoServers(t, hanging, admin.UpstreamServer{State: "up"})
	b.sees("pool/a:993 – hanging 2 users waiting for an answer").misses("is full")
	b.sees("pool/a:993 hangs.", "Waiting "+ada+" and 1 more", `stop it with "kill -9"`)
	b.press("Drain").sees("of 2 users. They stay there until it answers.")
	b.get("/servers").press("Take out of use").sees("kill -9")
}

func TestHangOfLastServer(t *testing.T) {
	_, b := onTwoServers(t, admin.UpstreamServer{State: "up", Hanging: true, Last: true}, admin.UpstreamServer{State: "down"})
	b.sees("Repair the storage, and leave the backends alone").misses("kill -9")
}

func TestBackendsPageHasTheRemedies(t *testing.T) {
	report := status.Report{
		Backends: []status.Backend{{Name: "pool/a:993", State: "unreachable", Affected: []string{"lmtp"}}},
		Problems: []status.Problem{
			{Kind: status.BackendUnreachable, Severity: status.Critical, Subject: "pool/a:993", Text: "It is silent.", Remedy: "Wake it."},
			{Kind: status.DiskLow, Severity: status.Warning, Subject: "/var", Text: "The disk is full."},
		},
	}
	s := newSite(t, func(o *Options) {
		o.Admin.Director = &fakePool{servers: []admin.UpstreamServer{{Upstream: "pool", Address: "a:993", State: "up"}}}
		o.Nodes = func(context.Context) ([]Node, []string, error) { return []Node{{Name: "n1", Status: report}}, nil, nil }
	})
	b := newBrowser(t, s).logIn(root, rootPassword).sees("lmtp unreachable")
	b.get("/servers").sees("lmtp unreachable", "It is silent.", "Remedy Wake it.").misses("The disk")
}

// TestOpenQuestionUndoesNoDecision: another administrator changes the state before the confirmation.
func TestOpenQuestionUndoesNoDecision(t *testing.T) {
	for _, c := range []struct{ seen, button, confirm, meanwhile, want string }{
		{"up", "Drain", "Drain", "down", "down"},
		{"up", "Drain", "Drain", "draining", "draining"},
		{"draining", "Use again", "Use it again", "down", "down"},
		{"up", "Take out of use", "Take it out of use", "draining", "down"},
	} {
		pool, b := onTwoServers(t, admin.UpstreamServer{State: c.seen}, admin.UpstreamServer{State: "up"})
		b.press(c.button)
		pool.servers[0].State = c.meanwhile
		b.press(c.confirm)
		isRefused := strings.Contains(b.text, "nothing was changed")
		if got := pool.servers[0].State; got != c.want || isRefused != (c.meanwhile == "down") {
			t.Errorf("%+v: the server is %s; refused: %v", c, got, isRefused)
		}
	}
}

func TestProblemOfSeveralNodesHasOneBadge(t *testing.T) {
	failing := admin.UpstreamServer{State: "up", Problems: []admin.ServerProblem{
		{Node: "n1", Service: "lmtp", State: "unreachable"},
		{Node: "n1", Service: "pop3", State: "unreachable"},
		{Node: "n2", Service: "lmtp", State: "unreachable"},
	}}
	_, b := onTwoServers(t, failing, admin.UpstreamServer{State: "up"})
	b.get("/servers").sees("lmtp is unreachable for n1, n2", "pop3 is unreachable for n1").misses("for n2")
}

func TestFaultyTargetHasWarning(t *testing.T) {
	dead := admin.UpstreamServer{State: "down", Failing: []string{"n1"}}
	_, b := onTwoServers(t, admin.UpstreamServer{State: "up"}, dead)
	b.press("Use again").sees("pool/b:993 is unreachable")
	b.get("/servers?user="+ada).press("Move", "server", "pool/b:993").sees("pool/b:993 is unreachable")

	_, b = onTwoServers(t, admin.UpstreamServer{State: "up"}, admin.UpstreamServer{State: "down"})
	b.press("Use again").misses("cannot serve")
}

func TestHangingServerHasOneCard(t *testing.T) {
	stuck := status.Problem{Kind: status.BackendStuck, Subject: "pool/a:993"}
	longHang := status.Problem{Kind: status.BackendFailing, Subject: "pool/a:993"}
	for _, problem := range []status.Problem{stuck, longHang} {
		report := status.Report{Backends: []status.Backend{{Name: "pool/a:993", Hanging: true}}, Problems: []status.Problem{problem}}
		s := newSite(t, func(o *Options) {
			o.Admin.Director = &fakePool{servers: []admin.UpstreamServer{{Upstream: "pool", Address: "a:993", State: "up", Hanging: true}}}
			o.Nodes = func(context.Context) ([]Node, []string, error) { return []Node{{Name: "n1", Status: report}}, nil, nil }
		})
		b := newBrowser(t, s).logIn(root, rootPassword).get("/servers")
		if cards := strings.Count(b.raw, "<article"); cards != 1 {
			t.Errorf("%d cards beside %s", cards, problem.Kind)
		}
	}
}
