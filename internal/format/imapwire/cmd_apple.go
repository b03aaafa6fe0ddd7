package imapwire

import "strings"

// ApplePush has the arguments of XAPPLEPUSHSERVICE. Apple has published no specification: the
// grammar is that of Cyrus. Missing arguments are empty.
type ApplePush struct {
	Version   string
	AccountID string // names the mail account on the device
	Token     string // names the device at Apple
	Subtopic  string
	Mailboxes []string // nil without the key
}

// maxPushMailboxes limits the mailboxes of one XAPPLEPUSHSERVICE.
const maxPushMailboxes = 1000

// ApplePush reads the arguments of XAPPLEPUSHSERVICE: pairs of a key and a value, in any order.
func (d *Decoder) ApplePush() (a ApplePush, err error) {
	d.sp()
	d.items(func() {
		switch key := strings.ToLower(d.astring()); key {
		case "aps-version":
			a.Version = d.spAString()
		case "aps-account-id":
			a.AccountID = d.spAString()
		case "aps-device-token":
			a.Token = d.spAString()
		case "aps-subtopic":
			a.Subtopic = d.spAString()
		case "mailboxes":
			a.Mailboxes = []string{}
			d.sp()
			d.list(true, func() {
				d.needRoom(len(a.Mailboxes), maxPushMailboxes, "mailboxes")
				a.Mailboxes = append(a.Mailboxes, d.mailbox())
			})
		default:
			d.syntax("unknown key")
		}
	})
	return a, d.End()
}
