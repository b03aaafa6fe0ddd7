package config

import (
	"fmt"
	"reflect"
)

// DovecotUpgrade is the section of the manual for sites that have run Dovecot beside the built-in store.
const DovecotUpgrade = "docs/guides/upgrading.md#from-dovecot-beside-the-store"

const replacedByStore = "no longer supported, because the built-in store has Sieve, ManageSieve and POP3 itself: " +
	"follow " + DovecotUpgrade + ", and remove it"

// removedKeys has the keys that no longer exist, with their former defaults. Example files of earlier
// releases spell these out, so sites that have never used a key may have it.
var removedKeys = map[string]any{
	"imap.filter_admins": []any{"sieve"},
	"proxy.managesieve":  "",
	"proxy.pop3":         "",
}

// isRemoved reports whether a key no longer exists. It records a fault if the value had an effect.
func (d *decoder) isRemoved(key string, value any) bool {
	former, removed := removedKeys[key]
	list, isList := value.([]any)
	isEmpty := isList && len(list) == 0
	if removed && !isEmpty && !reflect.DeepEqual(value, former) {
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
