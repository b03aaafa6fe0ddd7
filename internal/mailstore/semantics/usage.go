package semantics

import "github.com/starling-mail/starling/mailbox"

// A Usage is the usage of an account, counted from its messages and keywords.
type Usage struct {
	Mail     mailbox.QuotaUsage // its messages
	Keywords int64              // bytes of its mailboxes' keywords, see KeywordStorage
}

// Total returns the usage that counts against the account's limits.
func (u Usage) Total() mailbox.QuotaUsage {
	return mailbox.QuotaUsage{Storage: u.Mail.Storage + u.Keywords, Messages: u.Mail.Messages}
}

// Explains reports whether a recorded usage is right, or lacks only keywords: the first released
// version did not count keywords. A check corrects such a usage, but reports no fault.
func (u Usage) Explains(recorded mailbox.QuotaUsage) bool {
	return recorded.Messages == u.Mail.Messages && recorded.Storage >= u.Mail.Storage && recorded.Storage <= u.Total().Storage
}

// KeywordStorage returns the bytes that a mailbox's keywords add to the storage usage of its
// account. A mailbox stores the name of a keyword once, however many messages have it.
func KeywordStorage(names []string) (bytes int64) {
	for _, name := range names {
		bytes += int64(len(name))
	}
	return bytes
}
