package admin

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/filters"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/sieve"
	"github.com/starling-mail/starling/mailbox"
)

// This file has the operations that change Sieve scripts.

// changeScripts reports whether the change has had an effect. via is the name of the command.
func changeScripts(ctx context.Context, s *Service, u mailbox.User, via string, c filters.Change) (bool, error) {
	return s.ScriptEditor().Apply(ctx, filters.Owner{Account: u.Account, Name: u.Name}, filters.Author{Via: via}, c)
}

func changeScriptsOf(ctx context.Context, s *Service, user string, c filters.Change) (None, error) {
	u, err := s.userByName(ctx, user)
	if err != nil {
		return None{}, err
	}
	_, err = changeScripts(ctx, s, u, "command", c)
	return None{}, err
}

// PutScript checks and stores a script, in place of one with the same name.
type PutScript struct {
	User string `json:"-"`
	Name string `json:"name"`
	Text []byte `json:"text"`
}

func (o PutScript) do(ctx context.Context, s *Service) (None, error) {
	return changeScriptsOf(ctx, s, o.User, filters.PutScript{Name: o.Name, Text: string(o.Text)})
}

// ActivateScript chooses the script that filters a user's mail. With an empty Name, none does.
type ActivateScript struct {
	User string `json:"-"`
	Name string `json:"name"`
}

func (o ActivateScript) do(ctx context.Context, s *Service) (None, error) {
	return changeScriptsOf(ctx, s, o.User, filters.SetActive{Name: o.Name})
}

// DeleteScript deletes a script that is not active.
type DeleteScript struct {
	User string `json:"-"`
	Name string `json:"name"`
}

func (o DeleteScript) do(ctx context.Context, s *Service) (None, error) {
	return changeScriptsOf(ctx, s, o.User, filters.DeleteScript{Name: o.Name})
}

// FindOwner returns the user who has a name, which may be any text.
type FindOwner struct {
	Name string `json:"name"`
}

// An Owner is the answer of FindOwner. It is zero if nobody has the name.
type Owner struct {
	User    string `json:"user,omitempty"`
	IsAlias bool   `json:"is_alias,omitempty"`
}

func (o FindOwner) do(ctx context.Context, s *Service) (Owner, error) {
	name, err := s.Names.Normalize(o.Name)
	if err != nil {
		return Owner{}, nil // nobody can have it
	}
	u, err := s.directory().User(ctx, name)
	if mailbox.KindOf(err) == mailbox.NonExistent {
		return Owner{}, nil
	}
	return Owner{User: u.Name, IsAlias: u.Name != name}, err
}

// maxScriptsRequest is the size of a request with as many scripts as any store accepts, in bytes.
const maxScriptsRequest = 96 << 20

// ImportScripts gives a user the scripts of a directory; see filters.Import. It reports whether anything
// has changed. The error is of kind AlreadyExists if the user has other scripts, and of kind NoPerm if the
// directory belongs to an earlier owner of the name.
type ImportScripts struct {
	User    string    `json:"-"`
	Scripts ScriptSet `json:"scripts"`
	Digest  string    `json:"digest"`
	Replace bool      `json:"replace,omitempty"`
}

func (ImportScripts) maxRequest() int64 { return maxScriptsRequest }

func (o ImportScripts) do(ctx context.Context, s *Service) (bool, error) {
	u, err := s.userByName(ctx, o.User)
	if err != nil {
		return false, err
	}
	stored, err := filters.Read(ctx, s.Store, u.Account)
	if err != nil {
		return false, err
	}
	// Dovecot makes a home for each recipient. An empty one matters only if its scripts were imported.
	if len(o.Scripts.Texts) == 0 && stored.Imported == "" {
		return false, nil
	}
	// The claim comes first: a directory with a faulty script must not reach the next owner after its correction.
	isOwn, err := s.claimScriptDirectory(ctx, u.Name, u.Account)
	if err != nil {
		return false, err
	}
	if !isOwn {
		return false, o.refuseForeign(stored)
	}
	change := filters.Import{Texts: o.Scripts.Strings(), Active: o.Scripts.Active, Digest: o.Digest, Replace: o.Replace}
	return changeScripts(ctx, s, u, "import", change)
}

