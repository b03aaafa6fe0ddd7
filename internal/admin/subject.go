package admin

import (
	"context"
	"net/http"
	"reflect"
	"sync"

	"github.com/starling-mail/starling/mailbox"
)

// The subject of an operation is the user in its field User. A command may take many operations, and hours. So it
// remembers the account of each subject, and its later operations go to that account.

// accountHeader has the account of the subject, in requests to the control socket and in their answers.
const accountHeader = "Starling-Account"

// Subjects has the accounts of the users whom one command has named. The zero value is empty.
type Subjects struct {
	accounts sync.Map // mailbox.AccountID, by the name as the operation has it
}

// ForCommand returns a Service whose operations follow the rename of a user whom an earlier one has named, and
// find no user after the removal. They never reach the name's next owner.
func (s *Service) ForCommand(subjects *Subjects) *Service {
	limited := *s
	limited.subjects = subjects
	return &limited
}

// accountOf returns the known account of an operation's subject, or zero. c may be nil.
func (c *Subjects) accountOf(operation any) mailbox.AccountID {
	if c == nil {
		return mailbox.AccountID{}
	}
	value, _ := c.accounts.Load(subjectOf(operation))
	account, _ := value.(mailbox.AccountID)
	return account
}

// note remembers the account of an operation's subject, unless it is zero. c may be nil.
func (c *Subjects) note(operation any, account mailbox.AccountID) {
	if c == nil || account.IsZero() {
		return
	}
	switch operation.(type) {
	case RemoveUser, RenameUser: // the command has freed the name itself
		c.accounts.Delete(subjectOf(operation))
	default:
		c.accounts.LoadOrStore(subjectOf(operation), account)
	}
}

// subjectField returns the field with the subject of an operation, or the zero Value.
func subjectField(operation reflect.Value) reflect.Value {
	if operation.Kind() != reflect.Struct {
		return reflect.Value{}
	}
	switch operation.Interface().(type) {
	case NewUser:
		return operation.FieldByName("Name")
	case RestoreUser, RestoreUserFrom, DeleteRemoved, WasRemoved: // they name a former user
		return reflect.Value{}
	}
	field := operation.FieldByName("User")
	if field.Kind() != reflect.String {
		return reflect.Value{}
	}
	return field
}

func subjectOf(operation any) string {
	field := subjectField(reflect.ValueOf(operation))
	if !field.IsValid() {
		return ""
	}
	return field.String()
}

// prepare returns the context and the Service with which an operation runs, and the operation with the present
// name of its subject. account is that of the subject, or zero.
func prepare[O any](ctx context.Context, s *Service, o O, account mailbox.AccountID) (context.Context, *Service, O) {
	if changesOneUser(o) {
		ctx = context.WithoutCancel(ctx)
	}
	if s.binding != nil { // a step of another operation
		return ctx, s, o
	}
	var name string
	if typed := subjectOf(o); typed != "" && s.Names != nil {
		name, _ = s.Names.Normalize(typed) // the operation reports an invalid name
	}
	if name == "" || account.IsZero() {
		return ctx, s.bound(name, mailbox.AccountID{}), o
	}
	// After an error the operation finds no user either, if it needs one.
	u, err := findAccount(ctx, s.Store, name, account)
	if err == nil && u.Name != name {
		name = u.Name
		renamed := reflect.New(reflect.TypeOf(o)).Elem()
		renamed.Set(reflect.ValueOf(o))
		subjectField(renamed).SetString(name)
		o = renamed.Interface().(O)
	}
	return ctx, s.bound(name, account), o
}

// subjectAccount returns the account of the operation's subject, or zero if it has not found one.
func (s *Service) subjectAccount() mailbox.AccountID {
	return s.binding.subjectAccount()
}

// accountIn returns the account in a header, or zero.
func accountIn(header http.Header) mailbox.AccountID {
	account, _ := mailbox.ParseAccountID(header.Get(accountHeader))
	return account
}

func setAccount(header http.Header, account mailbox.AccountID) {
	if !account.IsZero() {
		header.Set(accountHeader, account.String())
	}
}
