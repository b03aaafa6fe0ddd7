package filters

import (
	"errors"
	"maps"

	"github.com/starling-mail/starling/internal/sieve"
)

// A Change is an argument of Editor.Apply: PutScript, SetActive, DeleteScript, RenameScript, Import,
// MarkExported, Adopt, SetVacation, SetForwarding or *StopSending.
type Change interface {
	// apply changes s, or returns an *Error.
	apply(s *Scripts, canSend bool) error
	// describe returns the kind of the change and the name of its script, for the log.
	describe() (kind, script string)
}

// PutScript stores a script, or replaces the one with this name (RFC 5804 §2.6).
type PutScript struct{ Name, Text string }

func (c PutScript) describe() (kind, script string) { return "put", c.Name }

func (c PutScript) apply(s *Scripts, canSend bool) error {
	err := CheckName(c.Name)
	if err != nil {
		return err
	}
	err = checkNewScript(c.Text, canSend)
	if err != nil {
		return err
	}
	s.Texts[c.Name] = c.Text
	if c.Name == s.Active { // as in Pigeonhole, its includes must exist
		return s.CheckActive(canSend)
	}
	return nil
}

// SetActive chooses the script that filters mail. With an empty name, none does (RFC 5804 §2.8).
type SetActive struct{ Name string }

func (c SetActive) describe() (kind, script string) { return "activate", c.Name }

func (c SetActive) apply(s *Scripts, canSend bool) error {
	s.Active = c.Name
	if c.Name == "" {
		return nil
	}
	if !s.has(c.Name) {
		return noScript(c.Name)
	}
	return s.CheckActive(canSend) // an import also stores faulty scripts
}

// DeleteScript deletes a script that is not active (RFC 5804 §2.10).
type DeleteScript struct{ Name string }

func (c DeleteScript) describe() (kind, script string) { return "delete", c.Name }

func (c DeleteScript) apply(s *Scripts, _ bool) error {
	if !s.has(c.Name) {
		return noScript(c.Name)
	}
	if s.Active == c.Name {
		return refuse(IsActive, "the script %q is active", c.Name)
	}
	delete(s.Texts, c.Name)
	return nil
}

// RenameScript renames a script. An active one stays active (RFC 5804 §2.11.1).
type RenameScript struct{ Name, NewName string }

func (c RenameScript) describe() (kind, script string) { return "rename", c.NewName }

func (c RenameScript) apply(s *Scripts, _ bool) error {
	err := CheckName(c.NewName)
	if err != nil {
		return err
	}
	if !s.has(c.Name) {
		return noScript(c.Name)
	}
	if s.has(c.NewName) {
		return refuse(AlreadyExists, "a script %q exists already", c.NewName)
	}
	s.Texts[c.NewName] = s.Texts[c.Name]
	delete(s.Texts, c.Name)
	if s.Active == c.Name {
		s.Active = c.NewName
	}
	return nil
}

// Import gives an account the scripts of a directory, and records the directory's digest. If that digest
// is recorded already, it changes nothing, so that a repeated import undoes no edit. Inactive scripts
// may be faulty.
type Import struct {
	Texts  map[string]string // by name
	Active string            // "" or one of the names
	Digest string            // not empty
	// Replace deletes the scripts of the account. Without it, an account that has other scripts than
	// these is refused with AlreadyExists.
	Replace bool
}

func (c Import) describe() (kind, script string) { return "import", c.Active }

// Check makes the checks that need no account. canSend means that sieve.smtp is set.
func (c Import) Check(canSend bool) error {
	imported := Scripts{Texts: c.Texts, Active: c.Active}
	err := imported.checkForm()
	if err != nil {
		return err
	}
	if !canSend {
		for _, name := range imported.Names() {
			script, err := sieve.Compile(c.Texts[name])
			if err == nil && script.Describe().Sends() {
				return inScript(name, errCannotSend)
			}
		}
	}
	return imported.CheckActive(canSend)
}

func (c Import) apply(s *Scripts, canSend bool) error {
	if c.Digest != "" && s.Imported == c.Digest {
		return nil
	}
	err := c.Check(canSend)
	if err != nil {
		return err
	}
	hasOthers := len(s.Texts) > 0 && (s.Active != c.Active || !maps.Equal(s.Texts, c.Texts))
	if hasOthers && !c.Replace {
		return refuse(AlreadyExists, "the user has other scripts in the store")
	}
	*s = Scripts{Texts: maps.Clone(c.Texts), Active: c.Active, Imported: c.Digest, Settings: s.Settings}
	return nil
}

// MarkExported makes the next Import compare the scripts. Otherwise it would skip a directory that
// Dovecot's user has changed back to the state of the last import, or has emptied.
type MarkExported struct{}

func (MarkExported) describe() (kind, script string) { return "export", "" }

func (MarkExported) apply(s *Scripts, _ bool) error {
	s.Imported = "exported" // no directory has this digest
	return nil
}

// Adopt adds the scripts of another server, whether or not they run here. It skips a script whose name
// the account has already. Active becomes active only if it is added, and no other script is active.
type Adopt struct {
	Texts  map[string]string // by name
	Active string            // "" or one of the names
}

func (c Adopt) describe() (kind, script string) { return "adopt", c.Active }

func (c Adopt) apply(s *Scripts, _ bool) error {
	err := Scripts{Texts: c.Texts, Active: c.Active}.checkForm()
	if err != nil {
		return err
	}
	if s.Active == "" && !s.has(c.Active) {
		s.Active = c.Active
	}
	for name, text := range c.Texts {
		if !s.has(name) {
			s.Texts[name] = text
		}
	}
	return nil
}

// checkForm checks names and sizes, and that the active script exists.
func (s Scripts) checkForm() error {
	for _, name := range s.Names() {
		err := CheckName(name)
		if err != nil {
			return err
		}
		err = checkSize(int64(len(s.Texts[name])))
		if err != nil {
			return inScript(name, err)
		}
	}
	if s.Active != "" && !s.has(s.Active) {
		return noScript(s.Active)
	}
	return nil
}

func noScript(name string) error { return refuse(NonExistent, "there is no script %q", name) }

// inScript adds the name of a script to an *Error.
func inScript(name string, err error) error {
	refusal, ok := errors.AsType[*Error](err)
	if !ok {
		return err
	}
	return refuse(refusal.Reason, "script %q: %s", name, refusal.Text)
}
