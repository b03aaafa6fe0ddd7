// Package grant supplies the access tokens for backends with login = "oauth"
// (docs/internals/design/logins.md#the-oauth-bridge).
//
// A grant is a user's refresh token, with the latest access token. It is an entry of the store
// (record.go), encrypted with a key from a file (key.go). Providers may revoke a grant whose refresh
// token is used twice, so the node that refreshes it holds a lease in the entry, and the other nodes
// read its result (refresh.go). An application's own credentials need no grant: each node gets and
// keeps its own tokens (application.go).
//
// Logins get their tokens from a [Source] (source.go). Administrators store, list and remove grants
// (manage.go). In the background, each node reads all grants to report their problems, and keeps
// unused ones from expiring (maintain.go).
package grant
