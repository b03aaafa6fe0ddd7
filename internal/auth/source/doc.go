// Package source finds users outside of the store and verifies their passwords: in LDAP servers,
// SQL databases and files, and by HTTP. docs/guides/login-sources.md describes it for administrators.
//
// A Set asks several sources in their configured order. It creates the account of a user at the
// first login or delivery.
//
// The following rules keep a faulty source from doing harm:
//
//   - Users with a password in the store come first, so administrators can log in while a source is
//     down, and no source can take over an account.
//   - The first source that knows a user decides. If a source does not answer, later ones are not
//     asked: they may have an old entry of a disabled user.
//   - An account stays when its user disappears from the source, and deliveries to it ask no
//     source.
//   - All refused logins take equally long, whether the store, a source or neither knows the user.
package source
