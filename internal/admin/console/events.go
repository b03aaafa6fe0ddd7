package console

import (
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/mailbox"
)

// eventsPage is the content of the page about the receivers of events.
type eventsPage struct {
	admin.Events
	More int64 // dead letters that are not on the page
}

// maxRows is the largest number of connections or messages on a page, and of each node's dead letters.
const maxRows = 200

func (v *request) events() error {
	events, err := v.o.Admin.AllEvents(v.r.Context(), maxRows)
	if err != nil {
		return err
	}
	page := eventsPage{Events: events}
	page.Unanswered = v.withMissing(events.Unanswered) // a stopped proxy keeps its events
	for _, r := range events.Receivers {
		page.More += r.Dead
	}
	page.More = max(0, page.More-int64(len(events.Dead)))
	return v.show("events", "Webhooks", page)
}

// NodeOf returns the node that has a receiver's events or, for a shared store, handles them.
func (eventsPage) NodeOf(r admin.Receiver) string {
	if r.Home != "" {
		return r.Home
	}
	node, _, _ := strings.Cut(r.Node, "/") // the instance of the program follows
	return node
}

// HasHomes reports whether some events belong to one node of a cluster.
func (p eventsPage) HasHomes() bool {
	return slices.ContainsFunc(p.Receivers, func(r admin.Receiver) bool { return r.Home != "" })
}

// changeEvents changes the receiver or the dead letters in the row of the form.
func (v *request) changeEvents(do string) (int, error) {
	c := admin.EventChange{
		Do:    do,
		Home:  v.field("node"),
		Shard: v.field("shard"),
		ID:    v.field("id"),
		Group: v.field("group"),
	}
	if c.Group == "" {
		return 0, refuse(mailbox.Cannot, "the form names no receiver")
	}
	return v.o.Admin.ChangeEvents(v.r.Context(), c)
}

// changeDead is changeEvents for dead letters.
func (v *request) changeDead(do string) (int, error) {
	changed, err := v.changeEvents(do)
	if err == nil && changed == 0 {
		return 0, doneAlready("These events are no longer among the dead letters.")
	}
	return changed, err
}

// eventPlace returns words such as " on node n2" for the row of the form, or "".
func (v *request) eventPlace() string {
	switch {
	case v.field("node") != "":
		return " on node " + v.field("node")
	case v.field("shard") != "":
		return " in " + v.field("shard")
	}
	return ""
}

func deadSubject(v *request) (string, error) {
	letters := "all dead letters"
	if id := v.field("id"); id != "" {
		letters = "dead letter " + id
	}
	return letters + " of " + v.field("group") + v.eventPlace(), nil
}
