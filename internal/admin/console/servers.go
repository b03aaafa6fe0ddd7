package console

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/auth/source"
	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/proxy/director"
	"github.com/starling-mail/starling/internal/status"
	"github.com/starling-mail/starling/mailbox"
)

// serversPage is the content of the page about the backends.
type serversPage struct {
	admin.Servers
	Rows     []serverRow
	Problems []status.Problem  // those of "imapd status" that concern a server
	Search   string            // name of a user
	Found    *admin.UserServer // the server of this user
	IsServed bool              // a node has served this user
	Missing  string            // names of the voters that do not answer
	Silent   string            // names of the nodes that do not answer
	// LacksNodes means that a node does not answer, or has dropped out of the cluster.
	LacksNodes bool
}

// A serverRow is a server with the decisions of administrators, and its row of the overview.
type serverRow struct {
	admin.UpstreamServer
	Overview  backendRow // empty if the overview lacks the server
	DrainWait admin.DrainWait
	HasCard   bool // the page names the users who wait for it, with a remedy
}

// Name returns UPSTREAM/ADDRESS.
func (row serverRow) Name() string { return row.Upstream + "/" + row.Address }

// Obstacle returns the reason why the server takes no users, or "".
func (row serverRow) Obstacle() string {
	switch {
	case row.State != "up":
		return row.State
	case len(row.Failing) > 0:
		return "unreachable"
	case row.Hanging:
		return "hanging"
	case len(row.Problems) > 0 && row.Problems[0].Service == "imap":
		return row.Problems[0].State
	case len(row.Problems) > 0:
		return row.Problems[0].State + " for " + row.Problems[0].Service
	}
	return ""
}

// JoinedProblems is ProblemsBesideHang with each problem once. Node lists all nodes that have it.
func (row serverRow) JoinedProblems() []admin.ServerProblem {
	var joined []admin.ServerProblem
	for _, p := range row.ProblemsBesideHang() {
		i := slices.IndexFunc(joined, func(earlier admin.ServerProblem) bool {
			return earlier.Service == p.Service && earlier.State == p.State
		})
		if i < 0 {
			joined = append(joined, p)
		} else {
			joined[i].Node += ", " + p.Node
		}
	}
	return joined
}

// UnnamedUsers counts the users who wait for an answer, but are not in WaitingUsers.
func (row serverRow) UnnamedUsers() int { return max(row.UnansweredUsers-len(row.WaitingUsers), 0) }

func (v *request) servers() error {
	page := serversPage{Search: v.query("user")}
	var summary status.Summary
	var lookupErr error
	var asks errgroup.Group // together, because each waits for nodes that do not answer
	asks.Go(func() (err error) {
		page.Servers, err = v.do(admin.ListServers{})
		return err
	})
	asks.Go(func() error {
		nodes, unanswered, err := v.o.Nodes(v.r.Context())
		summary = Summarize(nodes, unanswered)
		return err
	})
	if page.Search != "" {
		page.Found, lookupErr = v.serverOf(page.Search)
	}
	if page.Found != nil && !page.Found.Used {
		report, _ := v.do(admin.ReportUser{User: page.Found.User}) // after an error, the page stays in doubt
		page.IsServed = report.Served
	}
	if err := asks.Wait(); err != nil {
		return err
	}
	if lookupErr != nil {
		v.refuseForm("search", fieldError{lookupErr, "user"})
	}
	page.Rows = serverRows(page.Servers.Servers, backendRows(summary.Backends))
	for i := range page.Rows {
		row := &page.Rows[i]
		if row.Pool { // an error means that a reload has just removed the server
			row.DrainWait, _ = v.do(admin.GetDrainWait{Server: row.Name()})
		}
	}
	page.Problems = problemsOfBackends(summary)
	for i := range page.Rows {
		page.joinCards(&page.Rows[i])
	}
	page.Silent = strings.Join(page.Unanswered, ", ")
	page.LacksNodes = len(v.withMissing(page.Unanswered)) > 0
	page.Missing = strings.Join(page.Servers.Missing, ", ")
	return v.show("servers", "Backends", page)
}

// joinCards gives a server one card for its hang: the problem of a long hang, or else its own.
func (p *serversPage) joinCards(row *serverRow) {
	row.HasCard = row.Hanging || row.UnansweredUsers > 0
	if !row.Hanging {
		return
	}
	symptoms := []status.Kind{status.BackendStuck, status.BackendSlow, status.BackendFull, status.BackendUnreachable}
	p.Problems = slices.DeleteFunc(p.Problems, func(problem status.Problem) bool {
		return problem.Subject == row.Name() && slices.Contains(symptoms, problem.Kind)
	})
	row.HasCard = !slices.ContainsFunc(p.Problems, func(problem status.Problem) bool {
		return problem.Subject == row.Name() && problem.Kind == status.BackendFailing
	})
}

