package migration

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/base/atomicfile"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
)

// identityLife is the time for which a server is known to heed the authorization identity. The check may
// cause a failed login, and servers ban clients that cause many.
const identityLife = 24 * time.Hour

// checkIdentity returns an error if the master user's login for an account opens the master user's own one.
// Courier, for example, ignores the authorization identity (RFC 4616 §2). The account must have been read.
func (r *run) checkIdentity(ctx context.Context, a *account, side string) error {
	if a.remote == nil {
		return nil
	}
	master := r.masterOf(a.upstream)
	if strings.EqualFold(a.loginName, master.User) {
		return nil
	}
	address := a.remote.Server.Dialer.Addr
	proof := r.pathFor(address+"\x00"+master.User+"\x00"+master.Separator, ".identity")
	r.checkingIdentity.Lock()
	defer r.checkingIdentity.Unlock()
	if info, err := os.Stat(proof); err == nil && time.Since(info.ModTime()).Abs() < identityLife {
		return nil
	}
	same, err := a.isAccountOf(ctx, conn.Password(master.User, master.Password))
	if err != nil {
		return fmt.Errorf("cannot check which account the master login opens at the %s: %w", side, err)
	}
	if same {
		return fmt.Errorf("at the %s, the master login for %s opens the account of %s itself: this server has no master users, "+
			`so copy the mail with "imapd import" and the user's password`, side, a.loginName, master.User)
	}
	return atomicfile.Write(proof, []byte(address+"\n"), 0o600)
}

// isAccountOf reports whether a login opens the same account as a does. It creates a mailbox with that login
// for a moment, and looks for it in a.
func (a *account) isAccountOf(ctx context.Context, login conn.Auth) (same bool, err error) {
	own, err := a.connect(ctx, login)
	if conn.LoginRefused(err) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	defer own.Close()
	ownInbox := conn.Select{Mailbox: mailbox.Inbox, ReadOnly: true}
	err = own.Do(ctx, &ownInbox)
	if isRefused(err) { // Cyrus's administrators have no INBOX, but a has one
		return false, nil
	}
	if err != nil {
		return false, err
	}

	marker := "starling-" + strings.ToLower(rand.Text())
	if personal := own.Namespaces().Personal; len(personal) > 0 {
		marker = personal[0].Name + marker
	}
	err = own.Do(ctx, &conn.Create{Mailbox: marker})
	if isRefused(err) {
		return byLocalName(a.last)[mailbox.Inbox].UIDValidity == ownInbox.UIDValidity, nil
	}
	if err != nil {
		return false, err
	}
	same, err = a.hasMailbox(ctx, marker)
	return same, errors.Join(err, conn.IgnoreRefusal(own.Do(context.WithoutCancel(ctx), &conn.Delete{Mailbox: marker})))
}

func (a *account) hasMailbox(ctx context.Context, name string) (bool, error) {
	c, err := a.connect(ctx, a.remote.Auth)
	if err != nil {
		return false, err
	}
	defer c.Close()
	list := conn.List{Patterns: []string{name}}
	err = c.Do(ctx, &list)
	return slices.ContainsFunc(list.Entries, func(e conn.Entry) bool { return e.Name == name }), err
}

// isRefused reports whether a server has refused a command, and would do so again.
func isRefused(err error) bool {
	return err != nil && conn.IgnoreRefusal(err) == nil && !conn.Transient(err)
}
