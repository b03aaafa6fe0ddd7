package imapclient

import (
	"context"

	"github.com/starling-mail/starling/internal/format/imapwire"
)

// A connection holds Conn.Locks only from sending a command until its reply. It holds none during a
// download, an upload, a search or the wait in IDLE, since these can take any time.

// sendWithLocks is send for a connection with Locks. It pipelines only consecutive commands that all need
// a lock, or all need none. The end of the operation releases the last locks.
func (c *Conn) sendWithLocks(cmds []Command) error {
	for {
		count, mailboxes := firstGroup(cmds, c.selected.Name)
		if err := c.lock(mailboxes); err != nil {
			return err
		}
		if err := c.pipeline(cmds[:count]); err != nil {
			return err
		}
		cmds = cmds[count:]
		if len(cmds) == 0 {
			return nil
		}
		if err := c.wait(); err != nil {
			return err
		}
		c.Locks.Unlock()
	}
}

// firstGroup returns the number of commands that can be sent together, and the mailboxes to lock for them.
func firstGroup(cmds []Command, selected string) (count int, mailboxes []string) {
	for i, cmd := range cmds {
		if s, ok := cmd.(*Select); ok {
			selected = s.Mailbox
		}
		name := mailboxToLock(cmd, selected)
		needsLock := name != ""
		groupHasLocks := len(mailboxes) > 0
		if i > 0 && needsLock != groupHasLocks {
			return i, mailboxes
		}
		if needsLock {
			mailboxes = append(mailboxes, name)
		}
	}
	return len(cmds), mailboxes
}

// mailboxToLock returns the mailbox that a command scans or lists, or in which it changes flags, or "".
func mailboxToLock(cmd Command, selected string) string {
	switch cmd := cmd.(type) {
	case *Select, *Noop, *Store, *Expunge, *Unselect:
		return selected
	case *Status:
		return cmd.Mailbox
	case *Messages:
		if cmd.fetch.Items == "UID FLAGS" { // a listing, which never waits for a client
			return selected
		}
	case *Raw:
		if cmd.Command == "STATUS" {
			return firstName(cmd.Arguments)
		}
	}
	return ""
}

func firstName(arguments []imapwire.Value) string {
	for _, v := range arguments {
		if v.Form == imapwire.Name {
			return v.Text
		}
	}
	return ""
}

// scannedByIdle returns the mailboxes to lock for the start of IDLE, and for DONE. Courier scans at both.
// After EXAMINE it does not save the result, so a spare connection need not wait.
func (c *Conn) scannedByIdle() []string {
	if c.Locks == nil || c.selected.Name == "" || c.selected.ReadOnly {
		return nil
	}
	return []string{c.selected.Name}
}

// lock waits for the locks of mailboxes. It fails only if the connection ends.
func (c *Conn) lock(mailboxes []string) error {
	if len(mailboxes) == 0 {
		return nil
	}
	open, cancel := context.WithCancel(context.Background())
	defer cancel()
	c.mu.Lock()
	c.cancelLock = cancel
	c.mu.Unlock()
	if err := c.Err(); err != nil {
		return err
	}
	if err := c.Locks.Lock(open, mailboxes); err != nil {
		return c.Err()
	}
	return nil
}
