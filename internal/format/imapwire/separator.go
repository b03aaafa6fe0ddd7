package imapwire

// This file translates mailbox names for clients that see another hierarchy separator than "/".

import "strings"

// ExchangeSeparator exchanges "/" and separator in a mailbox name. It is its own inverse, so two
// names never become the same. The separators 0 and "/" change nothing.
func ExchangeSeparator(name string, separator byte) string {
	if separator == 0 || separator == '/' || strings.IndexByte(name, '/') < 0 && strings.IndexByte(name, separator) < 0 {
		return name
	}
	exchanged := []byte(name)
	for i, c := range exchanged {
		switch c {
		case '/':
			exchanged[i] = separator
		case separator:
			exchanged[i] = '/'
		}
	}
	return string(exchanged)
}

// URLMailbox returns the name of the mailbox in a URL, as Mailbox would return it.
func (d *Decoder) URLMailbox(u *URL) string { return ExchangeSeparator(u.Mailbox, d.Delimiter) }

// A Spelling says how a client writes the names of mailboxes.
type Spelling struct {
	Separator byte // in place of "/"; 0: the client sees "/"
	UTF7      bool // names are in modified UTF-7 (RFC 3501 §5.1.3)
	// Written has the names that the client has sent, by the store's names for them.
	Written map[string]string
}
