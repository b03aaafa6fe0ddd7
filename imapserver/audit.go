package imapserver

import (
	"sync"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// This file logs who has access to the mailboxes of other users in the built-in store.

// openedMailboxes has the mailboxes of other users that each client has opened. Few clients have any, so
// they are not in the conn.
type openedMailboxes struct {
	mu       sync.Mutex
	byClient map[*client]map[mailbox.ID]bool
}

// add reports whether the client opens the mailbox for the first time.
func (o *openedMailboxes) add(c *client, box mailbox.ID) (isFirst bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.byClient[c][box] {
		return false
	}
	if o.byClient == nil {
		o.byClient = make(map[*client]map[mailbox.ID]bool)
	}
	if o.byClient[c] == nil {
		o.byClient[c] = make(map[mailbox.ID]bool)
	}
	o.byClient[c][box] = true
	return true
}

func (o *openedMailboxes) remove(c *client) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.byClient, c)
}

// logOpened logs that the client reads a mailbox in the store, unless it is the user's own, or this session has
// read it before.
func (c *conn) logOpened(box *mailstore.Info) { c.logOpenedThrough(c.access(), box) }

// logOpenedThrough is logOpened for a mailbox that was found with these rights. For URLFETCH, they
// are those of the URL's user.
func (c *conn) logOpenedThrough(rights access, box *mailstore.Info) {
	if box.Account == c.user.Account || !c.srv.opened.add(&c.client, box.ID) {
		return
	}
	c.logAccess(rights.ownerOf(box), rights.locationOf(box).name).Msg("shared mailbox opened")
}

// logRightsChange logs that the client has given a user or group these rights on a mailbox, which may be none.
func (c *conn) logRightsChange(box *mailstore.Info, grantee string, rights mailbox.Rights) {
	line := c.logAccess(c.access().ownerOf(box), c.access().locationOf(box).name)
	line.Str("grantee", grantee).Stringer("rights", rights).Msg("rights changed")
}

// logAccess begins a line about the mailbox that has this name for its owner.
func (c *conn) logAccess(owner, name string) *zerolog.Event {
	line := c.log(c.srv.opts.Log.Info()).Str("session", c.srv.loginID(c.number))
	if agent := c.agentName(); agent != "" {
		line = line.Str("authcid", agent)
	}
	return line.Str("owner", owner).Str("mailbox", name)
}
