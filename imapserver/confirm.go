package imapserver

import (
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A session's login and rights are copies, and a revocation reaches them late (promise P10 of
// docs/internals/architecture.md). So they are confirmed at three points:
//
//   - when the arguments of a command have arrived, unless the table of commands trusts it,
//   - after a mailbox of another user was looked up or listed,
//   - after the session has learned of a message, and before it shows this message (reader.go).
//
// To confirm, a session asks the store if other nodes use it too, or if this node has heard of a change
// that may concern the session. To recheck, it asks only in the second case. That is cheap enough for each
// step of a long command.
//
// The error is a byeError if the session must end. An error of the store is no revocation.

// A commandChecker is a conn as an imapwire.Checker.
type commandChecker conn

// CheckCommand implements imapwire.Checker.
func (checker *commandChecker) CheckCommand() error {
	c := (*conn)(checker)
	if c.trusted == nil || !c.trusted(c) {
		return c.confirmCommand()
	}
	err := c.recheckLogin()
	if isFatal(err) {
		return err
	}
	return nil // such a command works without the store, or fails by itself
}

// These functions are values for command.trusted.

func always(*conn) bool             { return true }
func (c *conn) ownsSelected() bool  { return !c.guest() }
func (c *conn) onlyExamining() bool { return c.session.readOnly }

// appendsAsOwner reports whether mailstore.OwnerLogin covers all that an APPEND on a shared store would confirm.
func appendsAsOwner(c *conn) bool {
	if !c.srv.opts.SharedStore || !c.localUser() || !c.named.ID.IsZero() || c.guest() {
		return false
	}
	u := &c.user
	return u.Agent == nil && u.appPassword == nil && !u.Admin && len(u.aliases.usedForLogin()) == 0
}

// appendConfirmed stores the messages of an APPEND. If the table of commands has trusted it, the store confirms the
// login within its transaction, which saves a query. catenated means that the command may have read other mail.
func appendConfirmed(c *conn, box mailbox.ID, list []mailstore.Incoming, catenated bool) (mailstore.Appended, error) {
	writer := c.account.mailboxes.writer(c)
	if !appendsAsOwner(c) {
		return writer.Append(c.ctx(), box, list)
	}
	if !catenated {
		list[0].IfOwner = &mailstore.OwnerLogin{Name: c.user.Name, Password: *c.stored.hash.Load()}
		done, err := writer.Append(c.ctx(), box, list)
		if mailbox.KindOf(err) != mailbox.NoPerm {
			return done, err
		}
		list[0].IfOwner = nil
	}
	if err := c.confirmCommand(); err != nil { // a new hash of the same password passes
		return mailstore.Appended{}, err
	}
	return writer.Append(c.ctx(), box, list)
}

// confirmCommand returns an error if the user may no longer run the current command.
func (c *conn) confirmCommand() error {
	if err := c.confirmSession(); err != nil {
		return err
	}
	if err := c.permitted(); err != nil {
		return err
	}
	if c.named.ID.IsZero() {
		return nil
	}
	ac := c.access()
	if err := ac.readRights(ownerMap(&c.named)); err != nil {
		return err
	}
	return refusal(ac.rightsOn(&c.named)|mailbox.RightLookup, c.needed, nil)
}

// recheckCommand precedes each step of a write in the selected mailbox.
func (c *conn) recheckCommand() error {
	if err := c.recheckSession(); err != nil {
		return err
	}
	return c.permitted()
}

// confirmSession confirms the login, and brings the rights on the selected mailbox up to date. The caller
// must check these rights.
func (c *conn) confirmSession() error {
	if err := c.confirmLogin(); err != nil {
		return err
	}
	s := c.session
	if s == nil {
		return nil
	}
	if s.guest {
		if err := c.readSelectedRights(); err != nil {
			return err
		}
	}
	_, s.confirmed = s.view.Told()
	return nil
}

// recheckSession is confirmSession for the changes of which this node has heard.
func (c *conn) recheckSession() error {
	err := c.recheckLogin()
	if err != nil || !c.guest() {
		return err
	}
	heard, isPending := c.srv.opts.Sharing.Pending()
	if !isPending || heard == c.session.rightsHeard {
		return nil
	}
	return c.readSelectedRights()
}

func (c *conn) readSelectedRights() error {
	s := c.session
	heard, _ := c.srv.opts.Sharing.Pending()
	err := c.access().readRights(map[mailbox.ID]mailbox.AccountID{s.box: s.account})
	if err == nil {
		s.rightsHeard = heard
	}
	return err
}

// confirmFound follows the lookup of a mailbox. It confirms the user's rights if it is another user's.
func (ac access) confirmFound(box *mailstore.Info) error {
	// Without rights, the answer must take no longer than for a mailbox that does not exist.
	if box.ID.IsZero() || !ac.foreign(box) || ac.rightsOn(box) == 0 {
		return nil
	}
	return ac.confirmRights(ownerMap(box))
}

// confirmRights brings the user's rights on mailboxes up to date, which are mapped to their owners. It
// confirms the login too, because aliases and administrators have rights.
func (ac access) confirmRights(owners map[mailbox.ID]mailbox.AccountID) error {
	if len(owners) == 0 {
		return nil
	}
	if err := ac.client.confirmLogin(); err != nil {
		return err
	}
	return ac.readRights(owners)
}

// readRights is confirmRights after the login was confirmed.
func (ac access) readRights(owners map[mailbox.ID]mailbox.AccountID) error {
	if !ac.tableMayLag() {
		return nil
	}
	return ac.sharing.ConfirmRights(ac.client.ctx(), ac.sharer(), owners)
}

// confirmGrants brings the rights of all users on a mailbox up to date. It precedes each change of rights
// that depends on them.
func (ac access) confirmGrants(owner mailbox.AccountID, box mailbox.ID) error {
	if !ac.tableMayLag() {
		return nil
	}
	return ac.sharing.ConfirmGrants(ac.client.ctx(), owner, box)
}

// tableMayLag reports whether the node's table of rights may lack an acknowledged change.
func (ac access) tableMayLag() bool {
	_, isPending := ac.sharing.Pending()
	return isPending || ac.sharedStore
}

func ownerMap(box *mailstore.Info) map[mailbox.ID]mailbox.AccountID {
	return map[mailbox.ID]mailbox.AccountID{box.ID: box.Account}
}