func problemsOfBackends(s status.Summary) []status.Problem {
	return slices.DeleteFunc(s.Problems, func(p status.Problem) bool {
		return !slices.ContainsFunc(s.Backends, func(b status.Backend) bool { return b.Name == p.Subject })
	})
}

// serverOf returns the server of a user, or an error that tells why there is none.
func (v *request) serverOf(user string) (*admin.UserServer, error) {
	found, err := v.do(admin.ServerOf{User: user})
	switch {
	case errors.Is(err, director.ErrNoServer):
		return nil, refuse(mailbox.Unavailable, "no backend of the user's pool is in use, so the user cannot log in")
	case errors.Is(err, source.ErrNoLookup):
		return nil, refuse(mailbox.Cannot, "a lookup chooses the user's backend at each login, since it needs the password")
	case err != nil:
		return nil, err
	case found.Upstream != "":
		return &found, nil
	}
	if _, err := v.o.Admin.Store.User(v.r.Context(), found.User); mailbox.KindOf(err) == mailbox.NonExistent {
		return nil, refuse(mailbox.NonExistent, "the store has no such user, and no [[upstream]] serves this name")
	}
	return &found, nil
}

// serverRows joins the servers with their rows of the overview.
func serverRows(servers []admin.UpstreamServer, overview []backendRow) []serverRow {
	byName := make(map[string]backendRow)
	isOtherPort := make(map[string]bool)
	for _, row := range overview {
		byName[row.Name] = row
		for _, port := range row.otherPorts {
			isOtherPort[port.Name] = true
		}
	}
	var rows []serverRow
	listed := make(map[string]bool)
	for _, server := range servers {
		name := server.Upstream + "/" + server.Address
		listed[name] = true
		if isOtherPort[name] {
			continue
		}
		rows = append(rows, serverRow{UpstreamServer: server, Overview: byName[name]})
	}
	for _, row := range overview {
		if !listed[row.Name] { // a server without IMAP, such as one for submission
			upstream, address, _ := strings.Cut(row.Name, "/")
			server := admin.UpstreamServer{Upstream: upstream, Address: address, State: "up"}
			rows = append(rows, serverRow{UpstreamServer: server, Overview: row})
		}
	}
	return rows
}

// Targets returns the servers to which users can be moved.
func (p serversPage) Targets() []serverRow {
	return slices.DeleteFunc(slices.Clone(p.Rows), func(row serverRow) bool { return !row.Pool })
}

// MoveHasEffect reports whether the user who was found is at the place that an administrator has chosen.
func (p serversPage) MoveHasEffect() bool { return isAt(p.Found, p.Found.Moved) }

// OtherTarget returns the place that an administrator has chosen for that user if it is not in Targets, or "".
func (p serversPage) OtherTarget() string {
	if slices.ContainsFunc(p.Targets(), func(row serverRow) bool { return row.Name() == p.Found.Moved }) {
		return ""
	}
	return p.Found.Moved
}

// MoveObstacle returns the Obstacle of the server that an administrator has chosen for that user.
func (p serversPage) MoveObstacle() string {
	for _, row := range p.Rows {
		if row.Name() == p.Found.Moved {
			return row.Obstacle()
		}
	}
	return ""
}

func serverSubject(v *request) (string, error) {
	if v.field("server") == "" {
		return "", refuse(mailbox.Cannot, "no backend was selected")
	}
	return v.field("server"), nil
}

// faultOf returns a sentence on the fault of a server that is about to get users, or "".
func (v *request) faultOf(name string) (string, error) {
	list, err := v.do(admin.ListServers{})
	for _, server := range list.Servers {
		server.State = "up" // only its health matters
		row := serverRow{UpstreamServer: server}
		if row.Name() == name && row.Obstacle() != "" {
			return name + " is " + row.Obstacle() + ", so it cannot serve users properly until that is repaired.", nil
		}
	}
	return "", err
}

// setServer changes the state of a server, and returns a notice that begins with done.
func (v *request) setServer(state, done string) (string, error) {
	if err := v.checkStateAsSeen(state); err != nil {
		return "", err
	}
	if state == "draining" {
		if err := v.checkDrainWait(); err != nil {
			return "", err
		}
	}
	d, err := v.do(admin.ChangeServer{Server: v.field("server"), State: &state, UnlessLast: v.field("last") == ""})
	if d.Warning != "" {
		done += " " + d.Warning
	}
	return done + unreached(d), err
}

