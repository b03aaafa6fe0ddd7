package main

import (
	"fmt"
	"path/filepath"

	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/network/hostport"
)

const demoBackendHost = "127.0.0.10"

// demoBackendConfig returns the configuration of the server behind the proxies. It is not a member of
// their cluster: like any other backend, it talks to them only by IMAP and LMTP.
func demoBackendConfig(folder string, o demoOptions) *config.Config {
	c := demoConfig(folder, "backend", demoBackendHost, nil, o)
	c.Cluster.Enabled = false
	c.Console.Listen = ""
	return c
}

// configureProxy turns the result of demoConfig into a proxy in front of the backend.
func (d *demo) configureProxy(c *config.Config) {
	backend := config.DefaultUpstream()
	backend.Name = d.backend.name
	backend.Address = d.backend.addresses[config.ProtocolIMAPS]
	backend.LMTP = ":" + hostport.Port(d.backend.addresses[config.ProtocolLMTP])
	backend.CAFile = c.TLS.Certificates[0].Cert
	backend.ServerName = "localhost"
	backend.Users = []string{"*"}

	c.Upstreams = []config.Upstream{backend}
	c.Store.Kind = config.StoreNone
	c.Server.DataDir = filepath.Join(d.folder, c.Cluster.Name)
	c.Proxy.OAuthKeyFile = filepath.Join(c.Server.DataDir, c.Proxy.OAuthKeyFile)
	c.Console.AdminUser = demoUser
	c.Console.AdminPassword = d.passwords[demoUser]
}

// upstreamTable returns the lines from which subcommands learn that all users are on the backend.
func (d *demo) upstreamTable() string {
	const format = `
[[upstream]]
name = %q
address = %q
ca_file = "tls.crt"
server_name = "localhost"
users = ["*"]
`
	return fmt.Sprintf(format, d.backend.name, d.backend.addresses[config.ProtocolIMAPS])
}
