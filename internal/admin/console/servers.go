package console

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/auth/source"
	"github.com/starling-mail/starling/internal/proxy/director"
	"github.com/starling-mail/starling/internal/status"
	"github.com/starling-mail/starling/mailbox"
)

// serversPage is the content of the page about the backends.
type serversPage struct {
	admin.Servers
	Rows    []serverRow
	Search  string            // name of a user
	Found   *admin.UserServer // the server of this user
	Missing string            // names of the voters that do not answer
	Silent  string            // names of the nodes that do not answer
}

// A serverRow is a server with the decisions of administrators, and its row of the overview.
type serverRow struct {
	admin.UpstreamServer
	Overview backendRow // empty if the overview lacks the server
}

func (v *visit) servers() error {
	page := serversPage{Search: v.query("user")}
	var summary status.Summary
	var lookupErr error
	var asks errgroup.Group // together, because each waits for nodes that do not answer
	asks.Go(func() (err error) {
		page.Servers, err = do(v, admin.ListServers{})
		return err
	})
	asks.Go(func() error {
		nodes, unanswered, err := v.o.Nodes(v.r.Context())
		summary = Summarize(nodes, unanswered)
		return err
	})
	if page.Search != "" && !v.live {
		page.Found, lookupErr = v.serverOf(page.Search)
	}
	if err := asks.Wait(); err != nil {
		return err
	}
	if lookupErr != nil {
		v.refuseForm("search", fieldError{lookupErr, "user"})
	}
	page.Rows = serverRows(page.Servers.Servers, backendRows(summary.Backends))
	page.Silent = strings.Join(page.Unanswered, ", ")
	page.Missing = strings.Join(page.Servers.Missing, ", ")
	return v.show("servers", "Backends", page)
}

// serverOf returns the server of a user, or an error that tells why there is none.
func (v *visit) serverOf(user string) (*admin.UserServer, error) {
	found, err := do(v, admin.ServerOf{User: user})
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

// Pools returns the names of the servers to which users can be moved.
func (p serversPage) Pools() (names []string) {
	for _, s := range p.Servers.Servers {
		if s.Pool {
			names = append(names, s.Upstream+"/"+s.Address)
		}
	}
	return names
}

func serverSubject(v *visit) (string, error) {
	if v.field("server") == "" {
		return "", refuse(mailbox.Cannot, "no backend was selected")
	}
	return v.field("server"), nil
}

// setServer changes the state of a server, and returns a notice that begins with done.
func (v *visit) setServer(state, done string) (string, error) {
	if state == "draining" {
		if err := v.checkDrainWait(); err != nil {
			return "", err
		}
	}
	d, err := do(v, admin.ChangeServer{Server: v.field("server"), State: &state, UnlessLast: v.field("last") == ""})
	if d.Warning != "" {
		done += " " + d.Warning
	}
	return done + unreached(d), err
}

// checkDrainWait refuses a drain that would keep the browser waiting.
func (v *visit) checkDrainWait() error {
	delay, err := do(v, admin.GetDrainWait{Server: v.field("server")})
	if err != nil || delay.Seconds == 0 {
		return err
	}
	const text = "users have just had to leave %s, and could lose mail if they returned to it now; try again in %d seconds"
	return refuse(mailbox.Cannot, fmt.Sprintf(text, delay.Vacated, delay.Seconds))
}

// unreached returns a further sentence for the notice about a decision, or "".
func unreached(d admin.Decided) string {
	if len(d.Unanswered) == 0 {
		return ""
	}
	return " These nodes will apply the change when they reconnect: " + strings.Join(d.Unanswered, ", ") + "."
}

// withdrawalDetails describes the effect of draining the server in the form, or of taking it down. For the
// last working server it adds the field "last" to the question, without which the change is refused.
func (v *visit) withdrawalDetails(usual string) (string, error) {
	list, err := do(v, admin.ListServers{})
	if err != nil {
		return "", err
	}
	name := v.field("server")
	pool, address, _ := strings.Cut(name, "/")
	inPool := slices.DeleteFunc(list.Servers, func(s admin.UpstreamServer) bool { return s.Upstream != pool })
	isLast := slices.ContainsFunc(inPool, func(s admin.UpstreamServer) bool { return s.Address == address && s.Last })
	noneInUse := !slices.ContainsFunc(inPool, func(s admin.UpstreamServer) bool { return s.State == "up" }) // it is draining
	if !isLast && !noneInUse {
		v.r.PostForm.Del("last")
		return usual, nil
	}
	v.r.PostForm.Set("last", "yes")
	return "This is the last working backend of the pool " + pool + ". Everybody who uses this pool will be disconnected, " +
		"and cannot log in until you put a backend into use again.", nil
}

// withdrawServer drains the server in the form, or takes it down.
func (v *visit) withdrawServer(command, state, done string) error {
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
