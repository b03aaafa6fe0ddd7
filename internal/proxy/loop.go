package proxy

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

// This file finds backends that lead back to the nodes, such as through their load balancer.
//
// Another Starling is a valid server, unless it has the same backend at the same address. So a probe
// names both in a field of ID, and only such a node sends that field back.

// probeField is the name of that field.
const probeField = "x-starling-probe"

// errOwn is wrapped by the errors of notOwn.
var errOwn = errors.New("this node itself")

func probeValue(upstream, address string) string {
	sum := sha256.Sum256([]byte(upstream + "/" + address))
	return hex.EncodeToString(sum[:])
}

// LeadsBack reports whether c, a new connection to a backend's server at address, has reached a node
// that would pass its logins to the same address again.
func LeadsBack(ctx context.Context, c *imapclient.Conn, upstream, address string) bool {
	// server.greeting may hide the name. Few other servers offer LANGUAGE before the login.
	mayBeStarling := strings.HasPrefix(c.Greeting(), "Starling") || c.Caps().Has("LANGUAGE")
	if !mayBeStarling {
		return false
	}
	field := [2]string{probeField, probeValue(upstream, address)}
	id := imapclient.ID{Fields: [][2]string{field}}
	err := c.Do(ctx, &id)
	return err == nil && slices.Contains(id.Server, field)
}

// noLoop returns a function that refuses connections that lead back to the nodes. Otherwise one login
// would circle until the load balancer or a node runs out of connections.
func noLoop(upstream string) func(context.Context, *imapclient.Conn, string) error {
	return func(ctx context.Context, c *imapclient.Conn, address string) error {
		if LeadsBack(ctx, c, upstream, address) {
			return fmt.Errorf("%s leads back to the nodes", address)
		}
		return nil
	}
}

// IsOwnProbe reports whether a field of a client's ID comes from LeadsBack, for a server in c.
func IsOwnProbe(c *config.Config, name, value string) bool {
	if name != probeField {
		return false
	}
	for i := range c.Upstreams {
		u := &c.Upstreams[i]
		matches := func(address string) bool { return value == probeValue(u.Name, address) }
		if matches(u.HostPort()) || slices.ContainsFunc(u.ServerAddresses(), matches) {
			return true
		}
	}
	return false
}
