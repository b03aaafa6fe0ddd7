package admin

import "github.com/starling-mail/starling/transfer/remote"

// Imports and migrations find these methods by a type assertion. Only tests of this package may import remote.
var _ remote.Store = (*mail)(nil)
