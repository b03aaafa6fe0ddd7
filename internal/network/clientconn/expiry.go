package clientconn

import (
	"time"
)

// A Validity is the period in which the certificate of a file is valid.
type Validity struct {
	File        string
	From, Until time.Time
}

// Validity returns one element for each certificate file in use. Without certificates, c may be
// nil.
func (c *Certificates) Validity() (list []Validity) {
	if c == nil {
		return nil
	}
	listed := make(map[string]bool)
	for _, p := range c.current.Load().pairs {
		if !listed[p.Cert] {
			listed[p.Cert] = true
			list = append(list, Validity{p.Cert, p.Certificate.Leaf.NotBefore, p.Certificate.Leaf.NotAfter})
		}
	}
	return list
}

// Warning returns how long before the end of the certificate a warning is useful: at most the duration
// before. Certificates with a short life are usually renewed when a third of their life is left, so
// the warning comes when a quarter is left.
func (v Validity) Warning(before time.Duration) time.Duration {
	return min(before, v.Until.Sub(v.From)/4)
}
