package clientconn

import (
	"slices"
	"time"
)

// Expiring returns the certificates that have expired or will soon, as Warning determines.
func (c *Certificates) Expiring(before time.Duration, now time.Time) []Validity {
	return slices.DeleteFunc(c.Validity(), func(v Validity) bool {
		return v.Until.Sub(now) > v.Warning(before)
	})
}
