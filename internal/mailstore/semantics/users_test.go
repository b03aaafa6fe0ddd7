package semantics

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/mailbox"
)

// TestOwnerFormat pins the stored form of removed users: stores have texts of earlier versions, so
// fields of mailbox.User may be added, but not renamed.
func TestOwnerFormat(t *testing.T) {
	want := Owner{User: mailbox.User{Name: "ada@example.org", Account: mailbox.AccountID{1, 2}, Password: "hash", Aliases: []string{"a@example.org"},
		Disabled: true, Admin: true, Created: time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)}, Quotas: []string{"staff"}}
	const text = `{"User":{"Name":"ada@example.org","Account":[1,2,0,0,0,0,0,0,0,0,0,0,0,0,0,0],"Password":"hash","Aliases":["a@example.org"],"Disabled":true,"Admin":true,` +
		`"Created":"2026-01-02T03:04:05Z","AppPasswords":null,"Agent":null},"Quotas":["staff"]}`
	const dropped = `,"Agent":null` // earlier versions have written it
	if got, err := want.Format(); err != nil || got != strings.Replace(text, dropped, "", 1) {
		t.Errorf("%s, %v", got, err)
	}
	if got, err := ParseOwner(text); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%+v, %v", got, err)
	}
}
