package console

import (
	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/mailbox"
)

// eventsPage is the content of the page about the receivers of events.
type eventsPage struct {
	Groups []admin.EventGroup
	Dead   []admin.DeadEvent
	More   int64 // dead letters that are not on the page
}

// maxRows is the largest number of connections, messages or dead letters on a page.
const maxRows = 200

// groups returns the durable groups, or none if the store does not support them.
func (v *visit) groups() (list []admin.EventGroup, err error) {
	err = admin.Each(v.r.Context(), v.o.Admin, admin.ListEventGroups{}, func(g admin.EventGroup) { list = append(list, g) })
	if mailbox.KindOf(err) == mailbox.Cannot {
		return nil, nil
	}
	return list, err
}

func (v *visit) events() error {
	groups, err := v.groups()
	if err != nil {
		return err
	}
	page := eventsPage{Groups: groups}
	for _, g := range page.Groups {
		page.More += g.Dead
	}
	if page.More > 0 {
		collect := func(d admin.DeadEvent) { page.Dead = append(page.Dead, d) }
		err := admin.Each(v.r.Context(), v.o.Admin, admin.ListDead{Limit: maxRows}, collect)
		if err != nil {
			return err
		}
		page.More = max(0, page.More-int64(len(page.Dead)))
	}
	return v.show("events", "Webhooks", page)
}
