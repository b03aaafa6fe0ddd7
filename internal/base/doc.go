// Package base groups small packages for files, pauses, caches and text. They know nothing of mail.
package base
