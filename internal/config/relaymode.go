package config

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// These keys concern only the clients whose commands Starling runs.
var (
	trackingUpstreamKeys = strings.Fields("share_addresses trust emulate_utf8")
	// watchingUpstreamKeys also concern the connections of watches.
	watchingUpstreamKeys = strings.Fields(`idle prefer_notify compress connections watchers max_idle check_after
		check_timeout response_timeout write_timeout max_response max_value max_memory max_skip max_depth max_items`)
	// masterKeys also concern clients whose passwords a lookup verifies, and those of other protocols.
	masterKeys        = strings.Fields("master_user master_password master_style")
	trackingProxyKeys = strings.Fields("cache_size spool_memory spool_size append_limit")
	watchingProxyKeys = strings.Fields("takeover poll_min poll_max idle_renew compare_interval")
	// trackingIMAPKeys also concern local users.
	trackingIMAPKeys = strings.Fields(`append_limit append_messages append_memory body_cache read_ahead search_timeout
		search_workers search_contexts sort_memory notify_limit max_line max_literal max_command contact submission_users`)
)

// UnusedByRelay returns a warning for each key that differs from its default, although it has no effect
// on the clients of backends with mode = "relay".
func UnusedByRelay(c *Config) (warnings []string) {
	const never = `%s.%s has no effect with mode = "relay"`
	const onlyWatches = `%s.%s has no effect on clients with mode = "relay", only on watches`
	warn := func(format, table string, keys []string) {
		for _, key := range keys {
			warnings = append(warnings, fmt.Sprintf(format, table, key))
		}
	}
	relays := 0
	for i, u := range c.Upstreams {
		if u.Mode == ModeRelay {
			relays++
			table := fmt.Sprintf("upstream[%d]", i)
			warn(never, table, changedKeys(u, trackingUpstreamKeys))
			warn(onlyWatches, table, changedKeys(u, watchingUpstreamKeys))
			if u.Lookup == "" && u.POP3 == "" && u.ManageSieve == "" && u.Submission == "" {
				warn(onlyWatches, table, changedKeys(u, masterKeys))
			}
		}
	}
	if relays == 0 || relays < len(c.Upstreams) {
		return warnings
	}
	proxy := c.Proxy
	if proxy.AppendLimit == c.IMAP.AppendLimit { // see inheritAppendLimit
		proxy.AppendLimit = defaults[Proxy]().AppendLimit
	}
	warn(never, "proxy", changedKeys(proxy, trackingProxyKeys))
	warn(onlyWatches, "proxy", changedKeys(proxy, watchingProxyKeys))
	if c.Store.Kind == StoreNone {
		warn(never, "imap", changedKeys(c.IMAP, trackingIMAPKeys))
	}
	return warnings
}

// keepWatchKeys returns the next backends with the old values of the keys that only watches use in relay
// mode, and the keys that differ. Applying them would disconnect the clients, so they wait for a restart.
func keepWatchKeys(old, next []Upstream) (kept []Upstream, restart []string) {
	kept = slices.Clone(next)
	for i := range kept {
		u := &kept[i]
		j := slices.IndexFunc(old, func(before Upstream) bool { return before.Name == u.Name && before.Mode == ModeRelay })
		if j < 0 || u.Mode != ModeRelay {
			continue
		}
		keep := func(key string, value *bool, before bool) {
			if *value != before {
				*value = before
				restart = append(restart, fmt.Sprintf("upstream[%d].%s", i, key))
			}
		}
		keep("idle", &u.Idle, old[j].Idle)
		keep("prefer_notify", &u.PreferNotify, old[j].PreferNotify)
		keep("compress", &u.Compress, old[j].Compress)
	}
	return kept, restart
}

// changedKeys returns those of the keys whose values in a table are not the defaults.
func changedKeys[T any](table T, keys []string) (changed []string) {
	values, usual := reflect.ValueOf(table), reflect.ValueOf(defaults[T]())
	for i := range values.NumField() {
		key := values.Type().Field(i).Tag.Get("toml")
		if slices.Contains(keys, key) && !reflect.DeepEqual(values.Field(i).Interface(), usual.Field(i).Interface()) {
			changed = append(changed, key)
		}
	}
	return changed
}
