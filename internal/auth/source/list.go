package source

import (
	"context"
	"errors"

	"github.com/go-ldap/ldap/v3"
)

// Users returns the names of all users of a file, in the result of the SQL statement query, or in
// the entries that match the LDAP filter query.
func (s *Source) Users(ctx context.Context, query string) ([]string, error) {
	switch b := s.o.Backend.(type) {
	case *PasswdFile:
		return b.list()
	case *SQL:
		return b.list(ctx, query)
	case *LDAP:
		return b.list(ctx, query)
	}
	return nil, errors.New("this kind of source cannot list its users")
}

func (f *PasswdFile) list() (names []string, _ error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	err := f.refresh()
	if f.users == nil || f.partial {
		return nil, err
	}
	for _, packed := range f.users { // an alias repeats the name
		u, err := packed.unpack()
		if err != nil {
			return nil, err
		}
		names = append(names, u.Name)
	}
	return names, nil
}

func (s *SQL) list(ctx context.Context, query string) (names []string, _ error) {
	db := s.pool.acquire()
	defer s.pool.release(db)
	rows, err := db.QueryContext(ctx, query)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var name any
		if err := rows.Scan(&name); err != nil {
			return nil, err
		}
		names = append(names, text(name))
	}
	return names, rows.Err()
}

// ldapPage is the number of entries in one answer of a listing.
const ldapPage = 250

func (d *LDAP) list(ctx context.Context, filter string) (names []string, err error) {
	err = d.use(ctx, func(c *ldapConn) error {
		if err := d.bindForSearch(ctx, c); err != nil {
			return err
		}
		names = nil // of another server
		page := ldap.NewControlPaging(ldapPage)
		for {
			c.socket.left.Store(ldapAnswer) // the limit is for each page
			result, err := c.Search(&ldap.SearchRequest{
				BaseDN:     d.o.Base,
				Scope:      ldap.ScopeWholeSubtree,
				Filter:     filter,
				Attributes: []string{d.o.NameAttribute},
				Controls:   []ldap.Control{page},
			})
			if err != nil {
				return err
			}
			for _, e := range result.Entries {
				names = append(names, e.GetEqualFoldAttributeValue(d.o.NameAttribute))
			}
			next, _ := ldap.FindControl(result.Controls, ldap.ControlTypePaging).(*ldap.ControlPaging)
			if next == nil || len(next.Cookie) == 0 || ctx.Err() != nil {
				return ctx.Err()
			}
			page.SetCookie(next.Cookie)
		}
	})
	return names, err
}
