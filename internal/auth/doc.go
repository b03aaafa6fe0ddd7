// Package auth verifies logins. It normalises user names, hashes and verifies passwords, caches
// successful logins, slows down guessing, and has the server sides of the SASL mechanisms.
//
// It finds the users in the store through small interfaces. It does not depend on IMAP: its callers
// convert errors to responses.
package auth
