package node

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/network/hostport"
	"github.com/starling-mail/starling/internal/proxy"
	"github.com/starling-mail/starling/internal/proxy/deadaddresses"
	"github.com/starling-mail/starling/internal/proxy/director"
	"github.com/starling-mail/starling/internal/proxy/placement"
)

// openDirector opens the director, which decides on the servers of users if administrators or a pool of
// servers demand it. peers are the other nodes of the cluster; nil without a cluster.
func (n *clusterStage) openDirector(c *config.Config, peers director.Peers) error {
	decisions, err := openDecisions(c)
	if err != nil {
		return err
	}
	placements, err := placement.Open(placementsFile(c))
	if err != nil {
		return err
	}
	if line := placements.DroppedLine(); line != "" {
		n.log.Warn().Str("file", placementsFile(c)).Str("line", line).Msg("incomplete last record of a migration dropped")
	}
	n.director, err = director.New(director.Options{
		Settings:   n.directorSettings(c),
		Peers:      peers,
		Decisions:  decisions,
		Placements: placements,
		Health:     n.proxy.Health(),
		LeaseFile:  filepath.Join(c.Server.DataDir, "voter.lease"),
		Log:        n.log,

		MissedSwitch: n.endMigrated,
	})
	if err != nil {
		return errors.Join(err, placements.Close())
	}
	return nil
}

func placementsFile(c *config.Config) string {
	return filepath.Join(c.Server.DataDir, "migrations.jsonl")
}

func openDecisions(c *config.Config) (*director.Decisions, error) {
	return director.OpenDecisions(filepath.Join(c.Server.DataDir, "servers.json"))
}

func (n *clusterStage) directorSettings(c *config.Config) director.Settings {
	s := director.Settings{
		Voters: c.Director.Voters,
		Lease:  c.Director.Lease,
		Pause:  c.Director.Pause,
		Grace:  c.Server.GracePeriod,
		Rate:   c.Director.Rate,
		Shared: routingSettings(c),
	}
	for i := range c.Upstreams {
		u := &c.Upstreams[i]
		p := director.Pool{Name: u.Name, Servers: u.ServerAddresses(), ByDomain: u.KeepTogether == config.KeepDomain}
		if len(p.Servers) > 0 {
			p.Probe = n.proxy.Probe(u)
			p.HasLMTP = proxy.ProbesLMTP(u)
			key := "upstream " + u.Name + ": "
			s.Shared["auth.detail_separators"] = sortedCharacters(c.Auth.DetailSeparators)
			s.Shared[key+"servers"] = sortedWords(p.Servers)
			s.Shared[key+"keep_together"] = u.KeepTogether
			s.Shared[key+"master_separator"] = u.MasterSeparator
			s.Shared[key+"strip_domain"] = strconv.FormatBool(u.StripDomain)
			s.Shared[key+"lookup"] = u.Lookup
			for _, address := range p.Servers {
				s.Shared["the name of the upstream with "+address] += u.Name
			}
		}
		s.Pools = append(s.Pools, p)
	}
	return s
}

// routingSettings returns the settings that decide where a user's mail and its events go. Nodes that
// differ in them split that mail between servers. Released nodes compare the keys too, so their words must stay.
func routingSettings(c *config.Config) map[string]string {
	settings := map[string]string{}
	if c.Cluster.Witness { // it routes nobody
		return settings
	}
	settings["auth.default_domain"] = c.Auth.DefaultDomain
	names := mapped(c.Upstreams, func(u config.Upstream) string { return u.Name })
	settings["the list of upstreams"] = sortedWords(names)
	// Only the node that notices a change on a backend sends it to webhooks.
	settings["the list of webhooks"] = sortedWords(mapped(c.Webhooks, func(w config.Webhook) string { return w.Name }))
	settings["proxy.local"] = sortedWords(c.Proxy.Local)
	for i := range c.Upstreams {
		u := &c.Upstreams[i]
		key := "upstream " + u.Name + ": "
		settings[key+"users"] = sortedWords(u.Users)
		settings[key+"servers"] = sortedWords(u.ServerAddresses())
		settings[key+"lookup"] = u.Lookup
		settings[key+"strip_domain"] = strconv.FormatBool(u.StripDomain)
		settings[key+"keep_separator"] = strconv.FormatBool(u.KeepSeparator)
		settings[key+"emulate_utf8"] = strconv.FormatBool(u.EmulateUTF8)
		if u.Address != "" {
			settings[key+"address"] = sortedWords(strings.Fields(u.HostPort()))
		}
		// A node need not offer each protocol. Submission keeps no mail, so its server may differ.
		for name, address := range map[string]string{"lmtp": u.LMTP, "pop3": u.POP3, "managesieve": u.ManageSieve} {
			if address != "" {
				settings[key+name] = strings.TrimPrefix(address, config.StartTLSPrefix)
			}
		}
	}
	return settings
}

func sortedWords(list []string) string { return strings.Join(slices.Sorted(slices.Values(list)), " ") }

func sortedCharacters(text string) string {
	characters := []rune(text)
	slices.Sort(characters)
	return string(slices.Compact(characters))
}

// directorState returns the reason why load balancers should choose another node, or "".
func (n *clusterStage) directorState() string {
	if n.director == nil {
		return ""
	}
	c := n.config.Load()
	h := n.director.Health()
	name, _ := nodeName(c) // without a cluster it does not matter
	_, voter := h.Voters[name]
	hasNoPool := func(u config.Upstream) bool { return len(u.Servers) == 0 }
	onlyPools := c.Store.Kind == config.StoreNone && !slices.ContainsFunc(c.Upstreams, hasNoPool)
	switch {
	case onlyPools && h.NoMajority != nil:
		return "too few voters answer (imapd upstream status)"
	case (voter || c.Cluster.Witness) && n.director.Starting(): // a rolling restart must not stop the next voter yet
		return "this voter has just started, and does not vote yet"
	case len(h.Isolated) > 0:
		return "other nodes reach " + strings.Join(h.Isolated, " ") + ", but this one does not"
	}
	return ""
}

// directorWarnings returns the problems of the settings for pools and their administration.
func directorWarnings(c *config.Config) (list []string) {
	if c.Cluster.Enabled && len(c.Director.Voters) == 2 {
		list = append(list, "director.voters: with two voters, the stop of either one ends all sessions of a pool's users; "+
			"add a witness as the third (docs/guides/server-pools.md)")
	}
	if c.Store.Kind == config.StoreNone && c.Console.Listen != "" && c.Console.AdminUser == "" {
		list = append(list, `console.admin_user: without it, nobody can log in to the console of a node with store.kind = "none"`)
	}
	return list
}

// poolNameWarnings returns a warning for each name in a pool that stands for several machines.
func poolNameWarnings(c *config.Config) (list []string) {
	const lookupTime = 2 * time.Second
	ctx, cancel := context.WithTimeout(context.Background(), lookupTime)
	defer cancel()
	for _, u := range c.Upstreams {
		for _, server := range u.ServerAddresses() {
			host := hostport.Host(server)
			found, severalMachines, _ := deadaddresses.LookUp(ctx, host) // connections report an error
			if severalMachines {
				const text = "upstream %s: the server %s has the addresses %s, but counts as one machine: list each machine in servers"
				list = append(list, fmt.Sprintf(text, u.Name, host, display.Enumerate(found)))
			}
		}
	}
	return list
}
