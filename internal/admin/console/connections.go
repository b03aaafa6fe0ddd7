package console

import (
	"slices"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/admin"
)

// connectionsPage is the content of the page about connections.
type connectionsPage struct {
	User, Address string // the search
	Connections   connectionList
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

func (v *visit) connectionsOf(which admin.Selection) (connectionList, error) {
	list := connectionList{Now: time.Now()}
	cut := func() {
		slices.SortFunc(list.Latest, func(a, b admin.Connection) int { return b.Since.Compare(a.Since) })
		list.Latest = list.Latest[:min(len(list.Latest), maxRows)]
	}
	err := admin.Each(v.r.Context(), v.o.Admin, admin.ListConnections{Selection: which}, func(i admin.ConnectionItem) {
		list.Unanswered = strings.Join(i.Unanswered, ", ") // only in the last item
		if i.Connection == nil {
			return
		}
		list.Total++
		list.Latest = append(list.Latest, *i.Connection)
		if len(list.Latest) == 2*maxRows {
			cut()
		}
	})
	cut()
	return list, err
}

func (v *visit) connections() error {
	page := connectionsPage{User: v.r.FormValue("user"), Address: v.r.FormValue("address")}
	var err error
	page.Connections, err = v.connectionsOf(admin.Selection{User: page.User, Address: page.Address})
	if err != nil {
		return err
	}
	return v.show("connections", "Connections", page)
}
