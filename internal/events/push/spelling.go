package push

import (
	"github.com/starling-mail/starling/internal/format/imapwire"
)

// A spelling says how an Apple device writes the names of its folders. A push has hashes of names, so
// the device recognizes no other spelling. The zero value changes no name.
type spelling struct {
	// Separator and UTF7 also apply to the new name of a folder, until the device registers again.
	Separator byte `json:"separator,omitempty"`
	UTF7      bool `json:"utf7,omitempty"`
	// Exceptions has the registered names that differ in another way, such as "inbox/Work".
	Exceptions map[string]string `json:"exceptions,omitempty"`
}

// newSpelling returns the spelling of a registration in the form in which it is stored.
func newSpelling(registered imapwire.Spelling) spelling {
	s := spelling{Separator: registered.Separator, UTF7: registered.UTF7}
	for folder, written := range registered.Written {
		if s.of(folder) == written {
			continue
		}
		if s.Exceptions == nil {
			s.Exceptions = make(map[string]string)
		}
		s.Exceptions[folder] = written
	}
	return s
}

// of returns the device's name for a folder.
func (s spelling) of(folder string) string {
	if written, ok := s.Exceptions[folder]; ok {
		return written
	}
	name := imapwire.ExchangeSeparator(folder, s.Separator)
	if s.UTF7 {
		return string(imapwire.AppendUTF7(nil, name))
	}
	return name
}