// checkStateAsSeen refuses to undo a decision that somebody has made since the administrator has seen the
// list. "down" undoes nothing, and may be urgent.
func (v *request) checkStateAsSeen(wanted string) error {
	seen := v.field("seen")
	if seen == "" || wanted == "down" {
		return nil
	}
	list, err := v.do(admin.ListServers{})
	if err != nil {
		return err
	}
	for _, s := range list.Servers {
		name := s.Upstream + "/" + s.Address
		if name == v.field("server") && s.State != seen && s.State != wanted {
			return refuse(mailbox.InUse, "somebody has changed the state of "+name+" to “"+s.State+"” meanwhile"+unchanged)
		}
	}
	return nil
}

// checkDrainWait refuses a drain that would keep the browser waiting.
func (v *request) checkDrainWait() error {
	delay, err := v.do(admin.GetDrainWait{Server: v.field("server")})
	if err != nil || delay.Seconds == 0 {
		return err
	}
	const text = "users have just had to leave %s, and could lose mail if they returned to it now; " +
		"the list shows when the drain is possible"
	return refuse(mailbox.Cannot, fmt.Sprintf(text, delay.Vacated))
}

// unreached returns a further sentence for the notice about a decision, or "".
func unreached(d admin.Decided) string {
	if len(d.Unanswered) == 0 {
		return ""
	}
	return " These nodes will apply the change when they reconnect: " + strings.Join(d.Unanswered, ", ") + "."
}

// withdrawalDetails describes the effect of giving the server in the form a state. If no other server can
// take its users, it adds the field "last" to the question, without which the change is refused.
func (v *request) withdrawalDetails(state string) (string, error) {
	if state == "draining" {
		if err := v.checkDrainWait(); err != nil {
			return "", err
		}
	}
	list, err := v.do(admin.ListServers{})
	if err != nil {
		return "", err
	}
	pool, address, _ := strings.Cut(v.field("server"), "/")
	var server admin.UpstreamServer
	anyInUse := false
	for _, s := range list.Servers {
		if s.Upstream != pool {
			continue
		}
		anyInUse = anyInUse || s.State == "up"
		if s.Address == address {
			server = s
		}
	}
	if !server.Last && anyInUse {
		v.r.PostForm.Del("last")
		withdrawal, err := v.do(admin.GetWithdrawal{Server: v.field("server")})
		return strings.TrimSpace(withdrawal.Warning + " " + withdrawalEffect(server, state)), err
	}
	v.r.PostForm.Set("last", "yes")
	if len(server.Failing) > 0 {
		return "This backend is unreachable, and no other backend of the pool " + pool + " can take its users. " +
			"They cannot log in until a backend works and is in use.", nil
	}
	return "This is the last working backend of the pool " + pool + ". Everybody who uses this pool will be disconnected, " +
		"and cannot log in until you put a backend into use again.", nil
}

// stopFirst begins the warning before users leave a server that has not answered their work.
const stopFirst = `First stop it with "kill -9" or reset its machine, or it may do that work while `

// withdrawalEffect describes how the users of a server reach the other ones.
func withdrawalEffect(server admin.UpstreamServer, state string) string {
	effect := "All its users are moved to the other backends at the same time."
	unanswered := " It has not answered the mail or commands of %s. " + stopFirst + "they are on another backend."
	if state == "draining" {
		effect = "Its users are moved to the other backends, one after another. Their mail programs reconnect automatically."
		unanswered = " It has not answered the mail or commands of %s. They stay there until it answers."
	}
	if server.UnansweredUsers == 0 && state != "draining" && len(server.Failing) > 0 {
		return effect + ` If it is frozen, first stop it with "kill -9" or reset its machine: it must not resume while they are on another backend.`
	}
	if server.UnansweredUsers == 0 {
		return effect
	}
	return effect + fmt.Sprintf(unanswered, display.Count(server.UnansweredUsers, "user"))
}

// withdrawServer drains the server in the form, or takes it down.
func (v *request) withdrawServer(command, state, done string) error {
	isLast := v.field("last") != ""
	if isLast {
		done += " The users of its pool cannot log in until you put a backend into use again."
	}
	text, err := v.setServer(state, done)
	v.audit(command, "", err)
	if err != nil {
		return err
	}
	return v.back(v.origin(), notice{Text: text, Wrong: isLast})
}
