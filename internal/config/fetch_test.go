package config

import (
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/BurntSushi/toml"
)

// mayYieldNothing lists the texts and lists for which an empty variable or file is no error in itself.
// Their empty value turns off no check, or another rule refuses it. A new key either belongs here, or
// has the tag empty.
var mayYieldNothing = strings.Fields(`
	acme.directory acme.domains acme.eab_hmac_key acme.eab_kid acme.email acme.folder acme.listen
	acme.profile
	admin.listen admin.trusted
	api.listen api.token.name api.token.secret
	auth.default_domain auth.detail_separators auth.oauth.client_id auth.oauth.client_secret
	auth.oauth.user_claim auth.source.bind_dn auth.source.bind_password auth.source.dsn
	auth.source.file auth.source.filter auth.source.headers.name auth.source.headers.value
	auth.source.name auth.source.port_attribute auth.source.query auth.source.scheme auth.source.url
	auth.source.user_dn auth.throttle_exempt
	autoconfig.imap autoconfig.listen autoconfig.name autoconfig.submission
	cluster.advertise_gossip cluster.advertise_stream cluster.gossip cluster.join cluster.join_file
	cluster.keys_file cluster.lanes cluster.name cluster.stream
	console.admin_password console.admin_user console.admins_from console.listen console.proxies
	director.voters
	imap.contact imap.hide_capabilities imap.id.name imap.id.value
	imap.originating_ip_from imap.submission_users
	listen.address listen.proxy_from listen.socket_mode
	lmtp.trusted
	mailboxes.default.name mailboxes.default.use
	pop3.uidl_format
	proxy.oauth_key_file proxy.send_proxy proxy.submission
	push.apple_certificate push.apple_url push.gotify push.ntfy
	quota.warning_message quota.warnings
	sasl.trusted
	search.extractor search.extractor_types search.opensearch.api_key search.opensearch.index
	search.opensearch.password search.opensearch.url search.opensearch.user
	server.control_socket server.greeting server.hostname
	store.postgres.blobs store.postgres.dsn store.s3.bucket store.s3.endpoint store.s3.region
	store.shards.dsn store.shards.name
	tls.certificates.cert tls.certificates.key tls.client_ca tls.extra_ciphers
	upstream.address upstream.lmtp upstream.managesieve upstream.master_password
	upstream.master_separator upstream.master_user upstream.name upstream.oauth.client_id
	upstream.oauth.client_secret upstream.oauth.provider upstream.oauth.service_account_file
	upstream.pop3 upstream.send_proxy upstream.servers upstream.submission upstream.tokens
	upstream.users
	watch.mailboxes watch.query watch.source watch.users
	webhook.headers.name webhook.headers.value webhook.name webhook.secret webhook.url
`)

// eachSetting calls visit for all keys below the table t, with a function that puts a TOML value into
// a document.
func eachSetting(t reflect.Type, path, before, after string, visit func(path string, f reflect.StructField, document func(string) string)) {
	for name, f := range fieldsOf(t) {
		key := join(path, name)
		start := before + name + " = "
		if f.Type.Kind() == reflect.Struct {
			eachSetting(f.Type, key, start+"{", "}"+after, visit)
			continue
		}
		visit(key, f, func(value string) string { return start + value + after })
		if f.Type.Kind() == reflect.Slice && allowed(f.Type.Elem(), "") == "tables" {
			eachSetting(f.Type.Elem(), key, start+"[{", "}]"+after, visit)
		}
	}
}

// decodingFaults returns the faults of the single values in a document, without the rules between keys.
func decodingFaults(t *testing.T, document, path string) string {
	t.Helper()
	var tree map[string]any
	if err := toml.Unmarshal([]byte(document), &tree); err != nil {
		t.Fatal(err)
	}
	var d decoder
	d.table("", tree, reflect.ValueOf(Default()).Elem())
	var problems []string
	for _, fault := range d.faults {
		if strings.ReplaceAll(fault.Key, "[0]", "") == path {
			problems = append(problems, fault.Problem)
		}
	}
	return strings.Join(problems, "\n")
}

func TestEmptyReferencesWidenNoSetting(t *testing.T) {
	t.Setenv("EMPTY", "")
	t.Setenv("BLANK", " \r")
	file := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(file, []byte("\ufeff\r\n\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	unseen := slices.Clone(mayYieldNothing)
	eachSetting(reflect.TypeFor[Config](), "", "", "", func(path string, f reflect.StructField, document func(string) string) {
		unseen = slices.DeleteFunc(unseen, func(key string) bool { return key == path })
		values := []string{"'env:EMPTY'", "'env:BLANK'", "'file:" + file + "'"}
		if f.Type.Kind() == reflect.Slice {
			values = append(values, "['env:EMPTY']")
		}
		for _, value := range values {
			faults := decodingFaults(t, document(value), path)
			if (faults == "") != slices.Contains(mayYieldNothing, path) {
				t.Errorf("%s = %s: faults: %q", path, value, faults)
			}
		}
	})
	if len(unseen) > 0 {
		t.Errorf("no such keys: %v", unseen)
	}
}

// TestExplicitEmptyValues: an empty value that was written on purpose keeps its meaning, but an empty
// item is never meant.
func TestExplicitEmptyValues(t *testing.T) {
	t.Setenv("VALUE", "a")
	t.Setenv("NO_ITEMS", "[ ] # all")
	t.Setenv("EMPTY_ITEM", `[""]`)
	t.Setenv("BLANK_ITEM", `[" "]`)
	textValues := map[string]bool{`""`: true, `"env:VALUE"`: true}
	listValues := map[string]bool{
		`[]`:               true,
		`"env:NO_ITEMS"`:   true,
		`"env:VALUE"`:      true,
		`[""]`:             false,
		`["a", " "]`:       false,
		`"env:EMPTY_ITEM"`: false,
		`"env:BLANK_ITEM"`: false,
	}
	eachSetting(reflect.TypeFor[Config](), "", "", "", func(path string, f reflect.StructField, document func(string) string) {
		if f.Tag.Get("empty") == "" {
			return
		}
		values := textValues
		if f.Type.Kind() == reflect.Slice {
			values = listValues
		}
		for value, valid := range values {
			if faults := decodingFaults(t, document(value), path); (faults == "") != valid {
				t.Errorf("%s = %s: faults: %q", path, value, faults)
			}
		}
	})
}

// TestEmptyAddressListsStayEmpty: no default takes the place of an empty list of addresses.
func TestEmptyAddressListsStayEmpty(t *testing.T) {
	t.Setenv("EMPTY", "")
	eachSetting(reflect.TypeFor[Config](), "", "", "", func(path string, f reflect.StructField, document func(string) string) {
		if f.Type != reflect.TypeFor[[]netip.Prefix]() || isInList(path) {
			return
		}
		for _, value := range []string{"[]", "'env:EMPTY'"} {
			c, err := Parse("c", []byte(document(value)))
			if err != nil {
				t.Fatal(err)
			}
			if got := fieldAt(c, path); got.Len() > 0 {
				t.Errorf("%s = %s: got %v", path, value, got)
			}
		}
	})
}
