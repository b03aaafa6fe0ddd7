package migration

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/admin/migrationplan"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/transfer/imapimport"
)

// findShared returns Result.Shared, and sets r.sharedPatterns.
func (r *run) findShared(ctx context.Context) (list []string, err error) {
	if r.source.remote == nil {
		return r.plan.Shared, nil
	}
	source, err := r.source.remote.Sharing(ctx)
	if err != nil {
		return nil, fmt.Errorf("the rights at the source cannot be read: %w", err)
	}
	r.sharedPatterns = patternsOf(source.ForeignSpaces)
	for _, name := range slices.Sorted(maps.Keys(source.Given)) {
		others := slices.DeleteFunc(source.Given[name], r.isOwnIdentifier)
		if len(others) > 0 {
			list = append(list, migrationplan.Split(name, strings.Join(others, ", ")))
		}
	}

	var target imapimport.Sharing
	if r.target.remote != nil && len(source.Foreign) > 0 {
		target, err = r.target.remote.Sharing(ctx)
		if err != nil {
			return nil, fmt.Errorf("the mailboxes at the target cannot be listed: %w", err)
		}
	}
	for _, name := range source.Foreign {
		if slices.Contains(target.Foreign, name) {
			list = append(list, name+": belongs to others, and is not copied: the user will see the target's mailbox of this name")
		} else {
			list = append(list, migrationplan.Lost(name))
		}
	}
	return list, nil
}

// patternsOf returns patterns for all names in namespaces, with "/" between the levels.
func patternsOf(spaces []imapclient.Prefix) (patterns []string) {
	for _, space := range spaces {
		prefix := space.Name
		if prefix == "" { // as in Cyrus; the pattern would match the user's own folders too
			continue
		}
		if space.Delimiter != "" {
			prefix = strings.ReplaceAll(prefix, space.Delimiter, "/")
		}
		patterns = append(patterns, strings.TrimSuffix(prefix, "/"), prefix+"*")
	}
	return patterns
}

// spreadsDomains reports whether users of one domain may get different servers. u is nil for the built-in store.
func spreadsDomains(u *config.Upstream) bool {
	return u != nil && len(u.Servers) > 0 && u.KeepTogether != config.KeepDomain
}

// isOwnIdentifier reports whether an identifier in an ACL of the source stands for the user or the master user.
func (r *run) isOwnIdentifier(identifier string) bool {
	local, _, _ := strings.Cut(r.source.loginName, "@")
	own := []string{r.plan.User, r.source.loginName, local, r.source.masterName, "owner", "administrators"} // the last two are Courier's
	return slices.ContainsFunc(own, func(name string) bool { return strings.EqualFold(name, identifier) })
}
