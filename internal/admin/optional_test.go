package admin

import "github.com/starling-mail/starling/internal/transfer/imapimport"

// Imports and migrations find these methods by a type assertion. Only tests of this package may import remote.
var _ imapimport.Store = (*mail)(nil)
