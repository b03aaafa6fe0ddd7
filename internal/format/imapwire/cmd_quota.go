package imapwire

import "github.com/emersion/go-imap/v2"

// A QuotaLimit is the limit for one resource in a SETQUOTA command, in the resource's own unit:
// 1,024 octets for STORAGE, messages for MESSAGE (RFC 9208 §5).
type QuotaLimit struct {
	Resource imap.QuotaResourceType // upper case
	Limit    int64
}

// A SetQuota has the arguments of SETQUOTA (RFC 9208 §4.1.3).
type SetQuota struct {
	Root   string
	Limits []QuotaLimit // may be empty: no limits
}

// maxResources limits the list of SETQUOTA; four resources exist.
const maxResources = 16

// GetQuota reads the argument of GETQUOTA: a quota root (RFC 9208 §4.1.1).
func (d *Decoder) GetQuota() (string, error) {
	root := d.spAString()
	return root, d.End()
}

// SetQuota reads the arguments of SETQUOTA.
func (d *Decoder) SetQuota() (SetQuota, error) {
	s := SetQuota{Root: d.spAString()}
	d.sp()
	d.list(true, func() {
		d.needRoom(len(s.Limits), maxResources, "resources")
		resource := imap.QuotaResourceType(d.keyword())
		d.sp()
		s.Limits = append(s.Limits, QuotaLimit{Resource: resource, Limit: d.number64()})
	})
	return s, d.End()
}
