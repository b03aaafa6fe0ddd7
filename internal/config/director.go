package config

import (
	"fmt"
	"slices"
	"time"
)

// Director configures the choice of servers in pools.
type Director struct {
	// The nodes that vote, by their `cluster.name`; three is a typical number. Give all nodes the
	// same list. To change it, reload one node after another.
	Voters []string `toml:"voters" reload:"yes"`
	// How long a node may be cut off from the voters before its users can get another server. The
	// node ends their connections before then. A voter that has just started neither votes nor
	// reports ready until this time and `pause` have passed.
	Lease time.Duration `toml:"lease" default:"10s" min:"1s" max:"5m" reload:"yes"`
	// The time between a user's last connection to one server and the first to another, which lets
	// the old server finish its work.
	Pause time.Duration `toml:"pause" default:"1s" min:"0s" max:"1m" reload:"yes"`
	// How many users each node moves per second while a server is drained. A node also begins no
	// further move while this many of a pool's moves wait for a server.
	Rate int `toml:"rate" default:"100" min:"1" max:"100000" reload:"yes"`
}

// checkDirector reports faults in the list of voters.
func (d *decoder) checkDirector(c *Config) {
	pool := slices.ContainsFunc(c.Upstreams, func(u Upstream) bool { return len(u.Servers) > 0 })
	if pool && c.Auth.DefaultDomain == "" {
		d.fault("auth.default_domain", "must not be empty if an [[upstream]] has a pool of servers: "+
			"otherwise bob and bob@example.org could be on two of them. "+
			"For servers without domains, also set strip_domain = true in the [[upstream]]")
	}
	switch {
	case pool && c.Cluster.Enabled && len(c.Director.Voters) == 0:
		d.fault("director.voters", "must not be empty if an [[upstream]] has a pool of servers; "+
			"allowed: names of nodes, such as [\"n1\", \"n2\", \"n3\"]")
	case len(c.Director.Voters) > 15:
		d.fault("director.voters", "%d names; allowed: at most 15", len(c.Director.Voters))
	}
	for i, name := range c.Director.Voters {
		if name == "" || slices.Contains(c.Director.Voters[:i], name) {
			d.fault(fmt.Sprintf("director.voters[%d]", i), "%q is empty or given twice", name)
		}
	}
}

// addWitness gives a witness the settings that it implies, unless the document has others.
func (c *Config) addWitness(tree map[string]any) {
	if !c.Cluster.Witness {
		return
	}
	given := func(table, key string) bool {
		t, _ := tree[table].(map[string]any)
		return t[key] != nil
	}
	if !given("cluster", "enabled") {
		c.Cluster.Enabled = true
	}
	if !given("store", "kind") {
		c.Store.Kind = StoreNone
	}
	if !given("tls", "certificates") {
		c.TLS.Certificates = nil
	}
	if tree["listen"] == nil {
		c.Listen = nil
	}
}

// checkWitness reports the settings that a witness cannot have.
func (d *decoder) checkWitness(c *Config) {
	if c.Cluster.Witness && (!c.Cluster.Enabled || c.Store.Kind != StoreNone || len(c.Listen)+len(c.Upstreams) > 0) {
		d.fault("cluster.witness", "a witness only votes; allowed: an enabled cluster, and no store, [[listen]] or [[upstream]]")
	}
}
