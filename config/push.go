package config

import "fmt"

// Push configures notices on phones.
type Push struct {
	// The only servers of ntfy and of Gotify to which users may have notices sent, such as
	// ["https://ntfy.example.org"].
	Ntfy   []string `toml:"ntfy"`
	Gotify []string `toml:"gotify"`
	// A file with Apple's certificate for pushes to Apple Mail, and with its key (PEM). With it,
	// clients are offered XAPPLEPUSHSERVICE. The server notices a new file by itself.
	AppleCertificate string `toml:"apple_certificate" path:"yes"`
	// The address of Apple's push service.
	AppleURL string `toml:"apple_url" default:"https://api.push.apple.com"`
	// The authorities that may have signed the certificates of all these servers (PEM); empty: the
	// system's.
	CAFile string `toml:"ca_file" path:"yes"`
	// true allows http for other machines: notices are then sent without encryption.
	Insecure bool `toml:"insecure"`
}

// Enabled reports whether users can have devices.
func (p *Push) Enabled() bool { return len(p.Ntfy)+len(p.Gotify) > 0 || p.AppleCertificate != "" }

func (d *decoder) checkPush(c *Config) {
	p := &c.Push
	for i, address := range p.Ntfy {
		d.report(fmt.Sprintf("push.ntfy[%d]", i), checkURL(address, p.Insecure))
	}
	for i, address := range p.Gotify {
		d.report(fmt.Sprintf("push.gotify[%d]", i), checkURL(address, p.Insecure))
	}
	d.report("push.apple_url", checkURL(p.AppleURL, p.Insecure))
	if p.Enabled() && c.Store.Kind == StoreNone {
		d.fault("store.kind", `"none" cannot store the devices of [push]; allowed: "sqlite" on one node, "postgres" in a cluster`)
	}
}
