package admin

import (
	"slices"
	"testing"

	"github.com/starling-mail/starling/mailbox"
)

// namesWithRights returns the names and groups that have rights, without accounts.
func (s *accountSite) namesWithRights() (names []string) {
	acl, err := s.direct.Store.ACL(s.t.Context())
	s.must(err)
	for _, g := range acl.Grants {
		if g.To.Group != "" {
			names = append(names, g.To.Group)
		}
	}
	slices.Sort(names)
	return names
}

func TestRightsOfNames(t *testing.T) {
	const other = "guest@elsewhere.example"
	for name, c := range map[string]struct {
		change write
		fails  bool
		want   []string
	}{
		"removal": {
			change: writeOf("", RemoveUser{User: subject}),
			want:   []string{"@old.example", other},
		},
		"rename to a name in use": {
			change: writeOf("", RenameUser{User: subject, To: colleague}),
			fails:  true,
			want:   []string{"@old.example", other, subject, "sales@old.example"},
		},
		"rename of the domain": {
			change: writeOf("", RenameDomain{User: "@old.example", To: "@new.example"}),
			want:   []string{"@new.example", other, "ann@new.example", "sales@new.example"},
		},
		"rename of the domain, whose names stay": {
			change: writeOf("", RenameDomain{User: "@old.example", To: "@new.example", Keep: true}),
			want:   []string{"@new.example", other, subject, "sales@old.example"},
		},
	} {
		s := newAccountSite(t)
		acl, err := s.direct.Store.ACL(t.Context())
		s.must(err)
		s.must(s.direct.grant(t.Context(), acl.Grants[0], mailbox.Grantee{Group: other}))
		err = c.change.run(t.Context(), s.Service)
		slices.Sort(c.want)
		if got := s.namesWithRights(); (err != nil) != c.fails || !slices.Equal(got, c.want) {
			t.Errorf("%s: %v; %q have rights, want %q", name, err, got, c.want)
		}
	}
}
