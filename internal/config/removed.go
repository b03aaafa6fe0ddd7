package config

import (
	"fmt"
	"slices"
)

// DovecotUpgrade is the section of the manual for sites that have run Dovecot beside the built-in store.
const DovecotUpgrade = "docs/guides/upgrading.md#from-dovecot-beside-the-store"

const replacedByStore = "no longer supported: remove it. If Dovecot still runs beside the built-in store, follow " + DovecotUpgrade

// removedKeys no longer exist. Their fault says more than that of an unknown key.
var removedKeys = []string{"imap.filter_admins", "proxy.managesieve", "proxy.pop3"}

// isRemoved reports whether a key no longer exists, and records that as a fault.
func (d *decoder) isRemoved(key string) bool {
	removed := slices.Contains(removedKeys, key)
	if removed {
		d.fault(key, "%s", replacedByStore)
	}
	return removed
}

// checkRemovedServices refuses the services of a list that no other server provides for the store any longer.
func (d *decoder) checkRemovedServices(key string, services []string) {
	for i, service := range services {
		if service == ProtocolPOP3 || service == ProtocolManageSieve {
			d.fault(fmt.Sprintf("%s[%d]", key, i), "%q is %s", service, replacedByStore)
		}
	}
}
