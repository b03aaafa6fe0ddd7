package proxy

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/upstream"
)

// TestUpstreamOptions: each key of a backend's configuration sets the right option. To prove
// this, each number in the test is different from its default and from all others.
func TestUpstreamOptions(t *testing.T) {
	c, err := config.Parse("", []byte(`
server.data_dir = "/d"
[proxy]
takeover = "1500ms"
cache_size = "1MiB"
spool_memory = "2KiB"
spool_size = "3MiB"
local = ["root@*"]
idle_renew = "41s"
poll_min = "42s"
poll_max = "43s"
compare_interval = "44s"
[[upstream]]
name = "first"
address = "imap.example.org"
users = ["*@example.org"]
strip_domain = true
identities = true
login = "master"
master_user = "m"
master_password = "p"
master_style = "separator"
master_separator = "%"
tokens = ["xoauth2", "oauthbearer"]
forward_address = true
share_addresses = true
compress = true
idle = false
prefer_notify = true
connections = 11
watchers = 12
max_idle = "13s"
check_after = "14s"
check_timeout = "15s"
login_interval = "16s"
login_burst = 17
login_wait = "18s"
trust = "19s"
backoff_min = "20s"
backoff_max = "21s"
dial_timeout = "22s"
tls_timeout = "23s"
login_timeout = "24s"
response_timeout = "25s"
write_timeout = "26s"
keepalive_timeout = "27s"
max_response = "127KiB"
max_value = "128KiB"
max_memory = "129KiB"
max_skip = "130KiB"
max_depth = 131
max_items = 132
server_name = "mail.example.org"
[[upstream]]
name = "second"
address = "127.0.0.1"
tls = "none"
users = ["*"]
login = "master"
master_user = "m"
master_password = "p"
`))
	if err != nil {
		t.Fatal(err)
	}
	store, err := New(Options{Config: func() *config.Config { return c }}).StoreOptions(c)
	list := store.Servers
	if err != nil || len(list) != 2 {
		t.Fatal(len(list), err)
	}
	if store.Takeover != 1500*time.Millisecond || store.CacheSize != 1<<20 || store.Spool != (upstream.SpoolOptions{Dir: "/d/tmp", Memory: 2 << 10, Total: 3 << 20}) {
		t.Errorf("store options %+v, want the configured takeover, cache size and spool", store)
	}
	for f, v := range reflect.ValueOf(store).Fields() {
		if v.IsZero() && !slices.Contains([]string{"Publish", "Hints", "Here", "Listen", "LogOut", "Moving", "Peers", "Log", "NoWebhooks", "HasListeners"}, f.Name) {
			t.Errorf("%s is not configured", f.Name)
		}
	}
	o := list[0]
	const s = time.Second
	d := o.Dialer
	if d.Addr != "imap.example.org:993" || d.Security != imapclient.TLS || d.TLS.ServerName != "mail.example.org" || d.Deflate == nil {
		t.Errorf("dialer %+v, want the configured address, TLS name and compression", d)
	}
	if want := (imapclient.Limits{Response: 127 << 10, Value: 128 << 10, Memory: 129 << 10, Skip: 130 << 10, Depth: 131, Items: 132}); d.Limits != want {
		t.Errorf("got %+v, want %+v", d.Limits, want)
	}
	timeouts := imapclient.Timeouts{Dial: 22 * s, TLS: 23 * s, Login: 24 * s, Response: 25 * s, Command: 25 * s, Write: 26 * s, Keepalive: 27 * s}
	if d.Timeouts != timeouts {
		t.Errorf("got %+v, want %+v", d.Timeouts, timeouts)
	}
	want := connpool.Options{
		Forward: true, ShareAddresses: true, NoIdle: true, PreferNotify: true, MaxConnections: 11, MaxWatchers: 12, MaxIdle: 13 * s, CheckAfter: 14 * s, CheckTimeout: 15 * s,
		LoginInterval: 16 * s, LoginBurst: 17, LoginWait: 18 * s, Trust: 19 * s, BackoffMin: 20 * s, BackoffMax: 21 * s,
		IdleTime: 41 * s, PollMin: 42 * s, PollMax: 43 * s, CompareInterval: 44 * s,
	}
	got, standard := o.Options, reflect.ValueOf(connpool.DefaultOptions(nil))
	if renewed := got.RenewedCheckTimeout(); renewed != want.CheckTimeout {
		t.Errorf("the renewed check_timeout is %v", renewed)
	}
	got.Dialer, got.RenewedCheckTimeout = nil, nil
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%+v\nwant %+v", got, want)
	}
	for f, v := range reflect.ValueOf(got).Fields() {
		if !slices.Contains([]string{"Dialer", "Renewed", "RenewedCheckTimeout", "Prepare", "Accepted", "Revoked", "MakeRoom", "Log"}, f.Name) && reflect.DeepEqual(v.Interface(), standard.FieldByIndex(f.Index).Interface()) {
			t.Errorf("%s is not configured", f.Name)
		}
	}
	if o.Name != "first" || !o.Compress {
		t.Errorf("options %+v, want the name first and compression", o)
	}
	for name, of := range map[string]int{"bob@example.org": 0, "bob@example.net": 1, "root@example.org": -1} {
		for i := range list {
			if list[i].Serves(name) != (i == of) {
				t.Errorf("%s is upstream %d's, not %d's", name, of, i)
			}
		}
	}
	if o := list[1]; o.Dialer.Security != imapclient.Plain || o.Dialer.Addr != "127.0.0.1:143" || o.Dialer.Deflate != nil {
		t.Errorf("options %+v, want 127.0.0.1:143 without TLS and compression", o)
	}
}

