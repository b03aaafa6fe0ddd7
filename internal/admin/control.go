package admin

// This file lets a command carry out the operations of administrators, whether the server is
// running or not.

import (
	"context"
)

// An Opener leads to the running server, or to the store if no server runs. An open store locks the
// data directory.
type Opener interface {
	// Admin returns the service, which stays open until Release, and the context for its operations.
	Admin() (context.Context, *Service, error)
	// Release closes the service, if it is open. Call it before waiting for a person, so that a
	// server can start or stop meanwhile. Admin opens the service again.
	Release() error
}

// DoThrough carries out an operation, and returns the answer.
func DoThrough[Out any](c Opener, o Operation[Out]) (out Out, err error) {
	ctx, service, err := c.Admin()
	if err != nil {
		return out, err
	}
	return service.Do(ctx, o)
}

// ChangeThrough carries out an operation without an answer.
func ChangeThrough(c Opener, o Operation[None]) error {
	_, err := DoThrough(c, o)
	return err
}
