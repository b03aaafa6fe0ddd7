package admin

import (
	"context"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/mailbox"
)

// Settings are the fields of an account that a program sets. Nil fields stay as they are.
type Settings struct {
	Password     *string   `json:"password"`
	PasswordHash *string   `json:"password_hash"`
	Aliases      *[]string `json:"aliases"`       // the whole list
	StorageLimit *int64    `json:"storage_limit"` // bytes; -1: none
	Disabled     *bool     `json:"disabled"`
}

// secret returns the password or the hash. Its errors quote neither.
func (c Settings) secret() (auth.Secret, error) {
	switch {
	case c.Password != nil && c.PasswordHash != nil:
		return auth.Secret{}, invalid("give password or password_hash, not both")
	case c.Password != nil && *c.Password == "":
		return auth.Secret{}, invalid("the password is empty")
	case c.Password != nil && strings.ContainsAny(*c.Password, "\x00\r\n"):
		return auth.Secret{}, invalid("the password has a line break or a NUL, which mail programs cannot send")
	case c.Password != nil:
		return auth.Secret{Password: *c.Password}, nil
	case c.PasswordHash == nil:
		return auth.Secret{}, nil
	}
	secret, err := auth.ParseSecret(*c.PasswordHash)
	if err != nil || secret.Hash == "" || secret.Locked() {
		return auth.Secret{}, invalid("password_hash is malformed, locked, too costly, or of an unsupported scheme")
	}
	return secret, nil
}

// quota returns the new limits, or nil.
func (c Settings) quota() (*mailbox.QuotaLimits, error) {
	if c.StorageLimit == nil {
		return nil, nil
	}
	if *c.StorageLimit == 0 || *c.StorageLimit < -1 { // other systems take 0 for no limit
		return nil, invalid("storage_limit must be a positive number of bytes, or -1 for no limit")
	}
	return &mailbox.QuotaLimits{Storage: *c.StorageLimit, Messages: KeepLimit, Mailboxes: KeepLimit}, nil
}

// Add adds a user. It never changes an existing one. For a backend that takes app passwords, it adds only
// the record that holds them.
func (p Provisioner) Add(ctx context.Context, typed string, c Settings) (Account, error) {
	name, err := p.s.Names.Normalize(typed)
	if err != nil {
		return Account{}, err
	}
	if err := refuseCapitals(typed, name, p.s.loginRoute(name).Bridge); err != nil {
		return Account{}, err
	}
	w, gained, err := p.prepare(ctx, mailbox.User{Name: name}, c)
	if err != nil {
		return Account{}, err
	}
	w.Added = new(mailbox.User)
	if err := p.write(ctx, w, gained); err != nil {
		return Account{}, conflictIfMissing(err)
	}
	return p.reread(ctx, Target{User: name, Account: w.Added.Account}) // the name may have its next owner by now
}

// Change changes a user. It never adds one, and never lifts a lock.
func (p Provisioner) Change(ctx context.Context, t Target, c Settings) (Account, error) {
	err := p.on(ctx, t, func(u mailbox.User) error {
		w, gained, err := p.prepare(ctx, u, c)
		if err != nil {
			return err
		}
		if w.Change == (mailbox.UserChange{}) && w.Quota == nil {
			return nil
		}
		w.Change = withPrecondition(w.Change, t.check)
		if w.Change.Aliases != nil {
			w.Change = withPrecondition(w.Change, sameNames(u))
		}
		return p.write(ctx, w, gained)
	})
	if err != nil {
		return Account{}, err
	}
	return p.reread(ctx, t)
}

// prepare checks the settings of a user, and changes nothing. A new user has only a name. It returns the
// write, without the values that the user has already, and the names that the user gains.
func (p Provisioner) prepare(ctx context.Context, u mailbox.User, c Settings) (w mailbox.UserWrite, gained []string, err error) {
	listed := auth.ListedUser{Name: u.Name, Disabled: c.Disabled}
	listed.Secret, err = c.secret()
	if err != nil {
		return w, nil, err
	}
	listed.Quota, err = c.quota()
	if err != nil {
		return w, nil, err
	}
	aliases := u.Aliases
	if c.Aliases != nil {
		aliases, err = p.s.normalizeAll(*c.Aliases)
		if err != nil {
			return w, nil, err
		}
		aliases = without(aliases, []string{u.Name})
	}
	listed.Aliases = without(aliases, u.Aliases) // only new ones are checked

	gained, err = p.checkSettings(ctx, u, listed, c == Settings{})
	if err != nil {
		return w, nil, err
	}
	w, err = p.s.Accounts.Prepare(ctx, listed, u)
	if err != nil {
		return w, nil, takenIfExists(err, u.Account.IsZero())
	}
	w.Change.Aliases = nil
	if !slices.Equal(aliases, u.Aliases) {
		w.Change.Aliases = &aliases
	}
	if w.New || w.Quota == nil {
		return w, gained, nil
	}
	q, err := p.s.Store.Quota(ctx, u.Account)
	if q.Own && q.Limits.Normal().Storage == w.Quota.Storage {
		w.Quota = nil
	}
	return w, gained, err
}

// checkSettings returns the names that a user gains, or an error if a program must not make the change.
// listed has only the new aliases.
func (p Provisioner) checkSettings(ctx context.Context, u mailbox.User, listed auth.ListedUser, onlyName bool) ([]string, error) {
	isNew := u.Account.IsZero()
	gained := listed.Aliases
	if isNew {
		gained = append([]string{u.Name}, gained...)
	}
	for _, name := range gained {
		if err := p.checkSpelling(ctx, name); err != nil {
			return nil, err
		}
	}
	if isNew && onlyName && p.s.loginRoute(u.Name).Bridge != auth.NoBridge {
		if err := p.checkPlace(ctx, u.Name, allowRecord); err != nil {
			return nil, err
		}
		return nil, p.checkUntaken(ctx, u, u.Name) // the name keeps its owner
	}
	if err := p.checkPlace(ctx, u.Name, onlyLocal); err != nil {
		return nil, err
	}
	for _, name := range gained {
		if err := p.checkAvailable(ctx, u, name); err != nil {
			return nil, err
		}
	}
	if !isNew && !u.HasPassword() && listed.Secret != (auth.Secret{}) {
		return gained, p.checkNoSource(ctx, u.Name)
	}
	return gained, nil
}

// write gives a user the names in gained, without the rights of their previous owners, and makes the change.
func (p Provisioner) write(ctx context.Context, w mailbox.UserWrite, gained []string) error {
	for _, name := range gained {
		if err := p.s.revokeVacantRights(ctx, name); err != nil {
			return err
		}
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	// With shards the write has several steps, which a client that hangs up must not interrupt.
	err := p.s.Accounts.Write(context.WithoutCancel(ctx), w)
	return takenIfExists(err, w.New)
}

// takenIfExists replaces the error for a name that another request has just taken, whose text may name the
// owner. For an existing user, that request may have made the same change.
func takenIfExists(err error, isNew bool) error {
	switch {
	case mailbox.KindOf(err) != mailbox.AlreadyExists:
		return err
	case isNew:
		return &CodedError{CodeNameTaken, "the name or an alias is taken"}
	}
	return errConflict
}
