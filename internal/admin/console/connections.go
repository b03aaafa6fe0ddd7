package console

import (
	"cmp"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/mailbox"
)

// connectionsPage is the content of the page about connections.
type connectionsPage struct {
	User, Address string // the search
	Exact         string // the name of a connected user whom the search names in full
	Connections   connectionList
}

// connectionsPath returns the path of the page with the result of a search.
func connectionsPath(user, address string) string {
	if user == "" && address == "" {
		return "/connections"
	}
	return "/connections?" + url.Values{"user": {user}, "address": {address}}.Encode()
}

// A connectionList has the latest connections.
type connectionList struct {
	Latest     []admin.Connection
	Total      int
	Unanswered string // names of the nodes that did not answer
	Now        time.Time
}

// Idle returns the time since the last command of a connection.
func (l connectionList) Idle(c admin.Connection) time.Duration { return l.Now.Sub(c.Active) }

// connectionsOf returns the selected connections that wanted accepts. wanted may be nil.
func (v *request) connectionsOf(which admin.Selection, wanted func(*admin.Connection) bool) (connectionList, error) {
	list := connectionList{Now: time.Now()}
	cut := func() {
		slices.SortFunc(list.Latest, func(a, b admin.Connection) int {
			return cmp.Or(b.Since.Compare(a.Since), cmp.Compare(a.LoginID, b.LoginID))
		})
		list.Latest = list.Latest[:min(len(list.Latest), maxRows)]
	}
	var unanswered []string
	err := v.o.Admin.Each(v.r.Context(), admin.ListConnections{Selection: which}, func(i admin.ConnectionItem) {
		unanswered = i.Unanswered // only in the last item
		if i.Connection == nil || wanted != nil && !wanted(i.Connection) {
			return
		}
		list.Total++
		list.Latest = append(list.Latest, *i.Connection)
		if len(list.Latest) == 2*maxRows {
			cut()
		}
	})
	cut()
	list.Unanswered = strings.Join(v.withMissing(unanswered), ", ")
	return list, err
}

func (v *request) connections() (err error) {
	page := connectionsPage{User: v.query("user"), Address: v.query("address")}
	which := admin.Selection{Address: page.Address}
	if _, err := which.Network(); err != nil {
		v.refuseForm("search", invalid("address", "this is neither an IP address, such as 192.0.2.7, nor a network, such as 192.0.2.0/24"))
		return v.show("connections", "Connections", page)
	}
	exact, _ := v.o.Admin.Names.Normalize(page.User) // a part of a name need not be valid
	if u, err := v.findUser(v.r, page.User); err == nil {
		exact = u.Name // of an alias
	}
	has := nameSearch(page.User)
	page.Connections, err = v.connectionsOf(which, func(c *admin.Connection) bool {
		if c.User == exact {
			page.Exact = exact
			return true
		}
		return has(c.User) || has(c.Agent)
	})
	if err != nil {
		return err
	}
	return v.show("connections", "Connections", page)
}

// connectionSubject describes the connection in the form, which must belong to this user.
func (v *request) connectionSubject(user string) (string, error) {
	id := v.field("id")
	if user == "" || id == "" {
		return "", refuse(mailbox.Cannot, "the form names no connection")
	}
	found, err := v.connectionsOf(admin.Selection{User: user, LoginID: id}, nil)
	switch {
	case err != nil:
		return "", err
	case found.Total == 0 && found.Unanswered != "":
		return "", refuse(mailbox.Unavailable, "the connection has ended, or it is on a node that does not answer")
	case found.Total == 0:
		return "", doneAlready("The connection has ended.")
	}
	c := found.Latest[0]
	program := display.Printable(cmp.Or(c.Client, c.Protocol, "unknown program"))
	return c.User + " from " + c.Address + " (" + program + ", session " + id + ")", nil
}

// endConnection ends the connection that connectionSubject has checked.
func (v *request) endConnection() (string, error) {
	ended, err := v.do(admin.Disconnect{LoginID: v.field("id")})
	return endedText(ended), err
}

func (v *request) endAllConnections() (string, error) {
	if v.field("user") == "" {
		return "", refuse(mailbox.Cannot, "the form has no user")
	}
	ended, err := v.do(admin.Disconnect{User: v.field("user")})
	return endedText(ended) + v.remainingAccessNote(v.field("user")), err
}

func endedText(e admin.Ended) string {
	text := "Ended: " + plural(e.Connections, "connection") + "."
	if len(e.Unanswered) > 0 {
		text += " No answer from: " + strings.Join(e.Unanswered, ", ") + "."
	}
	return text
}

// programName describes the client of a connection to its user.
func programName(c admin.Connection) string {
	protocols := map[string]string{"pop3": "POP3", "managesieve": "ManageSieve, for filters", "submission": "SMTP, for sending"}
	protocol := protocols[c.Protocol]
	if c.Client != "" && protocol != "" {
		return c.Client + " (" + protocol + ")"
	}
	return cmp.Or(c.Client, protocol, "unknown program")
}
