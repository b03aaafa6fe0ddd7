package mailbox

import "context"

type credentialKey struct{}

// WithCredential returns a context for work on behalf of a client that has logged in with c. A store
// on another server does that work with the rights of c alone. If c is nil, the result is ctx.
func WithCredential(ctx context.Context, c Credential) context.Context {
	if c == nil {
		return ctx
	}
	return context.WithValue(ctx, credentialKey{}, c)
}

// CredentialOf returns the credential that WithCredential has added to ctx, or nil.
func CredentialOf(ctx context.Context) Credential {
	c, _ := ctx.Value(credentialKey{}).(Credential)
	return c
}
