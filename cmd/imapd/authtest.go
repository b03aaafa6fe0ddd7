package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/auth/source"
	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/mailstore/sharing"
	"github.com/starling-mail/starling/internal/node"
	"github.com/starling-mail/starling/mailbox"
)

func (a *app) authCommand() *cobra.Command {
	return group(&cobra.Command{Use: "auth", Short: "Test logins, and lift throttles"},
		a.authTest(), a.authUnlock())
}

func (a *app) authTest() *cobra.Command {
	var withPassword bool
	var address string
	cmd := &cobra.Command{
		Use:   "test USER",
		Short: "Show which login source has a user, and why a login fails",
		Long: `Ask the store and then each [[auth.source]] of the configuration about a user, as for a login.
Print each answer, its reason, and the time that it took.

Without --password-stdin, the command only looks for the name. It changes nothing: no account
is created, and a wrong password delays no later login.

The command also tells whether the user is locked out now, because of wrong passwords, and for
how long. With --address, it tests a login of a mail client with this IP address.

Exit codes: 0 the user may log in, or without a password: the user exists; 1 otherwise;
2 wrong usage.`,
		Example: `  imapd auth test alice@example.org
  imapd auth test alice@example.org --password-stdin --json < password`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			password := ""
			if withPassword {
				if password, err = a.password(passwordSource{stdin: true}); err != nil {
					return err
				}
			}
			ctx, stop := signalContext(cmd.Context())
			defer stop()
			var remote netip.Addr
			if address != "" {
				if remote, err = netip.ParseAddr(address); err != nil {
					return usageErrorf("--address: %w", err)
				}
			}
			r, err := a.testLogin(ctx, args[0], password, remote)
			if err != nil {
				return err
			}
			if a.json {
				err = json.NewEncoder(a.stdout).Encode(r)
			} else {
				err = a.printLoginTest(r)
			}
			if err == nil && !r.OK {
				err = &exitError{code: exitFailure}
			}
			return err
		},
	}
	cmd.Flags().BoolVar(&withPassword, "password-stdin", false, "test the password in the first line of standard input")
	cmd.Flags().StringVar(&address, "address", "", "IP `address` of the mail client")
	return a.withJSON("a JSON object", cmd)
}

// A loginTest is the output of auth test --json.
type loginTest struct {
	User    string       `json:"user"`           // normalised
	Name    string       `json:"name,omitempty"` // the user's name in the store, if OK is true
	OK      bool         `json:"ok"`
	Answers []authAnswer `json:"answers"`
	// Lockouts are the present delays of the user's logins, because of wrong passwords.
	Lockouts []auth.Lockout `json:"lockouts,omitempty"`
}

// An authAnswer is the answer of the store or a source.
type authAnswer struct {
	Source       string  `json:"source"` // "store", or the name of the source
	Answer       string  `json:"answer"`
	Milliseconds float64 `json:"milliseconds"`
}

func (r *loginTest) add(from string, took time.Duration, answer string) {
	r.Answers = append(r.Answers, authAnswer{from, display.Printable(answer), float64(took.Microseconds()) / 1e3})
}

// testLogin asks the store and the sources about a user. If the password is empty, it only looks
// for the name. The address remote of the client may be unknown.
func (a *app) testLogin(ctx context.Context, user, password string, remote netip.Addr) (*loginTest, error) {
	c, names, err := a.names()
	if err != nil {
		return nil, err
	}
	hashes, err := node.Hasher(c)
	if err != nil {
		return nil, err
	}
	r := &loginTest{}
	if r.User, err = names.Normalize(user); err != nil {
		return nil, err
	}
	if i := c.Upstream(r.User); i >= 0 {
		return nil, fmt.Errorf("the [[upstream]] %s has the user %s: use \"imapd check-upstream\"", c.Upstreams[i].Name, r.User)
	}
	if err := a.findLockouts(r, remote); err != nil {
		return nil, err
	}
	start := time.Now()
	known, err := a.userNamed(r.User)
	if err != nil {
		return nil, err
	}
	if known != nil && known.HasPassword {
		answer, ok, err := a.testStored(ctx, hashes, known, password)
		if err != nil {
			return nil, err
		}
		r.add("store", time.Since(start), answer)
		r.Name = known.Name
		r.OK = ok
	} else {
		login := source.Login{User: r.User, Password: password, Remote: remote}
		answer := "no account"
		if c.Store.Kind == config.StoreNone {
			answer = node.NoUpstream
		}
		if known != nil {
			login.User = known.Name
			answer = "the account has no password here, so the sources decide"
		}
		r.add("store", time.Since(start), answer)
		if err := r.askSources(ctx, c, names, accountsHere{app: a}, login); err != nil {
			return nil, err
		}
		if r.OK && a.isPublic(r.Name) {
			r.OK = false
			r.add("store", 0, publicHere)
		}
	}
	r.OK = r.OK && len(r.Lockouts) == 0
	if known != nil && known.Disabled {
		r.OK = false
		r.add("store", 0, disabledHere)
	}
	if known != nil && known.Locked {
		r.OK = false
		r.add("store", 0, lockedHere)
	}
	return r, nil
}

