package config

import (
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/base/lazy"
)

// API configures the HTTP API for control panels and scripts.
type API struct {
	// The address of the API, such as `":8994"`. If it is empty, the API is off.
	Listen string `toml:"listen"`
	// Whether the API uses HTTPS, with `tls.certificates`. You can only turn it off on a loopback
	// address.
	TLS bool `toml:"tls" default:"true"`
	// The maximum number of connections to the API.
	MaxConnections int `toml:"max_connections" default:"100" min:"1" max:"100000"`
	// How long a client may take to send a request, and to read the response.
	Timeout time.Duration `toml:"timeout" default:"30s" min:"100ms" max:"10m"`
	// Each of these tables defines a bearer token for the API.
	Tokens []APIToken `toml:"token" reload:"yes"`
}

// An APIToken admits one program to the API.
type APIToken struct {
	// The name under which this token appears in the log.
	Name string `toml:"name" required:"yes"`
	// The token itself, which must have at least 32 random characters. Generate one with
	// `openssl rand -hex 32`.
	Secret string `toml:"secret" secret:"yes" required:"yes"`
	// Which requests about the status, servers and connections the token may make: `read` allows only
	// GET, and `write` allows all.
	Access string `toml:"access" default:"read" oneof:"read write"`
	// Whether the token may list and read accounts, or also add, change and remove them, whatever
	// `access` is. With `write` it can set passwords, and so read everybody's mail.
	Accounts string `toml:"accounts" default:"none" oneof:"none read write"`
}

// bearerToken matches the tokens of RFC 6750 §2.1 that are too long to be guessed.
var bearerToken = lazy.Regexp(`^[A-Za-z0-9._~+/-]{32,}=*$`)

func (d *decoder) checkAPI(c *Config) {
	d.checkAPITokens(c.API.Tokens)
	if !d.checkHTTP("api.listen", c.API.Listen, ":8994") {
		return
	}
	host, _, _ := net.SplitHostPort(c.API.Listen)
	switch {
	case c.API.TLS && len(c.TLS.Certificates) == 0:
		d.fault("api.tls", "needs tls.certificates")
	case !c.API.TLS && !isLoopback(host):
		d.fault("api.tls", `false is allowed only if api.listen is a loopback address such as "127.0.0.1:8994", `+
			"because tokens would cross the network without encryption")
	}
}

func (d *decoder) checkAPITokens(tokens []APIToken) {
	names := make(map[string]bool)
	secrets := make(map[string]bool)
	for i, token := range tokens {
		key := fmt.Sprintf("api.token[%d]", i)
		token.Secret = strings.TrimSpace(token.Secret) // a file may end with blank lines
		tokens[i] = token
		d.checkName(key+".name", token.Name, shortName, names)
		switch {
		case d.faulty(key + ".secret"):
		case !bearerToken().MatchString(token.Secret):
			d.fault(key+".secret", `allowed: at least 32 letters, digits and ._~+/-, such as the output of "openssl rand -hex 32"`)
		case secrets[token.Secret]:
			d.fault(key+".secret", "is also the secret of another token")
		}
		secrets[token.Secret] = true
	}
}
