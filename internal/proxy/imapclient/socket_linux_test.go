package imapclient

import "github.com/starling-mail/starling/internal/testsupport/imaptest"

// A type assertion finds these methods, and would fail silently after a change to one.
var _ simulatedSocket = (*imaptest.Conn)(nil)
