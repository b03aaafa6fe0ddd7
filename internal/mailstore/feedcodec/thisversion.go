//go:build !starling_nextversion

package feedcodec

// nextVersion does nothing in this version. The build tag starling_nextversion simulates a later
// version, to test nodes of different versions.
func nextVersion(b []byte) []byte { return b }
