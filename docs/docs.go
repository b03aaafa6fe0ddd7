// Package docs has the measured figures of docs/internals/performance.md, for programs that calculate with them.
package docs

import _ "embed"

// Performance is the content of performance.json, which make figures writes.
//
//go:embed performance.json
var Performance []byte
