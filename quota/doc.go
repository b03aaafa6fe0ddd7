// Package quota presents quotas to clients and administrators: it converts usage to the resources of
// RFC 9208, writes warning messages, parses sizes, and recounts accounts.
//
// It enforces nothing. The stores count the usage (mailstore.Quotas) in the transaction that changes
// the mail, and refuse mail by the rules in internal/mailstore/semantics/quota.go.
//
// Read that file first, then report.go for quotas as clients see them, and notice.go for the warnings.
package quota