// TestTuningEndsNoSession checks every duration, and the limits of connections and logins.
func TestTuningEndsNoSession(t *testing.T) {
	unchanged := revision(config.Upstream{})
	for field := range reflect.TypeFor[config.Upstream]().Fields() {
		key := field.Tag.Get("toml")
		isLimit := slices.Contains([]string{"connections", "watchers", "max_servers", "login_burst"}, key)
		if field.Type != reflect.TypeFor[time.Duration]() && !isLimit {
			continue
		}
		var u config.Upstream
		reflect.ValueOf(&u).Elem().FieldByIndex(field.Index).SetInt(int64(time.Second))
		if revision(u) != unchanged {
			t.Errorf("a change of %s disconnects clients", key)
		}
	}
}

// TestReloadOfRelay changes each key in turn. Only the mode, the backend and the access end sessions.
func TestReloadOfRelay(t *testing.T) {
	ending := strings.Fields(`app_passwords name address mode lookup servers tls ca_file server_name keep_separator strip_domain
		identities tokens forward_address`)
	restarting := strings.Fields("idle prefer_notify compress")
	before := config.Upstream{Name: "a", Mode: config.ModeRelay, Users: []string{"*"}}
	ends := func(before, after config.Upstream) (ended bool, restart []string) {
		old := &config.Config{Upstreams: []config.Upstream{before}}
		merged, _, restart := config.Reload(old, &config.Config{Upstreams: []config.Upstream{after}})
		return revision(before) != revision(merged.Upstreams[0]), restart
	}
	for field := range reflect.TypeFor[config.Upstream]().Fields() {
		key := field.Tag.Get("toml")
		after := before
		switch value := reflect.ValueOf(&after).Elem().FieldByIndex(field.Index); value.Kind() {
		case reflect.Bool:
			value.SetBool(true)
		case reflect.String:
			value.SetString("other")
		case reflect.Slice:
			value.Set(reflect.ValueOf([]string{"ada"}))
		case reflect.Struct:
			after.OAuth.Provider = "other"
		default:
			value.SetInt(1)
		}
		ended, restart := ends(before, after)
		if ended != slices.Contains(ending, key) || len(restart) > 0 != slices.Contains(restarting, key) {
			t.Errorf("%s: sessions end: %v; a restart is needed for %q", key, ended, restart)
		}
	}

	withLookup, tracking := before, before
	withLookup.Lookup = "ldap"
	tracking.Mode = config.ModeTrack
	for name, tt := range map[string]struct {
		before config.Upstream
		change func(*config.Upstream)
	}{
		"the OAuth bridge":          {before, func(u *config.Upstream) { u.Login = config.LoginOAuth }},
		"a PROXY header for IMAP":   {before, func(u *config.Upstream) { u.SendProxy = []string{config.ProtocolIMAP} }},
		"the master after a lookup": {withLookup, func(u *config.Upstream) { u.MasterUser = "other" }},
		"compress in tracking mode": {tracking, func(u *config.Upstream) { u.Compress = true }},
	} {
		after := tt.before
		tt.change(&after)
		if ended, restart := ends(tt.before, after); !ended || restart != nil {
			t.Errorf("%s: sessions end: %v; a restart is needed for %q", name, ended, restart)
		}
	}
}

// TestDefaultTimeouts: a client's command may take much longer than the node's own commands.
func TestDefaultTimeouts(t *testing.T) {
	c, err := config.Parse("", []byte(`upstream = [{ name = "mail", address = "127.0.0.1", users = ["*"] }]`))
	if err != nil {
		t.Fatal(err)
	}
	u := &c.Upstreams[0]
	got := timeouts(u)
	if want := 10 * time.Minute; got.Command != want {
		t.Errorf("a client's command gets %v, want %v", got.Command, want)
	}
	if want := u.BackgroundTimeout; got.Response != want {
		t.Errorf("the node's own command gets %v, want %v", got.Response, want)
	}
}
