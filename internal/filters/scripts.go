package filters

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// The names of the annotations, besides those with the digests.
const (
	activeName   = mailbox.SievePrefix + "active"
	importedName = mailbox.SievePrefix + "imported"
	settingsName = mailbox.SievePrefix + "settings"
	scriptPrefix = mailbox.SievePrefix + "script/" // and the name in hex, because annotations have no case
)

// A Reader reads annotations.
type Reader interface {
	Annotations(ctx context.Context, account mailbox.AccountID) ([]mailbox.Annotation, error)
}

// Scripts are the scripts and the settings of one account.
type Scripts struct {
	Texts  map[string]string // by name
	Active string            // the name of the script that filters mail; "" if there is none
	// Imported is the Digest of the last Import, or the mark of a later export; "" if there was neither.
	Imported string
	Settings Settings
}

// Read returns the scripts of an account.
func Read(ctx context.Context, store Reader, account mailbox.AccountID) (Scripts, error) {
	annotations, err := store.Annotations(ctx, account)
	if err != nil {
		return Scripts{}, err
	}
	return parseScripts(annotations), nil
}

// Names returns the names of the scripts, sorted.
func (s Scripts) Names() []string { return slices.Sorted(maps.Keys(s.Texts)) }

func (s Scripts) has(name string) bool {
	_, exists := s.Texts[name]
	return exists
}

func (s Scripts) equal(other Scripts) bool {
	return s.Active == other.Active && s.Imported == other.Imported && maps.Equal(s.Texts, other.Texts) &&
		s.Settings.encode() == other.Settings.encode()
}

func (s Scripts) clone() Scripts {
	s.Texts = maps.Clone(s.Texts)
	return s
}

// digest returns the value of mailstore.Recipient.Filter.
func (s Scripts) digest() mailstore.FilterDigest { return s.scriptsDigest().With(s.Settings.digest()) }

// scriptsDigest covers all scripts, because the active one may include any of them.
func (s Scripts) scriptsDigest() (digest mailstore.FilterDigest) {
	if s.Active == "" {
		return digest
	}
	hash := sha256.New()
	fmt.Fprintf(hash, "%q", s.Active)
	for _, name := range s.Names() {
		fmt.Fprintf(hash, "%q%d:%s", name, len(s.Texts[name]), s.Texts[name])
	}
	hash.Sum(digest[:0])
	return digest
}

func parseScripts(annotations []mailbox.Annotation) Scripts {
	s := Scripts{Texts: make(map[string]string)}
	for _, a := range annotations {
		encoded, isScript := strings.CutPrefix(a.Name, scriptPrefix)
		switch {
		case isScript:
			name, err := hex.DecodeString(encoded)
			if err == nil {
				s.Texts[string(name)] = string(a.Value)
			}
		case a.Name == activeName:
			s.Active = string(a.Value)
		case a.Name == settingsName:
			s.Settings = parseSettings(a.Value)
		case a.Name == importedName:
			s.Imported = string(a.Value)
		}
	}
	return s
}

// annotations returns the values that keep s, by the names of their annotations.
func (s Scripts) annotations() map[string]string {
	values := make(map[string]string)
	for name, text := range s.Texts {
		values[scriptPrefix+hex.EncodeToString([]byte(name))] = text
	}
	if s.Active != "" {
		digest := s.scriptsDigest()
		values[mailstore.FilterAnnotation] = string(digest[:])
		values[activeName] = s.Active
	}
	if !s.Settings.IsZero() {
		digest := s.Settings.digest()
		values[mailstore.SettingsAnnotation] = string(digest[:])
		values[settingsName] = s.Settings.encode()
	}
	if s.Imported != "" {
		values[importedName] = s.Imported
	}
	return values
}

// annotationChanges returns the changes that turn the annotations of before into those of after.
func annotationChanges(before, after Scripts) []mailbox.Annotation {
	old, wanted := before.annotations(), after.annotations()
	var changes []mailbox.Annotation
	for name := range old {
		if _, stays := wanted[name]; !stays {
			changes = append(changes, mailbox.Annotation{Name: name})
		}
	}
	for _, name := range slices.Sorted(maps.Keys(wanted)) {
		value, exists := old[name]
		if !exists || value != wanted[name] {
			changes = append(changes, mailbox.Annotation{Name: name, Value: []byte(wanted[name])})
		}
	}
	return changes
}