// refuseForeign returns the error for the directory of another account. There is none if the user has these
// scripts anyway, as after "imapd sieve export".
func (o ImportScripts) refuseForeign(stored filters.Scripts) error {
	if stored.Active == o.Scripts.Active && maps.Equal(stored.Texts, o.Scripts.Strings()) {
		return nil
	}
	return &mailbox.Error{Kind: mailbox.NoPerm, Text: "the directory belongs to an earlier user of this name"}
}

// MarkScriptsExported records that a user's scripts were written into a directory; see filters.MarkExported.
type MarkScriptsExported struct {
	User string `json:"-"`
}

func (o MarkScriptsExported) do(ctx context.Context, s *Service) (None, error) {
	return changeScriptsOf(ctx, s, o.User, filters.MarkExported{})
}

// AdoptScripts adds the scripts that a user has had on a backend; see filters.Adopt. It returns
// warnings, a sentence each, about the ways in which the user's mail is now filtered differently.
type AdoptScripts struct {
	User    string    `json:"-"`
	Scripts ScriptSet `json:"scripts"`
}

func (AdoptScripts) maxRequest() int64 { return maxScriptsRequest }

func (o AdoptScripts) do(ctx context.Context, s *Service) (warnings []string, err error) {
	u, err := s.userByName(ctx, o.User)
	if err != nil {
		return nil, err
	}
	offered := filters.Adopt{Texts: o.Scripts.Strings(), Active: o.Scripts.Active}
	if _, err := changeScripts(ctx, s, u, "migrate", offered); err != nil {
		return nil, err
	}
	stored, err := filters.Read(ctx, s.Store, u.Account)
	if err != nil {
		return nil, err
	}
	boxes, err := s.Store.List(ctx, u.Account)
	if err != nil {
		return nil, err
	}
	warnings = conflictWarnings(offered, stored)
	if err := stored.CheckActive(s.ScriptEditor().CanSend); err != nil {
		warnings = append(warnings, fmt.Sprintf("the active Sieve script does not work here: %v", err))
	}
	warnings = append(warnings, stored.Warnings()...)
	if missing := missingMailboxes(stored.Mailboxes(), boxes); len(missing) > 0 {
		warnings = append(warnings, "the active Sieve script files into mailboxes that are not among the user's own in the store: "+
			quoteNames(missing))
	}
	return warnings, nil
}

// conflictWarnings names the differences between a backend's scripts and those in the store.
func conflictWarnings(offered filters.Adopt, stored filters.Scripts) (warnings []string) {
	differing := slices.DeleteFunc(slices.Sorted(maps.Keys(offered.Texts)), func(name string) bool {
		return stored.Texts[name] == offered.Texts[name]
	})
	if len(differing) > 0 {
		warnings = append(warnings, "these Sieve scripts are not copied, because the store has others with their names: "+quoteNames(differing))
	}
	switch stored.Active {
	case offered.Active:
	case "":
		warnings = append(warnings, fmt.Sprintf("the Sieve script %q is active at the source, but none is in the store", offered.Active))
	default:
		warnings = append(warnings, fmt.Sprintf("the Sieve script %q stays active in the store, but is not at the source", stored.Active))
	}
	return warnings
}

// missingMailboxes returns the names of the destinations that are not among boxes, and that no script creates.
func missingMailboxes(destinations []sieve.Mailbox, boxes []mailstore.Info) (names []string) {
	for _, wanted := range destinations {
		fits := func(box mailstore.Info) bool {
			hasUse := slices.ContainsFunc(box.SpecialUse, func(use imap.MailboxAttr) bool { return strings.EqualFold(string(use), wanted.Use) })
			return !box.ID.IsZero() && (hasUse || slices.Contains(filters.Spellings(wanted.Name), box.Name))
		}
		if !wanted.Create && !slices.ContainsFunc(boxes, fits) {
			names = append(names, wanted.Name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
