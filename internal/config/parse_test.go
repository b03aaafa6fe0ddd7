package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

func TestFaults(t *testing.T) {
	for _, c := range []struct {
		name, doc string
		want      []string // prefixes of the faults, in order
	}{
		{"empty", "", nil},
		{"syntax", "[server]\nhostname = \n", []string{"f.toml:2: server.hostname: expected value"}},
		{"syntax in table", "[server\n", []string{"f.toml:2: "}},
		{"unknown section", "\n[sever]\nx = 1\n", []string{"f.toml:2: sever: unknown key; did you mean server?"}},
		{"unknown key", "[server]\nhostname='a'\nhost='b'\n", []string{"f.toml:3: server.host: unknown key; allowed here: control_socket, "}},
		{"unknown dotted key", "server.host = 'b'\n", []string{"f.toml:1: server.host: unknown key"}},
		{"quota", "[quota]\ndefault_mailboxes = 5\nwarnings = [80, 101, 95]\n", []string{
			"f.toml:2: quota.default_mailboxes: 5; allowed: not less than the 6 mailboxes of a new account",
			"f.toml:3: quota.warnings[1]: 101; allowed: 1 to 100, in ascending order", "f.toml:3: quota.warnings[2]: 95; allowed: "}},
		{"many at once", `
[server]
log_level = "loud"
data_dir = 5

[imap]
login_timeout = "0s"    # too short
autologout = "soon"
max_per_user = "many"
append_limit = "64 elephants"
compress = "yes"
`, []string{
			`f.toml:3: server.log_level: "loud"; allowed: debug, info, warn, error`,
			`f.toml:4: server.data_dir: 5 is not a string in quotes`,
			`f.toml:7: imap.login_timeout: "0s"; allowed: a duration such as "30s", "20ms" or "7d", from 1s to 1h`,
			`f.toml:8: imap.autologout: "soon" is not a duration; allowed: `,
			`f.toml:9: imap.max_per_user: many is not a whole number; allowed: a whole number, from 1 to `,
			`f.toml:10: imap.append_limit: "64 elephants" is not a size; allowed: a size`,
			`f.toml:11: imap.compress: yes is neither true nor false; allowed: true or false`,
		}},
		{"listeners", `
[[listen]]
address = "127.0.0.1:143"
protocol = "imap"
proxy_from = ["10.0.0.0/8", "nowhere"]
[[listen]]
address = "127.0.0.1:143"
protocol = "nntp"
[[listen]]
address = "here"
[[listen]]
address = "unix:x.sock"
protocol = "lmtp"
proxy_from = ["10.0.0.0/8"]
`, []string{
			`f.toml:5: listen[0].proxy_from[1]: nowhere is invalid; allowed: an address range such as "10.0.0.0/8", or "10.0.0.7/32" for one host`,
			`f.toml:7: listen[1].address: "127.0.0.1:143" is also the address of listen[0]`,
			`f.toml:8: listen[1].protocol: "nntp"; allowed: imap, imaps, lmtp`,
			`f.toml:9: listen[2].protocol: is missing`,
			`f.toml:10: listen[2].address: "here" has no port`,
			`f.toml:14: listen[3].proxy_from: is only for the protocols of mail clients, on TCP`,
		}},
		{"no listener", "listen = []\n", []string{"f.toml:1: listen: there must be at least one"}},
		{"imaps without certificate", "[tls]\ncertificates = []\n[[listen]]\naddress=':993'\nprotocol='imaps'\n",
			[]string{"f.toml:5: listen[0].protocol: imaps needs tls.certificates"}},
		{"certificate without key", "[tls]\ncertificates = [\n {cert='a', key='b'},\n {cert='c'},\n]\n",
			[]string{"f.toml:4: tls.certificates[1]: needs both cert and key"}},
		{"unknown key in a list", "[tls]\ncertificates = [\n {cert='a',\n kee='b'},\n]\n",
			[]string{"f.toml:3: tls.certificates[0]: needs both", "f.toml:4: tls.certificates[0].kee: unknown key; allowed here: cert, key"}},
		{"table wanted", "server = 1\n", []string{"f.toml:1: server: must be a table"}},
		{"list wanted", "tls.certificates = 'x'\n", []string{"f.toml:1: tls.certificates: must be a list of tables"}},
		{"postgres without a database", "[store]\nkind = 'postgres'\n", []string{`f.toml:1: store.postgres.dsn: must not be empty`}},
		{"admin", "[admin]\nlisten = '8993'\ntrusted = ['here']\n", []string{`f.toml:2: admin.listen: "8993" has no port`, `f.toml:3: admin.trusted`}},
		{"cluster over sqlite", "[cluster]\nenabled = true\n",
			[]string{`f.toml:2: cluster.enabled: needs store.kind = "postgres", or "none" for nodes that only proxy: several nodes must share one database, and only one process can use sqlite`}},
		{"cluster", `
[store]
kind = "postgres"
[store.postgres]
dsn = "host=db"
connections = 0
[cluster]
enabled = true
keys_file = ""
gossip = "node1:7946"
advertise_stream = "0.0.0.0:7947"
join = ["10.0.0.1", ""]
codec = "xml"
`, []string{
			`f.toml:4: store.postgres.blobs: must name a directory that all nodes of the cluster share, unless store.s3 names an object store`,
			`f.toml:6: store.postgres.connections: 0; allowed: a whole number, from 1 to 10000`,
			`f.toml:9: cluster.keys_file: must not be empty`,
			`f.toml:10: cluster.gossip: "node1:7946"; allowed: a numeric host:port`,
			`f.toml:11: cluster.advertise_stream: "0.0.0.0:7947"; allowed: an address that others can reach`,
			`f.toml:12: cluster.join[1]: must not be empty`,
			`f.toml:13: cluster.codec: "xml"; allowed: msgpack, json`,
		}},
		{"shards", `
[store]
kind = "sqlite"
[store.postgres]
dsn = "host=db"
[[store.shards]]
name = "a_b"
dsn = "host=db"
connections = 0
closed = true
[[store.shards]]
name = "c"
dsn = "host=db"
closed = true
[[store.shards]]
name = "c"
closed = true
`, []string{
			`f.toml:5: store.postgres.dsn: the databases are either this one or store.shards`,
			`f.toml:6: store.shards: needs store.kind = "postgres"`,
			`f.toml:6: store.shards: all are closed`,
			`f.toml:7: store.shards[0].name: "a_b"; allowed: lower-case letters`,
			`f.toml:9: store.shards[0].connections: 0; allowed: a whole number, from 1 to 10000`,
			`f.toml:13: store.shards[1].dsn: is also the dsn of another shard`,
			`f.toml:15: store.shards[2].dsn: must not be empty`,
			`f.toml:16: store.shards[2].name: "c" is given twice`,
		}},
		{"object store", `
[store]
kind = "sqlite"
[store.postgres]
blobs = "/srv/blobs"
[store.s3]
endpoint = "https://s3.example.org"
access_key = "a"
ca_file = "ca.pem"
tls = false
part_size = "1MiB"
`, []string{
			`f.toml:5: store.postgres.blobs: must be empty if store.s3 is set: large messages are either in a directory`,
			`f.toml:6: store.s3.bucket: must not be empty`,
			`f.toml:6: store.s3.secret_key: access_key and secret_key must be set together`,
			`f.toml:7: store.s3.endpoint: needs store.kind = "postgres": other stores do not use an object store`,
			`f.toml:7: store.s3.endpoint: "https://s3.example.org"; allowed: a host or host:port; tls says whether it is https`,
			`f.toml:9: store.s3.ca_file: is only for connections with TLS`,
			`f.toml:11: store.s3.part_size: "1MiB"; allowed: a size`,
		}},
		{"upstreams", `
[auth]
default_domain = "example.org"
[[upstream]]
name = "Dove Cot"
address = "imap.example.org"
tls = "none"
ca_file = "ca.pem"
server_name = "x"
users = ["bob", "*@*"]
connections = 0
[[upstream]]
name = "a"
address = "imap.example.org:imap"
users = ["*", "*@example.net"]
plaintext = true
login = "master"
master_style = "separator"
master_separator = ""
tokens = ["xoauth2", "plain", "xoauth2"]
backoff_max = "100ms"
[[upstream]]
name = "a"
users = ["*@example.net"]
login = "kerberos"
master_user = "root"
[proxy]
local = [""]
poll_max = "200ms"
[cluster]
enabled = true
lanes = ["broadcast"]
`, []string{
			`f.toml:5: upstream[0].name: "Dove Cot"; allowed: lower-case letters`,
			`f.toml:7: upstream[0].tls: "none" sends passwords in clear text to another machine; allowed: implicit, starttls, or none`,
			`f.toml:8: upstream[0].ca_file: is only for connections with TLS`,
			`f.toml:9: upstream[0].server_name: is only for connections with TLS`,
			`f.toml:10: upstream[0].users[0]: "bob" matches no user, because auth.default_domain gives each name a domain: write "bob@example.org" for one user, or "*@example.org" for a domain`,
			`f.toml:10: upstream[0].users[1]: "*@*"; allowed: a user's name, with at most one "*"`,
			`f.toml:11: upstream[0].connections: 0; allowed: a whole number, from 1 to 1000`,
			`f.toml:12: upstream[1].master_user: must not be empty where login is "master"`,
			`f.toml:12: upstream[1].master_password: must not be empty where login is "master"`,
			`f.toml:14: upstream[1].address: "imap.example.org:imap"; allowed: host or host:port`,
			`f.toml:16: upstream[1].plaintext: is only for tls = "none"`,
			`f.toml:19: upstream[1].master_separator: must not be empty`,
			`f.toml:20: upstream[1].tokens[1]: "plain"; allowed: xoauth2, oauthbearer`,
			`f.toml:20: upstream[1].tokens[2]: "xoauth2" is given twice`,
			`f.toml:21: upstream[1].backoff_max: "100ms"; allowed: not less than backoff_min`,
			`f.toml:22: upstream[2].address: ""; allowed: host or host:port`,
			`f.toml:23: upstream[2].name: "a" is given twice`,
			`f.toml:24: upstream[2].users: matches no user: upstream[1] has "*", and the first match decides`,
			`f.toml:24: upstream[2].users[0]: "*@example.net" is a pattern of upstream[1] already`,
			`f.toml:25: upstream[2].login: "kerberos"; allowed: pass, master`,
			`f.toml:25: upstream[2].login: "kerberos"; allowed: master, because master_user`,
			`f.toml:28: proxy.local: has an empty item`,
			`f.toml:29: proxy.poll_max: "200ms"; allowed: not less than poll_min`,
			`f.toml:31: cluster.enabled: needs store.kind = "postgres"`,
		}},
		{"upstream with an address for a browser", "[[upstream]]\nname='a'\nusers='*'\naddress='imaps://imap.example.org'\n[[upstream]]\nname='b'\nusers=['b']\naddress='b@imap.example.org:993'\n", []string{
			`f.toml:3: upstream[0].users: must be a list in [ ]; each element must be a string`,
			`f.toml:4: upstream[0].address: "imaps://imap.example.org"; allowed: host or host:port`,
			`f.toml:8: upstream[1].address: "...@imap.example.org:993"; allowed: host or host:port`,
		}},
		{"one upstream", "store.kind='none'\n[upstream]\nname='a'\n", []string{`f.toml:2: upstream: must be a list of tables: [[upstream]]`}},
		{"upstream without anything", "[[upstream]]\n", []string{
			`f.toml:1: upstream[0].name: ""; allowed: lower-case letters`,
			`f.toml:1: upstream[0].users: must not be empty; allowed: a list of patterns such as`,
			`f.toml:1: upstream[0].address: ""; allowed: host or host:port`,
		}},
		{"clear to this machine", "[[upstream]]\nname='a'\nusers=['*']\ntls='none'\naddress='[::1]:1143'\n", nil},
		{"clear by explicit word", "[[upstream]]\nname='a'\nusers=['*']\ntls='none'\naddress='10.0.0.1'\nplaintext=true\n", nil},
		{"no mail at all", "[store]\nkind='none'\n[[listen]]\naddress='x:24'\nprotocol='lmtp'\n", []string{
			`f.toml:2: store.kind: "none" needs at least one [[upstream]]`,
			`f.toml:5: listen[0].protocol: this node has nowhere to deliver mail: set lmtp in an [[upstream]], or remove this listener and let the MTA deliver to the backend`,
		}},
		{"cluster of proxies", "[store]\nkind='none'\n[cluster]\nenabled=true\n[[upstream]]\nname='a'\nusers=['*']\naddress='b'\n", nil},
		{"object store of proxies", "[store]\nkind='none'\n[[upstream]]\nname='a'\nusers=['*']\naddress='b'\n[store.s3]\nendpoint='s3'\nbucket='b'\n",
			[]string{`f.toml:8: store.s3.endpoint: needs store.kind = "postgres"`}},
		{"bucket of no object store", "[store.s3]\nbucket = 'mail'\n", []string{`f.toml:1: store.s3.endpoint: must not be empty where there is a bucket or a key`}},
		{"no lanes", "[cluster]\nlanes = []\n", []string{`f.toml:2: cluster.lanes: must name streams, broadcast or both`}},
		{"lanes", "[cluster]\nlanes = ['broadcast', 'tcp', 'broadcast']\nmode = 'interest'\n", []string{
			`f.toml:2: cluster.lanes[1]: "tcp"; allowed: streams, broadcast`,
			`f.toml:2: cluster.lanes[2]: "broadcast" is given twice`,
			`f.toml:3: cluster.mode: "interest" needs the lane streams`,
		}},
		{"mode", "[cluster]\nmode = 'quiet'\n", []string{`f.toml:2: cluster.mode: "quiet"; allowed: broadcast, interest`}},
		{"mailboxes", "[mailboxes]\ndefault = [\n{name='Inbox'},\n{name='A',use='\\Sent'},\n{name='A',use='\\Sent'},{use='\\All'}]\n", []string{
			`f.toml:3: mailboxes.default[0].name: INBOX always exists`,
			`f.toml:5: mailboxes.default[2].name: "A" is given twice`,
			`f.toml:5: mailboxes.default[2].use: "\\Sent" is given twice`,
			`f.toml:5: mailboxes.default[3].name: is missing`,
			`f.toml:5: mailboxes.default[3].use: "\\All"; allowed: \Archive`,
		}},
		{"lines after long strings", "[server]\nhostname = \"\"\"\na # b\n\\\"\"\"\"\nlog_level = 'x'\n", []string{"f.toml:5: server.log_level"}},
		{"listeners with the same address in another form", "[[listen]]\naddress='127.0.0.1:143'\nprotocol='imap'\n[[listen]]\naddress='localhost:143'\nprotocol='lmtp'\n" +
			"[[listen]]\naddress=':24'\nprotocol='lmtp'\n[[listen]]\naddress='[::]:24'\nprotocol='lmtp'\n[[listen]]\naddress='[::1]:143'\nprotocol='imap'\n", []string{
			`f.toml:5: listen[1].address: "localhost:143" is also the address of listen[0]`,
			`f.toml:11: listen[3].address: "[::]:24" is also the address of listen[2]`,
		}},
		{"@ before the default domain", "[auth]\ndefault_domain = '@example.org'\ndetail_separators = '+@'\n", []string{
			`f.toml:2: auth.default_domain: "@example.org"; allowed: a domain without @`,
			`f.toml:3: auth.detail_separators: "+@"; allowed: characters other than @`,
		}},
		{"quoted numbers", "[imap]\nmax_per_user = '17'\ncompress = 'true'\nkeepalive = '0'\nmax_connections = '0'\n", []string{
			`f.toml:5: imap.max_connections: 0; allowed: a whole number, from 1`,
		}},
		{"absent variable", "[server]\nhostname = 'env:STARLING_TEST_ABSENT'\n",
			[]string{"f.toml:2: server.hostname: the environment has no variable STARLING_TEST_ABSENT"}},
		{"absent file", "[server]\nhostname = 'file:/nonexistent/x'\n", []string{"f.toml:2: server.hostname: open /nonexistent/x"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, err := Parse("f.toml", []byte(c.doc))
			var got []string
			if err != nil {
				got = strings.Split(err.Error(), "\n")
			}
			if len(got) != len(c.want) {
				t.Fatalf("got %d faults:\n%s\nwant %d", len(got), strings.Join(got, "\n"), len(c.want))
			}
			for i := range got {
				if !strings.HasPrefix(got[i], c.want[i]) {
					t.Errorf("fault %d: %s\nwant: %s...", i, got[i], c.want[i])
				}
			}
		})
	}
}

