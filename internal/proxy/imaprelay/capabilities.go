package imaprelay

import (
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/format/capability"
)

// Each of these is a capability and its command.
const (
	applePush      = "XAPPLEPUSHSERVICE"
	unauthenticate = "UNAUTHENTICATE"
)

// An Offer has the extensions that the node itself offers to a client.
type Offer struct {
	Compress       bool // RFC 4978
	Unauthenticate bool // RFC 8437
	ApplePush      bool // otherwise the backend may offer it

	Hidden *capability.Filter // applies to the backend's capabilities too
}

// Edit returns a backend's capabilities as the client sees them, separated by spaces.
func (o Offer) Edit(capabilities []string) string {
	capabilities = slices.DeleteFunc(slices.Clone(capabilities), o.replaces)
	if o.ApplePush {
		capabilities = append(capabilities, applePush)
	}
	if o.Compress {
		capabilities = append(capabilities, "COMPRESS=DEFLATE")
	}
	if o.Unauthenticate {
		capabilities = append(capabilities, unauthenticate)
	}
	capabilities = slices.DeleteFunc(capabilities, o.Hidden.Hides)
	return strings.Join(capabilities, " ")
}

// replaces reports whether the node answers the command of a capability, also if only to refuse it.
func (o Offer) replaces(name string) bool {
	name = strings.ToUpper(name)
	return name == unauthenticate || strings.HasPrefix(name, "COMPRESS=") || o.ApplePush && name == applePush
}

func (m *Machine) noteCapabilities(capabilities []string) {
	if slices.ContainsFunc(capabilities, func(name string) bool { return strings.EqualFold(name, unauthenticate) }) {
		m.strict = true
	}
}

// editIn returns a line with its list of capabilities edited. The list is the first size bytes of
// rest, which reaches to the end of the line's text.
func (m *Machine) editIn(p piece, rest []byte, size int) []byte {
	start := len(p.text()) - len(rest)
	capabilities := strings.Fields(string(rest[:size]))
	m.noteCapabilities(capabilities)
	return slices.Concat(p.data[:start], []byte(m.offer.Edit(capabilities)), p.data[start+size:])
}
