package records

import (
	"bytes"
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/mailbox"
)

// readAccount reads columns of an account into dest. The account is called a in the columns.
func (s *Store) readAccount(ctx context.Context, op string, account mailbox.AccountID, columns string, dest ...any) error {
	there := false
	query := `SELECT ` + columns + `, true FROM accounts a WHERE a.id = $1`
	err := s.rows(ctx, op, query, Into(append(dest, &there)...), account[:])
	if err == nil && !there {
		err = refuse(mailbox.NonExistent, op, "no such account")
	}
	return err
}

// URLKeys implements mailstore.URLKeeper.
func (s *Store) URLKeys(ctx context.Context, account mailbox.AccountID) (keys []byte, err error) {
	err = s.readAccount(ctx, "read URL keys", account, `a.url_keys`, &keys)
	return keys, err
}

// ReplaceURLKeys implements mailstore.URLKeeper.
func (s *Store) ReplaceURLKeys(ctx context.Context, account mailbox.AccountID, old, renewed []byte) ([]byte, error) {
	const op = "replace URL keys"
	var now []byte
	if err := s.writeAccount(ctx, op, account, func(t Tx, a Account) error {
		now = nil
		if err := t.Rows(`SELECT url_keys FROM accounts WHERE account = $1`, Into(&now), a.Number); err != nil {
			return err
		}
		if bytes.Equal(now, old) {
			now = renewed
			t.Exec(`UPDATE accounts SET url_keys = $2 WHERE account = $1`, a.Number, renewed)
		}
		return nil
	}); err != nil {
		return nil, err
	}
	return now, nil
}

// Annotations implements mailstore.Annotator.
func (s *Store) Annotations(ctx context.Context, account mailbox.AccountID) ([]mailbox.Annotation, error) {
	text := ""
	if err := s.readAccount(ctx, "read annotations", account, s.annotations(), &text); err != nil {
		return nil, err
	}
	return semantics.ParseAnnotations(text)
}

func (s *Store) annotations() string { return `coalesce(` + s.o.Annotations + `, '')` }

// Annotate implements mailstore.Annotator.
func (s *Store) Annotate(ctx context.Context, account mailbox.AccountID, changes []mailbox.Annotation) error {
	return s.ChangeAnnotations(ctx, account, func([]mailbox.Annotation) ([]mailbox.Annotation, error) { return changes, nil })
}

// ChangeAnnotations implements mailstore.Annotator.
func (s *Store) ChangeAnnotations(ctx context.Context, account mailbox.AccountID, change mailstore.AnnotationChange) error {
	const op = "annotate"
	return s.writeAccount(ctx, op, account, func(t Tx, a Account) error { return s.annotate(t, op, a, change) })
}

// annotate changes the annotations of a locked account.
func (s *Store) annotate(t Tx, op string, a Account, change mailstore.AnnotationChange) error {
	text := ""
	query := `SELECT ` + s.annotations() + ` FROM accounts a WHERE a.account = $1`
	if err := t.Rows(query, Into(&text), a.Number); err != nil {
		return err
	}
	have, err := semantics.ParseAnnotations(text)
	if err != nil {
		return err
	}
	changed, err := change(have)
	if err != nil {
		return err
	}
	boxes, err := annotatedNames(t, a, slices.Concat(have, changed))
	if err != nil {
		return err
	}
	now, events, err := semantics.Annotate(op, a.ID, have, changed, boxes, s.o.AnnotationSize)
	if err != nil {
		return err
	}
	newText, err := semantics.FormatAnnotations(now)
	if err != nil {
		return err
	}
	if newText != text {
		t.Exec(s.o.SaveAnnotations, a.Number, newText)
	}
	t.Emit(events...)
	return nil
}

// annotatedNames returns the names of an account's mailboxes, at least of those with these annotations.
func annotatedNames(t Tx, a Account, annotations []mailbox.Annotation) (map[mailbox.ID]string, error) {
	const maxListed = 8 // each number of parameters is a statement of its own
	var ids []mailbox.ID
	for _, annotation := range annotations {
		if len(ids) <= maxListed && !slices.Contains(ids, annotation.Mailbox) {
			ids = append(ids, annotation.Mailbox)
		}
	}
	query := `SELECT id, name FROM mailboxes WHERE account = $1`
	args := []any{a.Number}
	if 0 < len(ids) && len(ids) <= maxListed {
		var parameters []string
		for i := range ids {
			args = append(args, ids[i][:])
			parameters = append(parameters, "$"+strconv.Itoa(len(args)))
		}
		// The plus keeps the planner from using the index of the account.
		query = `SELECT id, name FROM mailboxes WHERE account + 0 = $1 AND id IN (` + strings.Join(parameters, ", ") + `)`
	}
	names := make(map[mailbox.ID]string)
	err := t.Rows(query, func(r Row) error {
		var id mailbox.ID
		var name string
		err := r.Scan(ID(id[:]), &name)
		names[id] = name
		return err
	}, args...)
	return names, err
}

// SetSpecialUse implements mailstore.Annotator.
func (s *Store) SetSpecialUse(ctx context.Context, id mailbox.ID, use []imap.MailboxAttr) error {
	const op = "set special use"
	return s.db.Write(ctx, op, mailbox.AccountID{}, func(t Tx) error {
		a, b, err := lockMailbox(t, op, id)
		if err != nil {
			return err
		}
		const otherUses = `SELECT use FROM mailboxes WHERE account = $1 AND id <> $2`
		var uses []string
		if err := t.Rows(otherUses, Column(&uses), a.Number, id[:]); err != nil {
			return err
		}
		now, err := semantics.CheckUse(op, use, semantics.ParseUse(strings.Join(uses, " ")))
		if err != nil {
			return err
		}
		t.Exec(`UPDATE mailboxes SET use = $2 WHERE id = $1`, id[:], semantics.FormatUse(now))
		t.Emit(mailbox.AnnotationsChanged(a.ID, b.Name, []mailbox.Annotation{{Mailbox: id, Name: mailbox.UseAnnotation}}))
		return nil
	})
}
