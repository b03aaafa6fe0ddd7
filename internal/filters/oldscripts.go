package filters

import (
	"context"
	"encoding/hex"
	"strings"

	"github.com/starling-mail/starling/mailbox"
)

// A Set has the scripts of an account by their names.
type Set struct {
	Scripts map[string]string
	Active  string
	Touched bool // the account has had scripts
}

// Load reads the scripts of an account.
func Load(ctx context.Context, s Reader, account mailbox.AccountID) (Set, error) {
	all, err := s.Annotations(ctx, account)
	set := Set{Scripts: map[string]string{}}
	for _, a := range all {
		if encoded, ok := strings.CutPrefix(a.Name, scriptPrefix); ok {
			name, _ := hex.DecodeString(encoded)
			set.Scripts[string(name)] = string(a.Value)
		} else if a.Name == activeName {
			set.Active = string(a.Value)
		}
		set.Touched = set.Touched || strings.HasPrefix(a.Name, "/sieve/")
	}
	return set, err
}

// Put returns the change that stores a script, or removes it if text is nil.
func Put(name string, text []byte) mailbox.Annotation {
	return mailbox.Annotation{Name: scriptPrefix + hex.EncodeToString([]byte(name)), Value: text}
}

// Activate returns the change that makes a script the active one.
func Activate(name string) mailbox.Annotation {
	return mailbox.Annotation{Name: activeName, Value: []byte(name)}
}

// Imported returns the change that keeps a later import from bringing deleted scripts back.
func Imported() mailbox.Annotation {
	return mailbox.Annotation{Name: "/sieve/imported", Value: []byte("yes")}
}