func TestValuesFromElsewhere(t *testing.T) {
	path := filepath.Join(t.TempDir(), "name")
	if err := os.WriteFile(path, []byte("mail.example.org\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("T_LIMIT", "1MiB")
	t.Setenv("T_MANY", "17")
	t.Setenv("T_NO", "false")
	t.Setenv("T_SHORT", "3s")
	c, err := Parse("", []byte("server.hostname = 'file:"+path+"'\n[imap]\nappend_limit='env:T_LIMIT'\nmax_per_user='env:T_MANY'\n"+
		"compress='env:T_NO'\nlogin_timeout='env:T_SHORT'\n"))
	if err != nil {
		t.Fatal(err)
	}
	want := Default()
	want.Server.Hostname = "mail.example.org"
	want.IMAP.AppendLimit = 1 << 20
	want.Proxy.AppendLimit = 1 << 20
	want.IMAP.MaxPerUser = 17
	want.IMAP.Compress = false
	want.IMAP.LoginTimeout = 3 * time.Second
	if diff := cmp.Diff(want, c, cmp.Comparer(samePrefix)); diff != "" {
		t.Error(diff)
	}
	t.Setenv("T_MANY", "0")
	if _, err := Parse("", []byte("imap.max_per_user='env:T_MANY'\n")); err == nil || !strings.Contains(err.Error(), "from 1 to") {
		t.Errorf("bounds of a value from the environment: %v", err)
	}
}

// TestDefaultsAreAllowed checks that the tags allow the default values, and that these have no
// other fault.
func TestDefaultsAreAllowed(t *testing.T) {
	c := Default()
	d := decoder{}
	for _, k := range keysOf(t, c) {
		d.bounds(k.path, k.value, k.tag)
	}
	d.check(c)
	if len(d.faults) > 0 {
		t.Error(d.faults)
	}
}

// TestLongSocketPaths: if the path of a socket is too long, Load returns a fault.
func TestLongSocketPaths(t *testing.T) {
	folder := filepath.Join(t.TempDir(), strings.Repeat("x", 100))
	if err := os.Mkdir(folder, 0o700); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(folder, "config.toml")
	if err := os.WriteFile(path, []byte("[server]\ndata_dir = 'mail'\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	_, err := Load(path)
	faults, ok := err.(Faults)
	if !ok || len(faults) != 2 || faults[0].Key != "listen[2].address" || faults[1].Key != "server.control_socket" || faults[1].Line != 1 {
		t.Error(err)
	}
}

func TestLoadResolvesPaths(t *testing.T) {
	folder := t.TempDir()
	path := filepath.Join(folder, "config.toml")
	if err := os.WriteFile(path, []byte("server.data_dir = 'mail'\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	c, err := Load(path)
	if err != nil {
		t.Fatal(err)
	}
	data := filepath.Join(folder, "mail")
	for _, p := range [][2]string{
		{c.Server.DataDir, data},
		{c.Server.ControlSocket, filepath.Join(data, "control.sock")},
		{c.TLS.Certificates[0].Key, filepath.Join(data, "tls.key")},
		{c.Listen[2].Address, "unix:" + filepath.Join(data, "lmtp.sock")},
	} {
		if p[0] != p[1] {
			t.Errorf("%s, want %s", p[0], p[1])
		}
	}
	if _, err := Load(filepath.Join(folder, "absent")); err == nil || !strings.HasSuffix(err.Error(), "absent: no such file or directory") {
		t.Error(err)
	}
}

// TestReleasedKeys checks that configurations for the released versions still work. It reads the
// example files of these versions, which have every key.
func TestReleasedKeys(t *testing.T) {
	files, err := filepath.Glob("testdata/released*.toml")
	if err != nil || len(files) == 0 {
		t.Fatalf("no configurations: %v", err)
	}
	for _, file := range files {
		doc, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := Parse(file, doc); err != nil {
			t.Error(err)
		}
	}
}

// TestSASLListener checks that mail servers can verify logins by a Unix socket and by TCP.
func TestSASLListener(t *testing.T) {
	const listen = "[tls]\ncertificates = []\n[[listen]]\nprotocol = 'sasl'\naddress = "
	for _, address := range []string{"'unix:auth'\nsocket_mode = '0660'", "'127.0.0.1:12345'\n[sasl]\ntrusted = ['192.0.2.7/32']"} {
		if _, err := Parse("f.toml", []byte(listen+address)); err != nil {
			t.Error(err)
		}
	}
}

// TestClusterFromEnvironment: a list may come from one variable, and an advertised address may lack
// its port.
func TestClusterFromEnvironment(t *testing.T) {
	t.Setenv("T_JOIN", "a.example, b.example:7000,srv:c.example")
	for ip, want := range map[string]string{"10.1.2.3": "10.1.2.3:7000 10.1.2.3:7947", "fd00::1": "[fd00::1]:7000 [fd00::1]:7947", "10.1.2.3:9": "10.1.2.3:9 10.1.2.3:9"} {
		t.Setenv("T_IP", ip)
		c, err := Parse("", []byte("[cluster]\ngossip='0.0.0.0:7000'\njoin='env:T_JOIN'\nadvertise_gossip='env:T_IP'\nadvertise_stream='env:T_IP'\n"))
		if err != nil {
			t.Fatal(err)
		}
		if got := c.Cluster.AdvertiseGossip + " " + c.Cluster.AdvertiseStream; got != want {
			t.Errorf("%s: advertises %s, want %s", ip, got, want)
		}
		if diff := cmp.Diff([]string{"a.example", "b.example:7000", "srv:c.example"}, c.Cluster.Join); diff != "" {
			t.Error(diff)
		}
	}
	for _, doc := range []string{"cluster.join='a.example'", "cluster.advertise_gossip='0.0.0.0'", "listen='env:T_JOIN'", "admin.trusted='env:T_JOIN'"} {
		if _, err := Parse("", []byte(doc)); err == nil {
			t.Errorf("%s is accepted", doc)
		}
	}
}

// TestShutdownTimeout: only a value in the file limits the grace period.
func TestShutdownTimeout(t *testing.T) {
	for doc, want := range map[string][2]time.Duration{
		"":                               {0, 5 * time.Second},
		"server.shutdown_timeout = '5s'": {5 * time.Second, 5 * time.Second},
		"server.shutdown_timeout = '1m'": {time.Minute, time.Minute},
	} {
		c, err := Parse("", []byte(doc))
		if err != nil {
			t.Fatal(err)
		}
		if got := [2]time.Duration{c.Server.ShutdownLimit, c.Server.ShutdownTimeout}; got != want {
			t.Errorf("%q: got %v, want %v", doc, got, want)
		}
	}
}
