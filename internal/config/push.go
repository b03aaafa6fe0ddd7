package config

import "fmt"

// Push configures notices on phones.
type Push struct {
	// The ntfy servers to which users may have notifications sent, such as
	// `["https://ntfy.example.org"]`.
	Ntfy []string `toml:"ntfy"`
	// The Gotify servers to which users may have notifications sent.
	Gotify []string `toml:"gotify"`
	// A PEM file with your push certificate for Apple Mail and its key. If it is set, clients are
	// offered XAPPLEPUSHSERVICE. Starling picks up a renewed file by itself.
	AppleCertificate string `toml:"apple_certificate" path:"yes"`
	// The URL of Apple's push service.
	AppleURL string `toml:"apple_url" default:"https://api.push.apple.com"`
	// A PEM file with the CAs that are trusted to sign the certificates of all push servers. If it
	// is empty, the system's CAs are used.
	CAFile string `toml:"ca_file" path:"yes" empty:"widens"`
	// Whether plain HTTP to another machine is allowed, which sends the notifications unencrypted.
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
