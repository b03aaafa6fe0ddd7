package admin

import (
	"context"
	"fmt"

	"github.com/starling-mail/starling/internal/filters"
	"github.com/starling-mail/starling/mailbox"
)

// GetScripts returns a user's Sieve scripts.
type GetScripts struct {
	User string `json:"-"`
}

func (o GetScripts) do(ctx context.Context, s *Service) (filters.Set, error) {
	u, err := s.userByName(ctx, o.User)
	if err != nil {
		return filters.Set{}, err
	}
	return filters.Load(ctx, s.Store, u.Account)
}

// ChangeScripts changes a user's Sieve scripts in one step.
type ChangeScripts struct {
	User     string            `json:"-"`
	Put      map[string]string `json:"put,omitempty"`
	Delete   string            `json:"delete,omitempty"`
	Activate *string           `json:"activate,omitempty"`
	Import   bool              `json:"import,omitempty"` // only the active script must be right
}

func (o ChangeScripts) do(ctx context.Context, s *Service) (None, error) {
	refuse := func(format string, args ...any) (None, error) {
		return None{}, &mailbox.Error{Kind: mailbox.Cannot, Op: "sieve", Text: fmt.Sprintf(format, args...)}
	}
	u, err := s.userByName(ctx, o.User)
	if err != nil {
		return None{}, err
	}
	set, err := filters.Load(ctx, s.Store, u.Account)
	if err != nil {
		return None{}, err
	}
	var changes []mailbox.Annotation
	for name, text := range o.Put {
		if !filters.ValidName(name) {
			return refuse("%q is no name for a script", name)
		}
		if err := filters.Check(text, s.SieveSends); err != nil && !o.Import {
			return refuse("%s: %v", name, err)
		}
		set.Scripts[name], changes = text, append(changes, filters.Put(name, append([]byte{}, text...)))
	}
	if o.Activate != nil {
		text, exists := set.Scripts[*o.Activate]
		if !exists && *o.Activate != "" {
			return refuse("there is no script %q", *o.Activate)
		}
		if err := filters.Check(text, s.SieveSends); err != nil {
			return refuse("%s: %v", *o.Activate, err)
		}
		changes = append(changes, filters.Activate(*o.Activate))
	}
	if _, exists := set.Scripts[o.Delete]; o.Delete != "" && (!exists || o.Delete == set.Active) {
		return refuse("%q is active, or no script", o.Delete)
	} else if exists {
		changes = append(changes, filters.Put(o.Delete, nil))
	}
	if o.Import {
		changes = append(changes, filters.Imported())
	}
	return None{}, s.Store.Annotate(ctx, u.Account, changes)
}
