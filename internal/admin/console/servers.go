package console

import (
	"fmt"
	"strings"

	"github.com/starling-mail/starling/internal/admin"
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
	page := serversPage{Search: strings.TrimSpace(v.r.FormValue("user"))}
	var err error
	if page.Servers, err = do(v, admin.ListServers{}); err != nil {
		return err
	}
	nodes, unanswered, err := v.o.Nodes(v.r.Context())
	if err != nil {
		return err
	}
	summary := Summarize(nodes, unanswered, v.o.ExpiryWarning)
	page.Rows = serverRows(page.Servers.Servers, backendRows(summary.Backends))
	page.Silent = strings.Join(page.Unanswered, ", ")
	page.Missing = strings.Join(page.Servers.Missing, ", ")
	if page.Search != "" {
		found, err := do(v, admin.ServerOf{User: page.Search})
		if err != nil {
			return err
		}
		page.Found = &found
	}
	return v.show("servers", "Backends", page)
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
		row, found := byName[name]
		if found {
			server.Users = row.Users // there, a user with clients on several nodes counts once
		}
		rows = append(rows, serverRow{UpstreamServer: server, Overview: row})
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
	d, err := do(v, admin.ChangeServer{Server: v.field("server"), State: &state})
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
