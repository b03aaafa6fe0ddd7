// Package source finds users outside of the store and verifies their passwords: in LDAP servers,
// SQL databases and files, and by HTTP. docs/guides/login-sources.md describes it for administrators.
//
// A Set asks several sources in their configured order. It creates the account of a user at the
// first login or delivery.
package source
