package config

import (
	"fmt"
	"slices"
	"strings"
)

// A Watch names accounts on backends whose new mail is reported without any client.
type Watch struct {
	// The login names of the accounts to watch. Starling logs in as the backend's master user,
	// unless you set `password` or `token_file`.
	Users []string `toml:"users"`
	// The name of an `auth.source` whose users on backends are all watched too. Starling asks it
	// for the list every minute.
	Source string `toml:"source"`
	// How `source` lists its users: a filter for LDAP, or a statement that returns the names for
	// SQL.
	Query string `toml:"query"`
	// The mailboxes to watch, with `/` as the separator. In a pattern, `*` matches any text, and
	// `%` any text within one level. Patterns also match mailboxes that are created later.
	Mailboxes []string `toml:"mailboxes" default:"INBOX" spaces:"yes"`
	// The password with which Starling logs in to these accounts.
	Password string `toml:"password" secret:"yes" empty:"widens"`
	// A file with an OAuth 2.0 token, or with the credentials to obtain tokens. See
	// docs/guides/watch.md#token-files.
	TokenFile string `toml:"token_file" path:"yes" empty:"widens"`
}

func (d *decoder) checkWatches(c *Config) {
	for i := range c.Watches {
		w, key := &c.Watches[i], fmt.Sprintf("watch[%d]", i)
		switch {
		case c.Store.Kind == StoreNone:
			d.fault(key, `needs a store for its positions, even if all mail is on backends; `+
				`allowed: store.kind = %q for one node, or %q for a cluster`, StoreSQLite, StorePostgres)
		case len(c.Upstreams) == 0:
			d.fault(key, "needs an [[upstream]]; webhooks get the new mail of local users without a watch")
		case len(w.Users) == 0 && w.Source == "", len(w.Mailboxes) == 0:
			d.fault(key, "watches nothing; it needs users or a source, and mailboxes")
		case w.Password != "" && w.TokenFile != "":
			d.fault(key+".token_file", "cannot be used together with password")
		case slices.ContainsFunc(w.Users, func(name string) bool { return strings.Contains(name, "*") }):
			d.fault(key, `has a pattern with "*" in users; allowed: full names, or a login source`)
		}
		s := c.AuthSource(w.Source)
		switch {
		case w.Source == "" && w.Query == "":
		case s == nil:
			d.fault(key+".source", "%q; allowed: the name of an [[auth.source]]", w.Source)
		case !s.listsUsers():
			d.fault(key+".source", "%q cannot list its users; "+
				"allowed: a source of kind passwd-file or sql, or ldap with base and name_attribute", w.Source)
		case (w.Query == "") != (s.Kind == SourcePasswdFile):
			d.fault(key+".query", "is needed for a source of kind sql or ldap, and only for these")
		}
	}
}

// listsUsers reports whether a source can return the names of all its users.
func (s *AuthSource) listsUsers() bool {
	if s.Kind == SourceLDAP {
		return s.Base != "" && s.NameAttribute != ""
	}
	return s.Kind == SourcePasswdFile || s.Kind == SourceSQL
}
