package node

import (
	"fmt"
	"strings"

	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/events/webhook"
)

// webhookWarnings returns a warning for each webhook that wants new mail, but misses that of a backend.
func webhookWarnings(c *config.Config) (list []string) {
	for _, w := range c.Webhooks {
		hasLocalUsers := len(c.Upstreams) == 0 || mayOverlap(w.Users, c.Proxy.Local) && len(c.Proxy.Local) > 0
		if hasLocalUsers && namesKind(&w, webhook.KindDelivery) && !namesKind(&w, webhook.KindAdded) {
			const format = "webhook %q misses the new mail of local users: only a proxy has the kind %q; add %q"
			list = append(list, fmt.Sprintf(format, w.Name, webhook.KindDelivery, webhook.KindAdded))
		}
		for _, u := range c.Upstreams {
			cause := whyMailIsMissed(c, &w, &u)
			if cause != "" && mayOverlap(w.Users, u.Users) {
				const format = "webhook %q misses new mail on the backend %q: %s (docs/guides/events.md#new-mail-on-a-proxy)"
				list = append(list, fmt.Sprintf(format, w.Name, u.Name, cause))
			}
		}
	}
	return list
}

// whyMailIsMissed returns "" if a webhook gets the new mail of a backend, or does not want it.
func whyMailIsMissed(c *config.Config, w *config.Webhook, u *config.Upstream) string {
	const remedy = `; add a [[watch]], or deliver by Starling's LMTP and add "` + webhook.KindDelivery + `" to kinds`
	wantsAdded := len(w.Kinds) == 0 || namesKind(w, webhook.KindAdded)
	wantsDeliveries := namesKind(w, webhook.KindDelivery)
	mayReceiveMail := hasLMTP(c) || c.Cluster.Enabled // another node may have the listener
	switch {
	case wantsAdded && len(c.Watches) > 0:
		return ""
	case wantsDeliveries && u.LMTP == "":
		return "its [[upstream]] has no lmtp, so no mail is delivered through Starling"
	case wantsDeliveries && !mayReceiveMail:
		return "the node has no LMTP listener"
	case wantsDeliveries, !wantsAdded:
		return ""
	case u.Mode == config.ModeRelay:
		return `with mode = "relay", mailboxes are not followed` + remedy
	}
	return "a mailbox is followed only while a client has it open" + remedy
}

// mayOverlap reports whether a name can match two lists of patterns, judging by their ends, which
// have the domain. An empty first list matches all names.
func mayOverlap(first, second []string) bool {
	end := func(pattern string) string { return strings.ToLower(pattern[strings.LastIndexByte(pattern, '*')+1:]) }
	for _, a := range first {
		for _, b := range second {
			if strings.HasSuffix(end(a), end(b)) || strings.HasSuffix(end(b), end(a)) {
				return true
			}
		}
	}
	return len(first) == 0
}
