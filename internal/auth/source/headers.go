package source

import (
	"maps"
	"net/http"
	"slices"

	"github.com/starling-mail/starling/internal/auth/passwordprobe"
	"github.com/starling-mail/starling/internal/base/secret"
)

// newHeaders returns the further headers of a web service, which may contain a token.
func newHeaders(first http.Header) *secret.Value[http.Header] {
	return secret.NewFunc(first, func(a, b http.Header) bool { return maps.EqualFunc(a, b, slices.Equal) })
}

// rejectsHeaders reports whether a status that the protocol does not expect blames the node's token.
func rejectsHeaders(status int) bool {
	return status == http.StatusUnauthorized || status == http.StatusForbidden
}

// madeUpUser returns a lookup for the trial of a new secret.
func madeUpUser() Login { return Login{User: passwordprobe.Name("example.org")} }
