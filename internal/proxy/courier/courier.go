// Package courier recognizes Courier, and keeps a node's connections from disturbing each other there.
//
// Courier stores flags in file names, and scans a mailbox's directory to find changes. A scan overlooks
// files that another connection is renaming. Courier reports these messages as expunged, and later
// gives them new UIDs.
package courier

import "strings"

// MaxString is the longest string that Courier takes as a literal, in octets. After the header of a longer one it
// discards the next line, and often sends no reply until then.
const MaxString = 8192

// IsGreeting reports whether text is the greeting of Courier.
func IsGreeting(text string) bool { return strings.Contains(text, "Courier") }
