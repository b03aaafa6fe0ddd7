package imapserver

import (
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/tracker"
)

// Gmail reports changed labels as it reports changed flags. Starling does not keep labels: a change
// of them counts as a change of the message's flags, and sessions then fetch the labels. Only
// clients that have used labels get them, because others may not be able to parse the item.

// labelsItem is the item of FETCH and STORE for the labels of Gmail.
const labelsItem = "X-GM-LABELS"

// noteLabels records that the client knows labels, if they are among the items of its FETCH.
func (c *conn) noteLabels(items *imapwire.FetchItems) {
	if slices.Contains(items.Others, labelsItem) {
		c.enabled |= gmailLabels
	}
}

// storesLabels reports whether an item of STORE changes labels, and whether it has .SILENT.
func storesLabels(item string) (labels, silent bool) {
	name, silent := strings.CutSuffix(strings.ToUpper(item), ".SILENT")
	return strings.TrimLeft(name, "+-") == labelsItem, silent
}

// tellLabels writes the labels of messages whose flags were just reported. If the backend fails,
// they are written later. The error ends the connection.
func (c *conn) tellLabels(changed []tracker.FlagRow) error {
	if c.enabled&gmailLabels == 0 {
		return nil
	}
	s := c.session
	for i := range changed {
		s.untoldLabels.AddNum(changed[i].UID)
	}
	if len(s.untoldLabels) == 0 {
		return nil
	}
	if err := c.flush(); err != nil { // the other changes need not wait for the backend
		return err
	}
	items := imapwire.FetchItems{UID: true, Others: []string{labelsItem}}
	for chunk := range uidset.Chunks(slices.Clone(s.untoldLabels), pageSize) {
		err := c.newFetcher(&items).fetch(chunk)
		if isFatal(err) {
			return err
		}
		if err != nil {
			c.postpone(err, "changes in the mailbox cannot be sent to the client yet")
			return nil
		}
		s.untoldLabels = uidset.Subtract(s.untoldLabels, chunk)
	}
	return nil
}
