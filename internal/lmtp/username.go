package lmtp

import (
	"context"

	"github.com/starling-mail/starling/mailbox"
)

// UserName returns the name of the user in the Store who gets the mail for an address. The error is
// of kind NonExistent, NoPerm (the user is disabled) or Cannot (the address is invalid), or is an
// error of the store.
func (s *Server) UserName(ctx context.Context, address string) (string, error) {
	r, err := s.resolve(ctx, address)
	if err != nil {
		return "", err
	}
	if r.route != nil {
		r.route.release()
		return "", &mailbox.Error{Kind: mailbox.NonExistent, Op: "recipient", Text: "another server keeps the user's mail"}
	}
	return r.User.Name, nil
}
