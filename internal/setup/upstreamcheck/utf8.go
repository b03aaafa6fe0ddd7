package upstreamcheck

import (
	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/capability"
)

// compareUTF8 reports if clients get UTF8=ACCEPT only through the node, or only directly. caps are those of the
// backend after the login. It is a note and no advice, since a running site must stay as it is.
func (k *check) compareUTF8(caps imap.CapSet) {
	direct := caps.Has(imap.CapUTF8Accept)
	hidden := capability.NewFilter(k.config.IMAP.HideCapabilities).Hides(string(imap.CapUTF8Accept))
	proxied := !hidden && (direct || !k.relays())
	if proxied == direct {
		return
	}
	k.utf8Differs = true
	difference := "through this node, but not directly"
	remedy := `add "UTF8=ACCEPT" to`
	if direct {
		difference = "directly, but not through this node"
		remedy = "stop hiding it with"
	}
	k.say("note", "clients get UTF8=ACCEPT %s: after a switch, Thunderbird takes folders with accents or & for new ones", difference)
	k.say("", "before the first client connects, %s imap.hide_capabilities on all nodes", remedy)
	k.say("", "if your Thunderbird users already use the proxy, change nothing (docs/guides/client-setup.md)")
}
