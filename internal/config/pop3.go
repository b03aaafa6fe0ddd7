package config

import "github.com/starling-mail/starling/internal/format/uidl"

// POP3 has the settings of the built-in store's POP3 server.
type POP3 struct {
	// The form of the IDs by which clients recognize the mail that they have downloaded, as Dovecot's
	// `pop3_uidl_format`. It is text with `%u` for the UID and `%v` for the UIDVALIDITY, or with `%08Xu`
	// and `%08Xv` for their eight hexadecimal digits. After a change, clients that leave mail on the
	// server download all of it again.
	UIDLFormat string `toml:"uidl_format" default:"%08Xu%08Xv"`
}

func (d *decoder) checkPOP3(p *POP3) {
	_, err := uidl.Parse(p.UIDLFormat)
	if err != nil {
		d.fault("pop3.uidl_format", "%q; %v", p.UIDLFormat, err)
	}
}