// findLockouts asks the running server whether the user's logins are delayed.
func (a *app) findLockouts(r *loginTest, remote netip.Addr) error {
	which := admin.Selection{User: r.User}
	if remote.IsValid() {
		which.Address = remote.String()
	}
	locked, err := a.do(admin.ListLockouts{Selection: which})
	if mailbox.KindOf(err) == mailbox.Cannot { // no server is running
		return nil
	}
	r.Lockouts = locked.Lockouts
	if missing := unansweredError(locked.Unanswered); missing != nil {
		fmt.Fprintln(a.stderr, "the user may be locked out on other nodes:", missing)
	}
	return err
}

// describeLockout returns a sentence about a lockout.
func describeLockout(l auth.Lockout) string {
	where := "at addresses from which the user has not logged in yet"
	if l.Address.IsValid() {
		where = "at " + strings.TrimSuffix(l.Address.String(), "/32")
	}
	if l.Node != "" {
		where += ", on the node " + l.Node
	}
	wait := max(l.Wait.Round(time.Second), time.Second)
	return fmt.Sprintf("locked out now: after wrong passwords, the next login %s is checked in %s", where, wait)
}

// accountsHere finds accounts in the store. It adds none.
type accountsHere struct{ app *app }

// User implements source.Accounts.
func (h accountsHere) User(_ context.Context, name string) (mailbox.User, error) {
	u, err := h.app.userNamed(name)
	if err != nil {
		return mailbox.User{}, err
	}
	if u == nil {
		return mailbox.User{}, &mailbox.Error{Kind: mailbox.NonExistent, Op: "find account"}
	}
	found := mailbox.User{Name: u.Name}
	if u.HasPassword {
		found.Password, err = h.app.storedHash(u.Name)
	}
	return found, err
}

// Add implements source.Accounts.
func (accountsHere) Add(context.Context, auth.NewUser) (mailbox.User, error) {
	return mailbox.User{}, errors.ErrUnsupported
}

const (
	disabledHere = `the account is disabled here: "imapd user enable" enables it`
	lockedHere   = `the account is locked here: "imapd user enable" lifts the lock`
	publicHere   = `the account has the public mailboxes, so only a password of "imapd user passwd" opens it`
)

// isPublic reports whether no source may open the account with this name.
func (a *app) isPublic(name string) bool {
	if name != sharing.Keeper(name) { // spares the sources a question
		return false
	}
	state, _ := a.do(admin.GetPasswordState{User: name}) // the user may have no account yet
	return state.Public
}

// storedHash returns the hash of a user's password in the store without its lock, or "".
func (a *app) storedHash(name string) (string, error) {
	users, err := a.all(admin.ExportUsers{Named: name})
	if err != nil {
		return "", err
	}
	for _, listed := range users {
		if listed.Name == name {
			return listed.Secret.Unlock().Hash, nil
		}
	}
	return "", nil
}

// testStored tests a user who has a password in the store, and returns the answer in words.
func (a *app) testStored(ctx context.Context, hashes *auth.Hasher, u *admin.User, password string) (answer string, ok bool, err error) {
	if password == "" {
		return "has a password here, so no source is asked", true, nil
	}
	hash, err := a.storedHash(u.Name)
	if err != nil {
		return "", false, err
	}
	ok, err = hashes.Verify(ctx, hash, password)
	if err != nil {
		return "", false, err
	}
	if !ok {
		return "wrong password; no source is asked, because the user has a password here", false, nil
	}
	return "the password is right; no source is asked", true, nil
}

// askSources asks the configured sources.
func (r *loginTest) askSources(
	ctx context.Context, c *config.Config, names *auth.Normalizer, accounts source.Accounts, l source.Login,
) error {
	set, err := node.Sources(c, names, accounts)
	if err != nil {
		return err
	}
	r.Name, err = set.Ask(ctx, l, func(answer source.Answer) {
		r.add(answer.Source, answer.Took, describeAnswer(answer, l.Password != ""))
	})
	r.OK = err == nil
	return set.Close()
}

// describeAnswer returns the answer of a source as a sentence.
func describeAnswer(a source.Answer, withPassword bool) string {
	limits := ""
	if a.Limits != "" {
		limits = "; the user " + a.Limits
	}
	switch {
	case a.Err == nil && withPassword:
		return "the password is right; the account's name is " + a.Name + limits
	case a.Err == nil:
		return "knows the user; the account's name is " + a.Name + limits
	case errors.Is(a.Err, auth.ErrAddress):
		return "the password is right, but not for this address" + limits + " (--address tests a login from an address)"
	case errors.Is(a.Err, auth.ErrCredentials):
		return "wrong password" + strings.TrimPrefix(a.Err.Error(), auth.ErrCredentials.Error())
	}
	return strings.ReplaceAll(a.Err.Error(), "\n", "; ")
}

func (a *app) printLoginTest(r *loginTest) error {
	err := writeTable(a.stdout, r.Answers, "SOURCE\tTIME\tANSWER", func(answer authAnswer) []any {
		took := "-"
		if answer.Milliseconds > 0 {
			took = fmt.Sprintf("%.1f ms", answer.Milliseconds)
		}
		return []any{answer.Source, took, answer.Answer}
	})
	if err != nil {
		return err
	}
	for _, l := range r.Lockouts {
		if _, err := fmt.Fprintln(a.stdout, describeLockout(l)); err != nil {
			return err
		}
	}
	return nil
}
