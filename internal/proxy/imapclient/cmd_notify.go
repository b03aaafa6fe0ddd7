package imapclient

import "slices"

// Notify is NOTIFY SET (RFC 5465 §3.1). It asks for the changes of the selected mailbox and of all
// mailboxes in the personal namespaces, which Conn.Updates then receives. It cannot be undone:
// NOTIFY NONE would also switch off the usual updates of the selected mailbox.
type Notify struct{ Reply }

func (*Notify) name() string { return "NOTIFY" }

func (*Notify) write(w *writer) {
	// FlagChange needs MessageNew and MessageExpunge (§5).
	const messageEvents = "MessageNew MessageExpunge FlagChange"
	w.raw("NOTIFY SET (SELECTED (" + messageEvents + ")) (PERSONAL (" + messageEvents + " MailboxName))")
}

func (n *Notify) ended(c *Conn) {
	c.notifying = c.notifying || n.Err == nil
}

// notification reads a response that no command has requested, if NOTIFY explains it. It reports
// whether it has read the response.
func (c *Conn) notification(kind string) bool {
	switch {
	case !c.notifying:
		return false
	case kind == "STATUS":
		c.notifyStatus(c.r.nameAndRest(statusItemsAt))
		c.r.line()
	case kind == "LIST":
		c.r.rest()
		c.notify(Update{Kind: Listed})
	default:
		return false
	}
	return true
}

// notifyStatus passes an unrequested STATUS response on to Updates. Dovecot 2.3 sends its name in
// UTF-8, not in modified UTF-7. So a name with two readings is passed on in both.
func (c *Conn) notifyStatus(rawName, items []byte) {
	decoded, _ := decodeName(rawName, c.utf8)
	literal, _ := decodeName(rawName, true)
	status := new(StatusData)
	if !status.read(&c.r, items, 0) {
		return
	}
	for _, name := range slices.Compact([]string{decoded, literal}) {
		if name != "" {
			c.notify(Update{Kind: Counted, Mailbox: name, Status: status})
		}
	}
}

func (c *Conn) notify(u Update) {
	switch {
	case c.r.err != nil:
	case c.Notified != nil:
		c.Notified(u)
	case c.Updates != nil:
		c.Updates(u)
	}
}
