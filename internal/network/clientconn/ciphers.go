package clientconn

import (
	"crypto/tls"
	"fmt"
	"slices"
	"strings"
)

// suites are the default cipher suites of TLS 1.2: authenticated encryption with forward secrecy.
// TLS 1.3 has only such suites.
var suites = []uint16{
	tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,
	tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
	tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,
	tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
	tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256,
	tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
}

// AllowSuites offers further cipher suites of TLS 1.2, for old clients that support none of the
// default suites. The names are those of IANA and crypto/tls, such as
// TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA. Call AllowSuites before Config is used.
func (c *Certificates) AllowSuites(names ...string) error {
	more := slices.Clone(suites)
	for _, name := range names {
		id, err := suiteNamed(name)
		if err != nil {
			return err
		}
		more = append(more, id)
	}
	c.suites = more
	return c.Reload()
}

func suiteNamed(name string) (uint16, error) {
	for _, s := range slices.Concat(tls.CipherSuites(), tls.InsecureCipherSuites()) {
		if strings.EqualFold(s.Name, strings.TrimSpace(name)) && slices.Contains(s.SupportedVersions, tls.VersionTLS12) {
			return s.ID, nil
		}
	}
	return 0, fmt.Errorf("unknown cipher suite %q for TLS 1.2", name)
}
