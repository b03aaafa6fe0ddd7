package setup

import (
	"strings"

	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/network/hostport"
)

// hostedDomains are the domains of the IMAP servers of large providers.
var hostedDomains = []string{
	"office365.com", "outlook.com", "gmail.com", "googlemail.com", "yahoo.com", "aol.com", "me.com",
	"fastmail.com", "zoho.com", "zoho.eu", "gmx.net", "gmx.com", "web.de", "yandex.com", "yandex.ru",
	"mail.ru", "qq.com", "163.com", "126.com",
}

const relayAdvice = `For a hosted provider we recommend --mode relay, which is mode = "relay" in [[upstream]].
Clients then talk to the provider's server unchanged, each on its own connection. The cost:
the provider's limits of connections, and its disconnections, reach the clients.`

// chooseMode chooses relay mode for Courier, whose UIDs can change if it is polled. A proxy that
// exists already keeps its mode. chooseMode must follow checkServer.
func (p *proxySetup) chooseMode(old previousConfig) error {
	if p.Upstream.Mode != "" || !p.isCourier {
		return nil
	}
	if old.isProxy {
		p.Upstream.Mode = old.mode
		_, err := p.parse()
		return err
	}
	p.Upstream.Mode = config.ModeRelay
	return p.reportf("The backend is Courier, so the proxy uses relay mode (docs/guides/proxy-backends.md#courier); --mode track overrides this")
}

// modeAdvice returns the recommendation for a backend whose mode the administrator has not chosen,
// or "".
func modeAdvice(u *config.Upstream) string {
	host := strings.ToLower(hostport.ServerHost(u.Address))
	for _, domain := range hostedDomains {
		if u.Mode == "" && strings.HasSuffix("."+host, "."+domain) {
			return relayAdvice
		}
	}
	return ""
}
