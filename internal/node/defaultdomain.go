package node

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// wrongDefaultDomain returns the reason to suspect that an address has no user only because of
// auth.default_domain. It returns "" if there is none.
func (n deferringFinder) wrongDefaultDomain(ctx context.Context, c *config.Config, address string) (string, error) {
	candidates, err := n.stage.names.Recipients(address)
	if err != nil {
		return "", err
	}
	for _, candidate := range candidates {
		local, domain, _ := strings.CutLast(candidate.Name, "@")
		if c.Auth.DefaultDomain != "" {
			hidden, err := n.hasName(ctx, c, local)
			if err != nil {
				return "", err
			}
			if hidden {
				return fmt.Sprintf("auth.default_domain is set, so the user %q, who has no domain, cannot be found: "+
					"remove the key, and add it again after you have renamed such users", local), nil
			}
		}
		if strings.Contains(address, "@") {
			continue
		}
		meant, err := n.meantAddress(ctx, c, local, domain)
		if err != nil {
			return "", err
		}
		if meant != "" {
			return fmt.Sprintf("mail for %q may be meant for %s, but auth.default_domain is %q: "+
				"correct this key, or let the MTA send whole addresses", local, meant, c.Auth.DefaultDomain), nil
		}
	}
	return "", nil
}

// hasName reports whether a local user has exactly this name or alias.
func (n deferringFinder) hasName(ctx context.Context, c *config.Config, name string) (bool, error) {
	if c.Store.Kind == config.StoreNone {
		return false, nil
	}
	_, err := n.stage.local.User(ctx, name)
	if mailbox.KindOf(err) == mailbox.NonExistent {
		return false, nil
	}
	return err == nil, err
}

// meantAddress returns an address with this local part that has a user, or "". It also returns "" if
// defaultDomain has users, because the key is then right.
func (n deferringFinder) meantAddress(ctx context.Context, c *config.Config, local, defaultDomain string) (string, error) {
	index := new(nameIndex)
	if c.Store.Kind != config.StoreNone {
		var err error
		index, err = n.index.get(ctx, n.stage.local)
		if err != nil {
			return "", err
		}
	}
	if index.domains[defaultDomain] {
		return "", nil
	}
	meant := ""
	for _, upstream := range c.Upstreams {
		for _, pattern := range upstream.Users {
			_, domain, _ := strings.CutLast(pattern, "@")
			switch {
			case domain == "":
			case domain == defaultDomain:
				return "", nil
			case c.Upstream(local+"@"+domain) >= 0:
				meant = local + "@" + domain
			}
		}
	}
	for _, name := range []string{local, "*"} { // a catch-all takes any local part
		if domain, found := index.domainOf[name]; found {
			return local + "@" + domain, nil
		}
	}
	return meant, nil
}

// A nameIndex has the parts of all names and aliases that have a domain. It never changes.
type nameIndex struct {
	domainOf map[string]string // one domain for each local part
	domains  map[string]bool
}

// nameIndexLife keeps a flood of unknown recipients from listing all users again and again.
const nameIndexLife = time.Minute

// A nameIndexCache has a recent nameIndex.
type nameIndexCache struct {
	mu    sync.Mutex
	index *nameIndex
	made  time.Time
}

func (c *nameIndexCache) get(ctx context.Context, store mailstore.Users) (*nameIndex, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.index != nil && time.Since(c.made) < nameIndexLife {
		return c.index, nil
	}
	users, err := store.UserList(ctx)
	if err != nil {
		return nil, err
	}
	index := &nameIndex{domainOf: make(map[string]string), domains: make(map[string]bool)}
	for _, u := range users {
		for _, name := range append([]string{u.Name}, u.Aliases...) {
			local, domain, _ := strings.CutLast(name, "@")
			if domain != "" {
				index.domainOf[local] = domain
				index.domains[domain] = true
			}
		}
	}
	c.index = index
	c.made = time.Now()
	return index, nil
}
