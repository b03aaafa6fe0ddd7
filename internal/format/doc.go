// Package format groups the packages that parse and write data: MIME messages, the grammar of IMAP,
// sets of UIDs, and requests between nodes.
package format
