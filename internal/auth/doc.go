// Package auth verifies logins. It normalises user names, hashes and verifies passwords, caches
// successful logins, slows down guessing, and has the server sides of the SASL mechanisms.
//
// It finds the users in the store through small interfaces. It does not depend on IMAP: its callers
// convert errors to responses.
//
// Begin with verify.go, which takes [Credentials] from top to bottom to a [Login] (login.go): the one value that says who
// has logged in, and by what. [Authenticator] adds the throttle and the cache. [Service] is the other half: it adds and
// changes users.
package auth
