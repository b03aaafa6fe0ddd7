package imapwire

// exchangeDelimiter translates a mailbox name to or from the spelling of a client with this delimiter.
func exchangeDelimiter(name string, delimiter byte) string {
	return ExchangeSeparator(name, delimiter)
}

// URLMailbox returns the name of the mailbox in a URL, as Mailbox would return it.
func (d *Decoder) URLMailbox(u *URL) string { return exchangeDelimiter(u.Mailbox, d.Delimiter) }
