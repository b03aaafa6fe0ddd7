package upstream

import (
	"context"
	"maps"
	"math"
	"slices"
	"strings"
	"unicode"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// Rename implements mailstore.Writer. The mailbox keeps its ID only if the server has mailbox
// IDs (RFC 8474); otherwise sessions of renamed mailboxes end. Renaming INBOX moves its messages.
func (s writer) Rename(ctx context.Context, account mailbox.AccountID, from, to string) error {
	const op = "rename mailbox"
	sess := s.session(ctx, account)
	if sess == nil {
		return s.noUser(ctx)
	}
	if err := mailbox.CheckName(to); err != nil {
		return err
	}
	from, err := sess.shownName(ctx, from)
	if err != nil {
		return err
	}
	to, err = sess.shownName(ctx, to)
	if err != nil {
		return err
	}
	if isBelowInbox(from) && sess.inboxNames.Load() == nil {
		_, _ = s.Names(ctx, account) // the list shows how the server spells INBOX; the command works without it
	}
	rename := &imapclient.Rename{From: sess.serverName(from), To: sess.serverName(to)}
	before, err := s.learnTree(ctx, sess, rename.From)
	if err != nil {
		return Fault(op, err, false)
	}
	status := &imapclient.Status{Mailbox: rename.To, Items: sess.statusItems()}
	s.publishTree(ctx, sess, rename.From)
	w := s.newSideWrite(sess, s.selected)
	w.leaveTree(rename.From)
	err = w.changeNames(ctx, op, atMostOnce, func(c *imapclient.Conn) []imapclient.Command {
		if from == mailbox.Inbox && c.IsCyrus() { // Cyrus 3.6 crashes unless INBOX is selected
			return []imapclient.Command{&imapclient.Select{Mailbox: mailbox.Inbox}, rename, status}
		}
		return []imapclient.Command{rename, status}
	})
	switch {
	case err == nil:
	case status.Err != nil && rename.Err == nil: // only STATUS has failed
		err = nil
	case outcomeUnknown(err) && s.showsRename(ctx, sess, from, to):
		status = new(imapclient.Status) // so that finishRename asks again
	default:
		return err
	}
	s.finishRename(ctx, sess, rename, before, status)
	if b := s.knownBox(sess, rename.From); b != nil && from == mailbox.Inbox {
		s.resyncAfterWrite(ctx, b, imap.UIDSet{{Start: 1, Stop: math.MaxUint32}})
	}
	return err
}

// isInTree reports whether a name on the server is root, or below it.
func (sess *session) isInTree(name, root string) bool {
	rest, found := strings.CutPrefix(name, root)
	return found && (rest == "" || sess.delimiter != "" && strings.HasPrefix(rest, sess.delimiter))
}

// listBelow returns the command that lists the mailboxes below root, and perhaps others.
func (sess *session) listBelow(root string) *imapclient.List {
	prefix := root + sess.delimiter
	// Cyrus finds nothing for a pattern with encoded characters.
	if end := strings.IndexFunc(prefix, func(r rune) bool { return r > unicode.MaxASCII || r == '&' }); end >= 0 {
		prefix = prefix[:end]
	}
	return &imapclient.List{Patterns: []string{prefix + "*"}}
}

// learnTree returns the mailbox root and those below it, by the server's names. Events about them need
// their IDs, by which the sessions on other nodes know them.
func (s *Store) learnTree(ctx context.Context, sess *session, root string) (map[string]*box, error) {
	var l *listing
	err := sess.Run(ctx, connpool.Need{}, func(c *imapclient.Conn) error {
		l = s.newStatusListing(sess, root)
		list := sess.listBelow(root)
		commands := []imapclient.Command{list}
		status := &imapclient.Status{Mailbox: root, Items: sess.statusItems()}
		if l.known[root] == nil {
			commands = slices.Concat(unselect(c, root), commands, []imapclient.Command{status})
		}
		if err := imapclient.IgnoreRefusal(c.Do(ctx, commands...)); err != nil {
			return err
		}
		if status.Data.UIDValidity != 0 {
			l.status[root] = &status.Data
		}
		var unknown []string
		for _, e := range list.Entries {
			if e.Name != root && sess.isInTree(e.Name, root) && l.known[e.Name] == nil && !l.skip(e) {
				unknown = append(unknown, e.Name)
			}
		}
		return l.askAll(ctx, c, unknown)
	})
	if err != nil {
		return nil, err
	}
	for name, status := range l.status {
		s.learn(sess, name, status)
	}
	return s.knownTree(sess, root), nil
}

// finishRename records the new names of the mailboxes in before, and publishes their events. status is
// that of the new name. If the server fails now, the sessions of all these mailboxes end.
func (s *Store) finishRename(ctx context.Context, sess *session, rename *imapclient.Rename, before map[string]*box, status *imapclient.Status) {
	l := s.newStatusListing(sess, rename.To)
	var unknown []string
	if status.Data.UIDValidity != 0 {
		l.status[rename.To] = &status.Data
	} else if status.Err == nil {
		unknown = append(unknown, rename.To)
	}
	oldIDs := map[mailbox.ID]bool{}
	for name, b := range before {
		oldIDs[b.ID] = true
		if name != rename.From {
			unknown = append(unknown, rename.To+name[len(rename.From):])
		}
	}
	var stayed []imapclient.Entry // the server decides whether it renames the mailboxes below, as with INBOX
	if len(unknown) > 0 {
		_ = sess.Run(ctx, connpool.Need{}, func(c *imapclient.Conn) error {
			list := sess.listBelow(rename.From)
			if err := c.Do(ctx, list); err != nil {
				return err
			}
			stayed = list.Entries
			return l.askAll(ctx, c, unknown)
		})
	}
	var created []mailbox.Event
	for _, name := range slices.Sorted(maps.Keys(l.status)) {
		b := s.learn(sess, name, l.status[name])
		if b != nil && !oldIDs[b.ID] {
			created = append(created, b.event(mailbox.EventCreated))
		}
	}
	for _, e := range stayed {
		if e.Selectable() {
			delete(before, e.Name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(before)) {
		if !isInbox(name) {
			s.forget(before[name], mailbox.EventDeleted)
		}
		newName := rename.To + name[len(rename.From):]
		hasMoved := name == rename.From || !isInbox(rename.From) // RFC 9051 §6.3.6
		if hasMoved && l.status[newName] == nil && !slices.Contains(l.missing, newName) {
			created = append(created, sess.createdByName(newName)) // or listeners would take the mail for deleted
		}
	}
	if len(created) > 0 {
		s.publish(created)
	}
}
