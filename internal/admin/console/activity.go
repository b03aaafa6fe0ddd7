package console

import (
	"cmp"

	"github.com/starling-mail/starling/internal/status"
)

// changeNames has the words for each status.Change.Cause.
var changeNames = map[string]string{
	status.Delivery: "Delivery",
	"APPEND":        "Message saved",
	"STORE":         "Flags changed",
	"EXPUNGE":       "Expunge",
	"CLOSE":         "Expunge",
	"COPY":          "Copy",
	"MOVE":          "Move",
}

func changeName(c status.Change) string { return cmp.Or(changeNames[c.Cause], "Other change") }

// activity asks the nodes for their latest changes. Each request makes them record changes for a while.
func (v *request) activity(nodes []Node) *status.Activity {
	if v.o.Activity == nil {
		return nil
	}
	var names []string
	for _, n := range nodes {
		names = append(names, n.Name)
	}
	return new(v.o.Activity(v.r.Context(), names))
}
