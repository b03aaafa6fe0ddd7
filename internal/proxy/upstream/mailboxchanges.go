package upstream

import (
	"context"
	"errors"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// changeNames runs commands that create, rename, delete or subscribe mailboxes.
func (w *sideWrite) changeNames(ctx context.Context, op string, how repetition, cmds func(*imapclient.Conn) []imapclient.Command) error {
	return w.session.write(ctx, writeRequest{
		op:         op,
		need:       w.need(),
		repetition: how,
		prepare:    func(l *connpool.Lease) (bool, error) { return l.Used, nil },
		run: func(c *imapclient.Conn) error {
			list := cmds(c)
			w.do(ctx, c, list...)
			return imapclient.FirstError(list...)
		},
	})
}

// Create implements mailstore.Writer. If the server accepts CREATE, but then gives no status of
// the mailbox, the result has no ID. A delimiter at the end of the name reaches the server: with mbox
// files, only such a name can have children (RFC 9051 §6.3.4).
func (s writer) Create(ctx context.Context, account mailbox.AccountID, name string, use []imap.MailboxAttr) (mailstore.Info, error) {
	const op = "create mailbox"
	sess := s.session(ctx, account)
	if sess == nil {
		return mailstore.Info{}, s.noUser(ctx)
	}
	name, forChildren := strings.CutSuffix(name, mailbox.Delimiter)
	if err := mailbox.CheckName(name); err != nil {
		return mailstore.Info{}, err
	}
	name, err := sess.shownName(ctx, name)
	if err != nil {
		return mailstore.Info{}, err
	}
	create := imapclient.Create{Mailbox: sess.serverName(name), Use: use}
	st := imapclient.Status{Mailbox: create.Mailbox, Items: sess.statusItems()}
	sent := false
	w := s.newSideWrite(sess, s.selected)
	err = w.changeNames(ctx, op, atMostOnce, func(c *imapclient.Conn) []imapclient.Command {
		sent = true
		// Courier, whose delimiter is always ".", would end the connection.
		takesHint := sess.delimiter == mailbox.Delimiter || c.IsDovecot()
		if forChildren && takesHint && name != mailbox.Inbox {
			create.Mailbox = st.Mailbox + sess.delimiter
		}
		return []imapclient.Command{&create, &st}
	})
	if err == nil && st.Data.UIDValidity == 0 {
		err = sess.Run(ctx, connpool.Need{}, func(c *imapclient.Conn) error {
			return imapclient.IgnoreRefusal(statusByExamine(ctx, c, &st))
		})
		err = Fault(op, err, false)
	}
	switch {
	case err == nil && name == mailbox.Inbox: // Dovecot accepts it as long as INBOX has no directory
		return mailstore.Info{}, &mailbox.Error{Kind: mailbox.AlreadyExists, Op: op} // RFC 9051 §6.3.4
	case err == nil && st.Data.UIDValidity != 0:
	case sent && create.Err == nil: // created, but without a status
		if !forChildren {
			s.publish([]mailbox.Event{sess.createdByName(st.Mailbox)})
		}
		return mailstore.Info{Account: account, Name: name}, nil
	case mailbox.KindOf(err) == mailbox.Cannot && st.Data.UIDValidity != 0:
		// The server has refused CREATE without a reason, but STATUS has found the mailbox.
		return mailstore.Info{}, withKind(err, mailbox.AlreadyExists)
	case outcomeUnknown(err):
		s.publishIfCreated(ctx, sess, name)
		return mailstore.Info{}, err
	default:
		return mailstore.Info{}, err
	}
	b := s.learn(sess, st.Mailbox, &st.Data)
	if b == nil {
		return mailstore.Info{}, s.noUser(ctx)
	}
	s.publish([]mailbox.Event{b.event(mailbox.EventCreated)})
	info := sess.info(b, &st.Data)
	info.SpecialUse = use
	return info, nil
}

// createdByName returns the event for a new mailbox whose ID is unknown, because the server has given no status.
func (sess *session) createdByName(serverName string) mailbox.Event {
	return mailbox.Event{Kind: mailbox.EventCreated, Account: sess.id, Name: toLocalName(serverName, sess.delimiter)}
}

// Delete implements mailstore.Writer. The server decides what happens to the mailboxes below the
// deleted one.
func (s writer) Delete(ctx context.Context, account mailbox.AccountID, name string) error {
	const op = "delete mailbox"
	sess := s.session(ctx, account)
	if sess == nil {
		return s.noUser(ctx)
	}
	if name == mailbox.Inbox {
		return &mailbox.Error{Kind: mailbox.Cannot, Op: op, Text: "INBOX cannot be deleted"}
	}
	// Lookup records the mailbox's ID, which the event about the deletion needs: sessions on other
	// nodes know the mailbox only by its ID.
	info, known := remote{store: s.Store, session: sess}.CachedMailbox(name, false)
	var lookupErr error
	if !known {
		info, lookupErr = s.Lookup(ctx, account, name)
	}
	switch {
	case lookupErr == nil:
		name = info.Name
	case mailbox.CheckName(name) != nil:
		return lookupErr
	case mailbox.KindOf(lookupErr) == mailbox.Unavailable && !unexplained(lookupErr):
		return lookupErr
	}
	// An empty folder with \Noselect has no status, so the server decides whether the name exists.
	b := s.knownBox(sess, sess.serverName(name))
	s.publishTree(ctx, sess, sess.serverName(name))
	w := s.newSideWrite(sess, s.selected)
	w.leaveTree(sess.serverName(name))
	err := w.changeNames(ctx, op, atMostOnce, func(*imapclient.Conn) []imapclient.Command {
		return []imapclient.Command{&imapclient.Delete{Mailbox: sess.serverName(name)}}
	})
	if outcomeUnknown(err) {
		s.publishIfDeleted(ctx, sess, name)
		return err
	}
	if known && unexplained(err) { // another program may have deleted it
		_, lookupErr = s.Lookup(ctx, account, name)
	}
	if lookupErr != nil && unexplained(err) && !errors.Is(lookupErr, errNoSelect) {
		return lookupErr
	}
	if b != nil && (err == nil || mailbox.KindOf(err) == mailbox.NonExistent) {
		s.forget(b, mailbox.EventDeleted)
	}
	return err
}

// Subscribe implements mailstore.Writer.
func (s writer) Subscribe(ctx context.Context, account mailbox.AccountID, name string, on bool) error {
	const op = "subscribe"
	sess := s.session(ctx, account)
	if sess == nil {
		return s.noUser(ctx)
	}
	name, err := sess.shownName(ctx, name)
	if err != nil {
		return err
	}
	w := s.newSideWrite(sess, s.selected)
	err = w.changeNames(ctx, op, repeatable, func(*imapclient.Conn) []imapclient.Command {
		return []imapclient.Command{&imapclient.Subscribe{Mailbox: sess.serverName(name), Off: !on}}
	})
	if err != nil {
		return err
	}
	e := mailbox.Event{Kind: mailbox.EventSubscribed, Account: account, Name: name}
	if !on {
		e.Kind = mailbox.EventUnsubscribed
	}
	s.publish([]mailbox.Event{e})
	return nil
}
