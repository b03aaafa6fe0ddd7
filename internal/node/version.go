package node

import (
	"cmp"

	"github.com/starling-mail/starling/internal/base/version"
)

// Version replaces the program's own version. Packagers may let the linker set it.
var Version string

// ProgramVersion returns the version that the program reports.
func ProgramVersion() string { return cmp.Or(Version, version.String()) }
