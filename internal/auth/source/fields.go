package source

import (
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/base/lazy"
)

// harmless matches Dovecot's fields that say nothing about a login or its server: those of the userdb,
// and those that only tune Dovecot itself.
var harmless = lazy.Regexp(`^(userdb_.*|event_.*|quota.*|uid|gid|home|mail|nodelay|proxy_(nopipelining|refresh|always))$`)

// renames reports whether one of Dovecot's fields changes the user's name, or a part of it.
func renames(field string) bool { return field == "user" || field == "username" || field == "domain" }

// setField applies one of Dovecot's extra fields that is neither a restriction nor a part of the
// Place. It notes the fields that have no effect here.
func (e *Entry) setField(login, field, value string) {
	name := login
	if len(e.Names) > 0 {
		name = e.Names[0]
	}
	local, domain, hasDomain := strings.Cut(name, "@")
	switch {
	case value == "" && renames(field):
	case field == "user", field == "username" && (!hasDomain || strings.Contains(value, "@")):
		e.Names = []string{value}
	case field == "username":
		e.Names = []string{value + "@" + domain}
	case field == "domain":
		e.Names = []string{local + "@" + value}
	case !harmless().MatchString(field) && !slices.Contains(e.ignored, field):
		e.ignored = append(e.ignored, field)
	}
}

// unsupportedColumn matches the columns of a query that are fields of Dovecot without an effect here.
var unsupportedColumn = lazy.Regexp("(?i)\\bAS\\s+[\"`]?" +
	`(hostip|source_ip|proxy_(?:mech|timeout|not_trusted)|director_tag|reason|password_noscheme|k5principals|forward_\w+)\b`)

// Ignored returns the fields of Dovecot that the query names, and that have no effect.
func (s *SQL) Ignored() (fields []string) {
	for _, m := range unsupportedColumn().FindAllStringSubmatch(s.query, -1) {
		fields = append(fields, strings.ToLower(m[1]))
	}
	return fields
}

// Ignored returns the extra fields in the file that have no effect.
func (f *PasswdFile) Ignored() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.refresh() // Check reports its faults
	var all Entry
	for _, packed := range f.users {
		u, _ := packed.unpack() // Find reports the error
		for _, field := range u.Fields {
			all.setField("", field[0], field[1])
		}
	}
	return slices.Sorted(slices.Values(all.ignored))
}
