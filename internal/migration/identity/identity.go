// Package identity proves that the login of a master user opens the account that it asks for. Courier, for
// example, ignores the authorization identity (RFC 4616 §2), and opens the master user's own account.
// "imapd import" and "imapd migrate" share this check.
package identity

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/admin/migrationplan"
	"github.com/starling-mail/starling/internal/base/atomicfile"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/upstream"
	"github.com/starling-mail/starling/internal/transfer/imapimport"
	"github.com/starling-mail/starling/mailbox"
)

// proofLife is the time for which a server is known to heed the authorization identity. The check may
// cause a failed login, and servers ban clients that cause many.
const proofLife = 24 * time.Hour

// A Login is the login of a master user for another user.
type Login struct {
	Server *imapimport.Server
	Master upstream.Master
	User   string
}

// A WrongAccountError means that a Login opens the master user's own account.
type WrongAccountError struct{ User, Master string }

func (e *WrongAccountError) Error() string {
	return fmt.Sprintf("the master login for %s opens the account of %s itself: this server has no master users", e.User, e.Master)
}

// A Checker checks each server once a day. The zero value is ready, and any number of goroutines may use it.
type Checker struct {
	checking sync.Mutex
	proved   map[string]time.Time // by file, which may not be writable
}

// Proved reports whether Check would succeed without a connection.
func (c *Checker) Proved(folder string, l Login) bool {
	c.checking.Lock()
	defer c.checking.Unlock()
	return c.hasProof(folder, l)
}

func (c *Checker) hasProof(folder string, l Login) bool {
	path := l.proofFile(folder)
	at := c.proved[path]
	if info, err := os.Stat(path); err == nil {
		at = info.ModTime()
	}
	return strings.EqualFold(l.User, l.Master.User) || time.Since(at).Abs() < proofLife
}

func (l Login) proofFile(folder string) string {
	subject := l.Server.Dialer.Addr + "\x00" + l.Master.User + "\x00" + l.Master.Separator
	return filepath.Join(folder, migrationplan.FileName(subject, ".identity"))
}

// Check returns nil if a login opens another account than that of the master user, and keeps the proof in
// folder. The error is a *WrongAccountError if it opens the same one. After other errors neither is known.
func (c *Checker) Check(ctx context.Context, folder string, l Login) error {
	c.checking.Lock()
	defer c.checking.Unlock()
	if c.hasProof(folder, l) {
		return nil
	}
	if err := l.compareAccounts(ctx); err != nil {
		return err
	}
	path := l.proofFile(folder)
	if c.proved == nil {
		c.proved = map[string]time.Time{}
	}
	c.proved[path] = time.Now()
	if os.MkdirAll(folder, 0o700) == nil {
		_ = atomicfile.Write(path, []byte(l.Server.Dialer.Addr+"\n"), 0o600) // the next command checks again
	}
	return nil
}

// compareAccounts creates a mailbox in the master user's own account for a moment, and looks for it in the
// account that the login opens.
func (l Login) compareAccounts(ctx context.Context) error {
	own, err := l.connect(ctx, imapclient.Password(l.Master.User, l.Master.Password))
	if imapclient.LoginRefused(err) {
		return nil
	}
	if err != nil {
		return err
	}
	defer own.Close()
	ownInbox := imapclient.Select{Mailbox: mailbox.Inbox, ReadOnly: true}
	err = own.Do(ctx, &ownInbox)
	hasInbox := err == nil
	if err != nil && !isRefused(err) {
		return err
	}

	opened, err := l.connect(ctx, l.Master.Auth(l.User))
	if err != nil {
		return err
	}
	defer opened.Close()
	if !hasInbox { // Cyrus's administrators have none, so an account with one is not theirs
		return opened.Do(ctx, &imapclient.Select{Mailbox: mailbox.Inbox, ReadOnly: true})
	}

	marker := "starling-" + strings.ToLower(rand.Text())
	if personal := own.Namespaces().Personal; len(personal) > 0 {
		marker = personal[0].Name + marker
	}
	err = own.Do(ctx, &imapclient.Create{Mailbox: marker})
	if isRefused(err) {
		return l.compareInboxes(ctx, opened, ownInbox.UIDValidity)
	}
	if err != nil {
		return err
	}
	list := imapclient.List{Patterns: []string{marker}}
	listErr := opened.Do(ctx, &list)
	deleteErr := imapclient.IgnoreRefusal(own.Do(context.WithoutCancel(ctx), &imapclient.Delete{Mailbox: marker}))
	if slices.ContainsFunc(list.Entries, func(e imapclient.Entry) bool { return e.Name == marker }) {
		return l.sameAccount()
	}
	return errors.Join(listErr, deleteErr)
}

// sameAccount returns the error for a login that has opened the master user's own account.
func (l Login) sameAccount() error {
	isShortFormOf := func(short, address string) bool {
		local, _, _ := strings.Cut(address, "@")
		return strings.EqualFold(short, local)
	}
	if isShortFormOf(l.User, l.Master.User) || isShortFormOf(l.Master.User, l.User) {
		return fmt.Errorf("it opens the account of %s itself, which is right only if both names mean one user", l.Master.User)
	}
	return &WrongAccountError{User: l.User, Master: l.Master.User}
}

// compareInboxes is the weaker test for a master user who cannot create mailboxes. Two accounts may have
// the same UIDVALIDITY, so it can only prove that they differ.
func (l Login) compareInboxes(ctx context.Context, opened *imapclient.Conn, ownValidity uint32) error {
	inbox := imapclient.Select{Mailbox: mailbox.Inbox, ReadOnly: true}
	if err := opened.Do(ctx, &inbox); err != nil {
		return err
	}
	if inbox.UIDValidity == ownValidity {
		return fmt.Errorf("its INBOX has the same UIDVALIDITY as that of %s itself, who cannot create a mailbox for a better test", l.Master.User)
	}

	// On read-only storage, Courier makes up another UIDVALIDITY for each login.
	again, err := l.connect(ctx, imapclient.Password(l.Master.User, l.Master.Password))
	if err != nil {
		return err
	}
	defer again.Close()
	ownInbox := imapclient.Select{Mailbox: mailbox.Inbox, ReadOnly: true}
	if err := again.Do(ctx, &ownInbox); err != nil {
		return err
	}
	if ownInbox.UIDValidity != ownValidity {
		return fmt.Errorf("%s cannot create a mailbox for a test, and its INBOX has no lasting UIDVALIDITY: is the storage read-only?", l.Master.User)
	}
	return nil
}

func (l Login) connect(ctx context.Context, auth imapclient.Auth) (*imapclient.Conn, error) {
	account := imapimport.Account{Server: l.Server, Auth: auth}
	return account.Connect(ctx)
}

// isRefused reports whether a server has refused a command, and would do so again.
func isRefused(err error) bool {
	return err != nil && imapclient.IgnoreRefusal(err) == nil && !imapclient.Transient(err)
}
