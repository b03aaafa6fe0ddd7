package mailstore

import "context"

type parentKey struct{}

// WithParentHint returns a context for a Create whose name the client has ended with the delimiter,
// because it intends to create mailboxes below it (RFC 9051 §6.3.4). A store may ignore the hint.
func WithParentHint(ctx context.Context) context.Context {
	return context.WithValue(ctx, parentKey{}, true)
}

// HasParentHint reports whether ctx comes from WithParentHint.
func HasParentHint(ctx context.Context) bool {
	return ctx.Value(parentKey{}) != nil
}
