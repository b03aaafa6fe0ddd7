package records

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/starling-mail/starling/mailbox"
)

// ACL implements mailstore.ACLs. With several databases, the caller asks the first one.
func (s *Store) ACL(ctx context.Context) (mailbox.ACL, error) {
	var acl mailbox.ACL
	err := s.db.Read(ctx, "read rights", s.grants(&acl, ``), s.members(&acl, ``))
	return acl, err
}

// ACLOf implements mailstore.ACLs.
func (s *Store) ACLOf(ctx context.Context, accounts []mailbox.AccountID) (mailbox.ACL, error) {
	var acl mailbox.ACL
	var list []Statement
	for _, id := range accounts {
		list = append(list,
			s.grants(&acl, ` WHERE g.owner = $1`, id[:]),
			s.members(&acl, ` WHERE g.member = $1`, id[:]),
		)
	}
	err := s.db.Read(ctx, "read rights", list...)
	return acl, err
}

// ACLFor implements mailstore.ACLs.
func (s *Store) ACLFor(ctx context.Context, user mailbox.AccountID) (mailbox.ACL, error) {
	const ofMember = ` WHERE g.member = $1`
	var acl mailbox.ACL
	var noAccount mailbox.AccountID // stands for groups and names
	list := []Statement{s.grants(&acl, ofMember, noAccount[:])}
	if !user.IsZero() {
		list = append(list, s.grants(&acl, ofMember, user[:]), s.members(&acl, ofMember, user[:]))
	}
	err := s.db.Read(ctx, "read rights", list...)
	return acl, err
}

// GrantsOn implements mailstore.ACLs.
func (s *Store) GrantsOn(ctx context.Context, box mailbox.ID) ([]mailbox.Grant, error) {
	var acl mailbox.ACL
	err := s.db.Read(ctx, "read rights", s.grants(&acl, ` WHERE g.mailbox = $1`, box[:]))
	return acl.Grants, err
}

// GrantsTo implements mailstore.ACLs.
func (s *Store) GrantsTo(ctx context.Context, group string) ([]mailbox.Grant, error) {
	var acl mailbox.ACL
	var noAccount mailbox.AccountID // the column member has an index
	err := s.db.Read(ctx, "read rights", s.grants(&acl, ` WHERE g.member = $1 AND g.user_group = $2`, noAccount[:], group))
	return acl.Grants, err
}

// mailboxesAtOnce is the number of mailboxes in a statement of RightsOf that has more than one.
const mailboxesAtOnce = 64

// RightsOf implements mailstore.ACLs.
func (s *Store) RightsOf(ctx context.Context, user mailbox.AccountID, boxes []mailbox.ID) (mailbox.ACL, error) {
	var acl mailbox.ACL
	list := []Statement{s.members(&acl, ` WHERE g.member = $1`, user[:])}
	for some := range slices.Chunk(boxes, mailboxesAtOnce) {
		// Statements are prepared for each text, so there are only two lengths.
		length := mailboxesAtOnce
		if len(some) == 1 {
			length = 1
		}
		args := []any{user[:]}
		placeholders := make([]string, length)
		for i := range length {
			args = append(args, some[i%len(some)][:])
			placeholders[i] = "$" + strconv.Itoa(len(args))
		}
		where := ` WHERE (g.member = $1 OR g.user_group <> '') AND g.mailbox IN (` + strings.Join(placeholders, ", ") + `)`
		list = append(list, s.grants(&acl, where, args...))
	}
	err := s.db.Read(ctx, "read rights", list...)
	return acl, err
}

// grants returns the statement that adds the rights which the WHERE clause selects to acl.
func (s *Store) grants(acl *mailbox.ACL, where string, args ...any) Statement {
	query := `SELECT g.mailbox, g.owner, ` + s.o.UserName("g.owner") + `, g.member, g.user_group,
			CASE WHEN g.user_group = '' THEN ` + s.o.UserName("g.member") + ` ELSE g.user_group END,
			g.rights
		FROM grants g` + where
	return Statement{SQL: query, Args: args, Scan: func(r Row) error {
		var g mailbox.Grant
		var rights int64
		err := r.Scan(ID(g.Mailbox[:]), ID(g.Owner[:]), &g.OwnerName, ID(g.To.User[:]), &g.To.Group, &g.ToName, &rights)
		g.Rights = mailbox.Rights(rights)
		acl.Grants = append(acl.Grants, g)
		return err
	}}
}

// members returns the statement that adds members of groups to acl.
func (s *Store) members(acl *mailbox.ACL, where string, args ...any) Statement {
	query := `SELECT name, member, username
		FROM (SELECT g.name, g.member, ` + s.o.UserName("g.member") + ` AS username FROM user_groups g` + where + `) AS m
		WHERE username <> ''`
	columns := func(m *mailbox.Member) []any { return []any{&m.Group, ID(m.User[:]), &m.Name} }
	return Statement{SQL: query, Args: args, Scan: Collect(&acl.Members, columns)}
}

// ChangeRights implements mailstore.ACLs.
func (s *Store) ChangeRights(ctx context.Context, c mailbox.RightsChange) error {
	return s.db.Write(ctx, "change rights", mailbox.AccountID{}, func(t Tx) error {
		t.Exec(`INSERT INTO grants (mailbox, owner, member, user_group, rights)
			VALUES ($1, $2, $3, $4, CAST($5 AS integer))
			ON CONFLICT (mailbox, member, user_group) DO UPDATE
			SET rights = (grants.rights & ~CAST($6 AS integer)) | CAST($5 AS integer)`,
			c.Mailbox[:], c.Owner[:], c.To.User[:], c.To.Group, int64(c.Add), int64(c.Remove))
		t.Exec(`DELETE FROM grants WHERE mailbox = $1 AND rights = 0`, c.Mailbox[:])
		t.Emit(mailbox.Event{Kind: mailbox.EventACLChanged, Account: c.Owner, Mailbox: c.Mailbox, User: c.To.User})
		return nil
	})
}

// ChangeMembers implements mailstore.ACLs.
func (s *Store) ChangeMembers(ctx context.Context, group string, add, remove []mailbox.AccountID) error {
	return s.db.Write(ctx, "change group", mailbox.AccountID{}, func(t Tx) error {
		for _, id := range add {
			t.Exec(`INSERT INTO user_groups (name, member) VALUES ($1, $2) ON CONFLICT DO NOTHING`, group, id[:])
			t.Emit(mailbox.Event{Kind: mailbox.EventACLChanged, Account: id, User: id})
		}
		for _, id := range remove {
			t.Exec(`DELETE FROM user_groups WHERE name = $1 AND member = $2`, group, id[:])
			t.Emit(mailbox.Event{Kind: mailbox.EventACLChanged, Account: id, User: id})
		}
		return nil
	})
}
