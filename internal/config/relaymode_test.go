package config

import (
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
)

const relayTable = "[store]\nkind = 'none'\n[[upstream]]\nname = 'a'\naddress = '127.0.0.1:1'\nusers = ['*']\n"

func TestDefaultNamesAreTheBackends(t *testing.T) {
	c, err := Parse("", []byte(relayTable))
	if err != nil {
		t.Fatal(err)
	}
	if u := c.Upstreams[0]; !u.KeepSeparator || u.EmulateUTF8 {
		t.Errorf("got keep_separator = %v and emulate_utf8 = %v", u.KeepSeparator, u.EmulateUTF8)
	}
}

func TestRelayNeedsSeparator(t *testing.T) {
	_, err := Parse("", []byte(relayTable+"mode = 'relay'\nkeep_separator = false"))
	if err == nil || !strings.Contains(err.Error(), "keep_separator = false") {
		t.Errorf("got %v, want a fault that names keep_separator", err)
	}
}

func TestUnusedByRelay(t *testing.T) {
	const relay = "mode = 'relay'\n"
	const tuning = "trust = '5m'\nconnections = 9\nlogin_burst = 7\n[proxy]\ncache_size = '1MiB'\n[imap]\nappend_limit = '1MiB'\nkeepalive = '1m'\n"
	const master = "login = 'master'\nmaster_user = 'boss'\nmaster_password = 'secret'\n"
	for text, want := range map[string][]string{
		relay + "pop3 = ':110'\n" + master: nil,
		relay + master + "response_timeout = '9m'\n[imap]\nsubmission_users = ['mta']\n": {
			`upstream[0].response_timeout has no effect on clients with mode = "relay", only on watches`,
			`upstream[0].master_user has no effect on clients with mode = "relay", only on watches`,
			`upstream[0].master_password has no effect on clients with mode = "relay", only on watches`,
			`imap.submission_users has no effect with mode = "relay"`,
		},
		relay + "emulate_utf8 = true": {`upstream[0].emulate_utf8 has no effect with mode = "relay"`},
		relay:                         nil,
		tuning:                        nil,
		relay + tuning: {
			`upstream[0].trust has no effect with mode = "relay"`,
			`upstream[0].connections has no effect on clients with mode = "relay", only on watches`,
			`proxy.cache_size has no effect with mode = "relay"`,
			`imap.append_limit has no effect with mode = "relay"`,
		},
	} {
		c, err := Parse("", []byte(relayTable+text))
		if err != nil {
			t.Fatal(err)
		}
		if got := UnusedByRelay(c); !slices.Equal(got, want) {
			t.Errorf("%q:\ngot  %q\nwant %q", text, got, want)
		}
	}
}

// TestRelayKnowsEachKey: a new key of these tables either has an effect on relayed clients, or a warning.
func TestRelayKnowsEachKey(t *testing.T) {
	const upstreamKeys = `name address mode lookup probe_passwords max_servers servers keep_together tls plaintext ca_file server_name pop3
		managesieve submission lmtp users keep_separator strip_domain identities login tokens forward_address send_proxy
		login_interval login_burst login_wait backoff_min backoff_max dial_timeout tls_timeout login_timeout
		keepalive_timeout oauth master_separator app_passwords`
	const proxyKeys = "local submission send_proxy max_relayed oauth_key_file"
	const imapKeys = `plaintext_auth max_connections max_per_user max_per_address max_bad_commands login_timeout
		command_timeout autologout write_timeout keepalive park_after compress unauthenticate id
		originating_ip_from hide_capabilities`
	for table, known := range map[reflect.Type][]string{
		reflect.TypeFor[Upstream](): slices.Concat(strings.Fields(upstreamKeys), trackingUpstreamKeys, watchingUpstreamKeys, masterKeys),
		reflect.TypeFor[Proxy]():    slices.Concat(strings.Fields(proxyKeys), trackingProxyKeys, watchingProxyKeys),
		reflect.TypeFor[IMAP]():     slices.Concat(strings.Fields(imapKeys), trackingIMAPKeys),
	} {
		keys := slices.Sorted(maps.Keys(fieldsOf(table)))
		slices.Sort(known)
		if !slices.Equal(keys, known) {
			t.Errorf("%v has the keys\n%q, but these are known:\n%q", table, keys, known)
		}
	}
}
