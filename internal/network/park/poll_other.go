//go:build !linux

package park

import "errors"

// A poller cannot watch sockets on this system, so every Spot uses a blockingReader.
type poller struct{}

func (*poller) add(*Spot) error         { return errors.ErrUnsupported }
func (*poller) arm(*Spot, uint32) error { return errors.ErrUnsupported }
func (*poller) watch(*Spot) error       { return errors.ErrUnsupported }
func (*poller) disarm(*Spot)            {}
func (*poller) remove(*Spot)            {}
func (*poller) close() error            { return nil }
