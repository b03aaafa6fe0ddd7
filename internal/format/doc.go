// Package format groups the packages that parse and write data: MIME messages, the grammars of IMAP
// and ManageSieve, sets of UIDs, and requests between nodes.
package format
