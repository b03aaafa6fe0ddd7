// Package filters keeps the Sieve scripts of accounts, and decides what they do with a mail.
//
// Scripts are annotations of their account, so they follow it through renames, backups and moves.
// Read returns them, and every change passes through Editor.Apply. A Runner runs the site's rules and
// the active script, and returns a Plan, which package lmtp carries out.
// docs/internals/design/sieve.md has the reasons.
package filters
