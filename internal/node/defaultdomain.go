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
	if c.Store.Kind == config.StoreNone {
		return meant, nil
	}
	for _, name := range []string{"*", local} { // a catch-all takes any local part
		found, err := n.stage.local.FirstName(ctx, name+"@", "")
		if err != nil {
			return "", err
		}
		if _, domain, _ := strings.CutLast(found, "@"); domain != "" {
			meant = local + "@" + domain
		}
	}
	if meant == "" || defaultDomain == "" {
		return meant, nil
	}
	used, err := n.domainUse.get(ctx, n.stage.local, defaultDomain)
	if err != nil || used {
		return "", err
	}
	return meant, nil
}

// domainUseLife keeps a flood of unknown recipients from searching all names again and again.
const domainUseLife = time.Minute

// A domainUse remembers whether a name or alias in the store has a domain.
type domainUse struct {
	mu     sync.Mutex
	domain string
	used   bool
	asked  time.Time
}

func (d *domainUse) get(ctx context.Context, store mailstore.Inventory, domain string) (used bool, _ error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.domain == domain && time.Since(d.asked) < domainUseLife {
		return d.used, nil
	}
	name, err := store.FirstName(ctx, "", "@"+domain)
	if err != nil {
		return false, err
	}
	d.domain = domain
	d.used = name != ""
	d.asked = time.Now()
	return d.used, nil
}
