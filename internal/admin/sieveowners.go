package admin

import (
	"bytes"
	"context"
	"crypto/sha256"

	"github.com/starling-mail/starling/internal/filters"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// Directories of Sieve scripts are known by a user's name, which outlives the account. This file keeps their
// scripts, and so their forwardings, from the name's next owner.

// scriptOwnerKind is the kind of the entry that has the ID of the account to which a name's directory belongs.
const scriptOwnerKind = "sieveowner"

// scriptOwnerID returns the place of a normalised name's entry. It is a hash, because the entry stays when the
// user is erased.
func scriptOwnerID(name string) (id mailbox.AccountID) {
	sum := sha256.Sum256([]byte(name))
	copy(id[:], sum[:])
	return id
}

// claimScriptDirectory gives the directory of a name to an account, unless it has an owner. It reports whether
// the directory is that account's.
func (s *Service) claimScriptDirectory(ctx context.Context, name string, account mailbox.AccountID) (isOwn bool, err error) {
	id := scriptOwnerID(name)
	owner, err := s.Store.EntryValue(ctx, scriptOwnerKind, id, "")
	if err != nil || len(owner) > 0 {
		return bytes.Equal(owner, account[:]), err
	}
	err = s.Store.ChangeEntry(ctx, scriptOwnerKind, id, "", func(old []byte) ([]byte, []mailbox.Event, error) {
		owner = old
		if len(old) == 0 {
			owner = account[:]
		}
		return owner, nil, nil
	})
	return bytes.Equal(owner, account[:]), err
}

// keepScriptDirectory must be called before a user loses the login name. It claims the directory of an
// export, or of an import by 0.19.0: these have left only a mark in the account.
func (s *Service) keepScriptDirectory(ctx context.Context, u mailbox.User) error {
	scripts, err := filters.Read(ctx, s.Store, u.Account)
	switch {
	case mailbox.KindOf(err) == mailbox.NonExistent: // the caller finds that out too
		return nil
	case mailbox.KindOf(err) == mailbox.Corrupt: // the mark may be there
	case err != nil || scripts.Imported == "":
		return err
	}
	_, err = s.claimScriptDirectory(ctx, u.Name, u.Account)
	return err
}

// keepScriptDirectoryOf is keepScriptDirectory before a rename, to which it leaves errors about the name.
func (s *Service) keepScriptDirectoryOf(ctx context.Context, name string) error {
	u, err := s.userByName(ctx, name)
	kind := mailbox.KindOf(err)
	if kind == mailbox.NonExistent || kind == mailbox.Cannot {
		return nil
	}
	if err != nil {
		return err
	}
	return s.keepScriptDirectory(ctx, u)
}

// ClaimScriptLink records that the directory of the alias Name is a link to the scripts of its user.
type ClaimScriptLink struct {
	Name string `json:"name"`
}

func (o ClaimScriptLink) do(ctx context.Context, s *Service) (None, error) {
	name, err := s.Names.Normalize(o.Name)
	if err != nil {
		return None{}, err
	}
	u, err := s.user(ctx, name)
	if err != nil {
		return None{}, err
	}
	_, err = s.claimScriptDirectory(ctx, name, u.Account)
	return None{}, err
}

// scriptDirectory passes the directory of the user's name on to the restored account, which has another ID.
func (r *userRestorer) scriptDirectory(ctx context.Context) error {
	if r.new.Name != r.old.Name {
		return nil
	}
	id := scriptOwnerID(r.old.Name)
	for _, store := range []mailstore.Store{r.to, r.from} { // after an earlier restore, only the backup has the old ID
		owner, err := store.EntryValue(ctx, scriptOwnerKind, id, "")
		if err != nil {
			return err
		}
		if bytes.Equal(owner, r.old.Account[:]) {
			return r.to.ChangeEntry(ctx, scriptOwnerKind, id, "", func([]byte) ([]byte, []mailbox.Event, error) {
				return r.new.Account[:], nil, nil
			})
		}
	}
	return nil
}
