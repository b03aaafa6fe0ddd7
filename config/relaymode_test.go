package config

import (
	"reflect"
	"slices"
	"strings"
	"testing"
)

const relayTable = "[store]\nkind = 'none'\n[[upstream]]\nname = 'a'\naddress = '127.0.0.1:1'\nusers = ['*']\n"

func TestRelayNeedsSeparator(t *testing.T) {
	_, err := Parse("", []byte(relayTable+"mode = 'relay'"))
	if err == nil || !strings.Contains(err.Error(), "needs keep_separator = true") {
		t.Errorf("got %v, want a fault that names keep_separator", err)
	}
}

func TestUnusedByRelay(t *testing.T) {
	const relay = "mode = 'relay'\nkeep_separator = true\n"
	const tuning = "trust = '5m'\nconnections = 9\nlogin_burst = 7\n[proxy]\ncache_size = '1MiB'\n[imap]\nappend_limit = '1MiB'\nkeepalive = '1m'\n"
	for text, want := range map[string][]string{
		relay:  nil,
		tuning: nil,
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

func TestKeysUnusedByRelayExist(t *testing.T) {
	for table, keys := range map[reflect.Type][]string{
		reflect.TypeFor[Upstream](): slices.Concat(trackingUpstreamKeys, watchingUpstreamKeys),
		reflect.TypeFor[Proxy]():    slices.Concat(trackingProxyKeys, watchingProxyKeys),
		reflect.TypeFor[IMAP]():     slices.Clone(trackingIMAPKeys),
	} {
		for i := range table.NumField() {
			keys = slices.DeleteFunc(keys, func(key string) bool { return key == table.Field(i).Tag.Get("toml") })
		}
		if len(keys) > 0 {
			t.Errorf("%v has no keys %q", table, keys)
		}
	}
}
