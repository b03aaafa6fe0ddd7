package conn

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
		raw, items := c.r.nameAndRest(statusItemsAt)
		name, _ := decodeName(raw, c.utf8)
		c.notifyStatus(name, items)
		c.r.line()
	case kind == "LIST":
		c.r.rest()
		c.notify(Update{Kind: Listed})
	default:
		return false
	}
	return true
}

// notifyStatus passes an unrequested STATUS response on to Updates.
func (c *Conn) notifyStatus(name string, items []byte) {
	status := new(StatusData)
	if status.read(&c.r, items, 0) {
		c.notify(Update{Kind: Counted, Mailbox: name, Status: status})
	}
}

func (c *Conn) notify(u Update) {
	if c.r.err == nil && c.Updates != nil {
		c.Updates(u)
	}
}
