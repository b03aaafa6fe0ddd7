//go:build unix

package e2e

import (
	"bufio"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-imap/v2/imapclient"

	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/node"
)

// A notice is an event as a receiver reads it.
type notice struct {
	ID, Kind, User, Mailbox, Added, Error string
	UIDValidity                           uint32
	Truncated                             bool
	Message                               map[string]any
}

func (n notice) subject() string {
	subject, _ := n.Message["subject"].(string)
	return subject
}

// A noticeLog receives the events of a webhook, and keeps each once.
type noticeLog struct {
	url  string
	mu   sync.Mutex
	list []notice
	ids  map[string]bool
	// While stalled is set, truncated events get 503.
	stalled atomic.Bool
}

// newNoticeLog listens on a host.
func newNoticeLog(t *testing.T, host string) *noticeLog {
	t.Helper()
	ln, err := net.Listen("tcp", host+":0")
	if err != nil {
		t.Fatal(err)
	}
	l := &noticeLog{url: "http://" + ln.Addr().String(), ids: map[string]bool{}}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var n notice
		if json.NewDecoder(r.Body).Decode(&n) != nil {
			w.WriteHeader(http.StatusBadRequest) // the node was killed
			return
		}
		if n.Truncated && l.stalled.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		if !l.ids[n.ID] {
			l.ids[n.ID], l.list = true, append(l.list, n)
		}
	})}
	go server.Serve(ln)
	t.Cleanup(func() { server.Close() })
	return l
}

// table returns the settings of the webhook.
func (l *noticeLog) table(describe bool, kinds ...string) map[string]any {
	return map[string]any{"url": l.url, "insecure": true, "secret": "whsec_" + base64.StdEncoding.EncodeToString(hookKey),
		"describe": describe, "kinds": kinds, "wait_for_receiver": true}
}

func (l *noticeLog) matching(match func(notice) bool) []notice {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(l.list), func(n notice) bool { return !match(n) })
}

// await waits for count matching events, and returns the last one.
func (l *noticeLog) await(t *testing.T, count int, what string, match func(notice) bool) notice {
	t.Helper()
	within(t, soon, what, func() bool { return len(l.matching(match)) >= count })
	return l.matching(match)[count-1]
}

func (l *noticeLog) awaitKind(t *testing.T, count int, kind string) notice {
	t.Helper()
	return l.await(t, count, fmt.Sprint(count, " times ", kind), func(n notice) bool { return n.Kind == kind })
}

func (l *noticeLog) awaitMail(t *testing.T, box, subject string) notice {
	t.Helper()
	return l.await(t, 1, subject+" in "+box, func(n notice) bool { return n.Mailbox == box && n.subject() == subject })
}

// added lists the events about new messages, sorted.
func (l *noticeLog) added() (list []string) {
	for _, n := range l.matching(func(n notice) bool { return n.Added != "" }) {
		list = append(list, strings.TrimSpace(n.Mailbox+" "+n.Added+" "+n.subject()))
	}
	slices.Sort(list)
	return list
}

func deliverAt(t *testing.T, addr, to, text string) {
	t.Helper()
	l, err := dialLMTP(addr)
	if err == nil {
		defer l.Close()
		err = l.deliverTo(to, text)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func loginAt(t *testing.T, addr, name string) *imapclient.Client {
	t.Helper()
	c, err := imapclient.DialInsecure(addr, nil)
	if err == nil {
		t.Cleanup(func() { c.Close() })
		err = c.Login(name, password).Wait()
	}
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func metricsOf(t *testing.T, addr string) string {
	t.Helper()
	resp, err := http.Get("http://" + addr + "/metrics")
	must(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	must(t, err)
	return string(text)
}

// reconfigure replaces a text in the configuration of a running node.
func reconfigure(t *testing.T, n *node.Node, old, replacement string) {
	t.Helper()
	text, err := os.ReadFile(n.ConfigFile)
	must(t, err)
	if !strings.Contains(string(text), old) {
		t.Fatalf("no %s in\n%s", old, text)
	}
	must(t, os.WriteFile(n.ConfigFile, []byte(strings.Replace(string(text), old, replacement, 1)), 0o600))
	must(t, n.Signal(syscall.SIGHUP))
}

const describedMail = "From: =?utf-8?q?Gr=C3=A4ce?= <grace@example.org>\r\nTo: team: ada@example.org, Bob <bob@example.org>;\r\nCc: eve@example.org\r\n" +
	"Subject: =?utf-8?q?Pl=C3=A4ne_\"1\"?=\r\nDate: Mon, 23 Nov 2026 10:00:00 +0100\r\nMessage-ID: <plans@e2e.example>\r\nMIME-Version: 1.0\r\n" +
	"Content-Type: multipart/mixed; boundary=b\r\n\r\n--b\r\nContent-Type: text/html\r\n\r\n<p>See the <b>plans</b>.\r\n" +
	"--b\r\nContent-Type: application/pdf\r\nContent-Disposition: attachment; filename*=utf-8''Pl%C3%A4ne.pdf\r\n\r\n12345\r\n--b--\r\n"

// TestDescribe: a mail has the same description in the own store, in a watched mailbox of an upstream,
// and in one that only a client has open. A copy has not arrived. Other webhooks get no description.
func TestDescribe(t *testing.T) {
	t.Parallel()
	const local, watched, open = "ada@example.net", "bob@example.org", "cy@example.org"
	d := startUpstream(t, dovecot.Config{Services: true, Master: "master"}, "bob", "cy")
	described, plain, all := newNoticeLog(t, "127.0.0.1"), newNoticeLog(t, "127.0.0.1"), newNoticeLog(t, "127.0.0.1")
	n := nodeBefore(t, d, node.Settings{
		"webhook": {"described": described.table(true, "messages.added", "watch"), "plain": plain.table(false, "messages.added"), "all": all.table(false, "messages")},
		"watch":   {"": map[string]any{"users": []string{watched}, "mailboxes": []string{"INBOX", "Work/2026"}, "password": password}},
	}, map[string]any{"address": d.IMAP, "tls": "none", "ca_file": "", "server_name": "", "lmtp": d.LMTP})
	must(t, loginAt(t, d.IMAP, "bob").Create("Work.2026", nil).Wait())
	serve(t, n)
	must(t, n.AddUser(t.Context(), local, password))
	described.awaitKind(t, 1, "watch.started")
	var want map[string]any
	must(t, json.Unmarshal([]byte(`{"uid": 1, "arrived": true, "from": {"name": "Gräce", "address": "grace@example.org"},
		"to": [{"address": "ada@example.org"}, {"name": "Bob", "address": "bob@example.org"}], "cc": [{"address": "eve@example.org"}],
		"subject": "Pläne \"1\"", "date": "2026-11-23T10:00:00+01:00", "message_id": "plans@e2e.example", "preview": "See the plans.",
		"attachments": [{"name": "Pläne.pdf", "type": "application/pdf", "size": 5}]}`), &want))
	for _, name := range []string{local, watched, open} {
		c := loginAt(t, n.IMAP, name)
		if name != watched {
			must(t, c.Create("Work/2026", nil).Wait())
		}
		_, err := c.Select("INBOX", nil).Wait()
		must(t, err)
		if name == open { // earlier mail is part of the mailbox's first state
			all.await(t, 1, "the node follows the mailbox", func(n notice) bool { return n.User == open && n.Truncated })
		}
		deliverAt(t, n.LMTP, name, describedMail)
		got := described.await(t, 1, name, func(n notice) bool { return n.User == name && n.Message != nil }).Message
		size, _ := got["size"].(float64)
		received := got["received"]
		delete(got, "size")
		if delete(got, "received"); !reflect.DeepEqual(got, want) || int(size) < len(describedMail) || received == nil {
			t.Errorf("%s: size %v, received %v, %v\nwant %v", name, size, received, got, want)
		}
		if name == open {
			continue // a copy within seconds counts as arrived here
		}
		must(t, c.Noop().Wait())
		_, err = c.Copy(imap.UIDSetNum(1), "Work/2026").Wait()
		must(t, err)
		copied := described.await(t, 1, "the copy of "+name, func(n notice) bool { return n.User == name && n.Mailbox == "Work/2026" })
		if copied.Message["arrived"] != false || copied.subject() != want["subject"] {
			t.Errorf("%s: the copy is %v", name, copied.Message)
		}
	}
	plain.await(t, 5, "the other webhook", func(n notice) bool { return n.Added != "" })
	if got, want := plain.added(), []string{"INBOX 1", "INBOX 1", "INBOX 1", "Work/2026 1", "Work/2026 1"}; !slices.Equal(got, want) || len(described.added()) != 5 {
		t.Errorf("%q, want %q; described: %q", got, want, described.added())
	}
}

// TestWatch follows the life of a watch on one node.
func TestWatch(t *testing.T) {
	t.Parallel()
	d := startUpstream(t, dovecot.Config{Services: true, Master: "master"}, "ada", "bob")
	log, admin := newNoticeLog(t, "127.0.0.1"), freeOn(t, 1)
	list := write(t, t.TempDir(), "users", user+":{PLAIN}unused\nlocal@example.net:{PLAIN}unused\n")
	n := nodeBefore(t, d, node.Settings{
		"admin":   {"listen": admin},
		"events":  {"watch_interval": "1d"},
		"auth":    {"source": []map[string]any{{"name": "staff", "kind": "passwd-file", "file": list}}},
		"webhook": {"all": log.table(true, "messages.added", "watch")},
		"watch": {"1": map[string]any{"source": "staff"},
			"2": map[string]any{"users": []string{"Bob@example.org"}, "password": "wrong"}},
	}, map[string]any{"login": "master", "master_user": "master", "master_password": password, "master_style": "separator"})
	status := func() string {
		out, err := n.Run(t.Context(), "", "events", "watches")
		must(t, err)
		return out
	}
	deliverAt(t, d.LMTP, "ada", mail("old"))
	serve(t, n)
	log.awaitKind(t, 1, "watch.started")

	// A refused password is an event, a line and a metric, until a reload brings the right one.
	if e := log.awaitKind(t, 1, "watch.failed"); e.User != "bob@example.org" || !strings.Contains(status(), e.Error) || !strings.Contains(e.Error, "password") {
		t.Errorf("%+v\n%s", e, status())
	}
	within(t, soon, "the metric", func() bool { return strings.Contains(metricsOf(t, admin), "\nstarling_watch_failing 1\n") })
	deliverAt(t, d.LMTP, "bob", mail("for bob"))
	deliverAt(t, d.LMTP, "ada", mail("first")) // only IDLE can show it
	log.awaitMail(t, "INBOX", "first")

	// A client shares the watcher, and causes no second event.
	client := idling(t, n, false)
	deliverAt(t, d.LMTP, "ada", mail("second"))
	client.hear(t, "* 3 EXISTS", "")
	log.awaitMail(t, "INBOX", "second")
	if m := metricsOf(t, admin); !strings.Contains(m, `starling_upstream_connections{state="watching",upstream="dovecot"} 1`+"\n") {
		t.Errorf("not one watcher:\n%s", m)
	}
	client.Close()

	reconfigure(t, n, `"wrong"`, fmt.Sprintf("%q", password))
	log.awaitKind(t, 2, "watch.started")

	// Mail arrives while the node is dead, and after Dovecot has ended the connections.
	n.Kill()
	deliverAt(t, d.LMTP, "ada", mail("third"))
	must(t, n.Start(t.Context()))
	log.awaitMail(t, "INBOX", "third")
	_, _ = d.Doveadm(t.Context(), "", "kick", "ada") // fails if the node has not connected again yet
	deliverAt(t, d.LMTP, "ada", mail("fourth"))
	before := log.awaitMail(t, "INBOX", "fourth")

	// After a new UIDVALIDITY, the watch goes on without repeating the old mail.
	_, err := d.Doveadm(t.Context(), "", "mailbox", "update", "-u", "ada", "--uid-validity", fmt.Sprint(before.UIDValidity+7), "INBOX")
	must(t, err)
	_, _ = d.Doveadm(t.Context(), "", "kick", "ada")
	if e := log.awaitKind(t, 1, "watch.reset"); e.Mailbox != "INBOX" || e.UIDValidity != before.UIDValidity+7 {
		t.Errorf("%+v", e)
	}
	deliverAt(t, d.LMTP, "ada", mail("fifth"))
	log.awaitMail(t, "INBOX", "fifth")

	// A user who leaves the source is forgotten.
	write(t, filepath.Dir(list), "users", "local@example.net:{PLAIN}unused\n")
	must(t, n.Signal(syscall.SIGHUP))
	within(t, soon, "the watch ends", func() bool {
		return !strings.Contains(status(), user) && strings.Contains(metricsOf(t, admin), "\nstarling_watch_connections 3\n")
	})
	got := slices.DeleteFunc(log.added(), func(s string) bool { return s == "INBOX 1 for bob" }) // old if it came in the second of the start
	if want := []string{"INBOX 2 first", "INBOX 3 second", "INBOX 4 third", "INBOX 5 fourth", "INBOX 6 fifth"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}

// TestWatchAfterStop: a change that has waited for a webhook through a restart repeats no mail, even if
// the list of watched users takes long to read. A message that Dovecot cannot read holds up no other.
func TestWatchAfterStop(t *testing.T) {
	t.Parallel()
	d, log := startUpstream(t, dovecot.Config{Services: true}, "ada"), newNoticeLog(t, "127.0.0.1")
	slow, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer slow.Close()
	go func() {
		for c, err := slow.Accept(); err == nil; c, err = slow.Accept() {
			time.AfterFunc(500*time.Millisecond, func() { c.Close() })
		}
	}()
	n := nodeBefore(t, d, node.Settings{
		"events": {"watch_interval": "1d", "retry_base": "50ms", "retry_max": "100ms"},
		"auth": {"source": []map[string]any{{"name": "slow", "kind": "ldap", "url": "ldap://" + slow.Addr().String(),
			"base": "dc=example", "filter": "(mail={user})", "name_attribute": "mail"}}},
		"webhook": {"all": log.table(true, "messages")},
		"watch": {"1": map[string]any{"users": []string{user}, "password": password},
			"2": map[string]any{"source": "slow", "query": "(mail=*)", "password": password}},
	}, nil)
	following := func(n notice) bool { return n.Truncated }
	log.stalled.Store(true) // so the later changes of the mailbox wait
	serve(t, n)
	log.await(t, 1, "the mailbox is followed", following)
	deliverAt(t, d.LMTP, "ada", mail("first"))
	log.awaitMail(t, "INBOX", "first")
	must(t, n.Close())

	for _, subject := range []string{"second", "damaged", "fourth"} {
		deliverAt(t, d.LMTP, "ada", mail(subject))
	}
	files, err := filepath.Glob(filepath.Join(d.Mail("ada"), "*", "*,S=*"))
	must(t, err)
	for _, file := range files {
		if text, _ := os.ReadFile(file); strings.Contains(string(text), "damaged") {
			must(t, os.Chmod(file, 0))
		}
	}
	log.stalled.Store(false)
	must(t, n.Start(t.Context()))
	log.await(t, 2, "the mailbox is followed again", following)
	log.awaitMail(t, "INBOX", "fourth")
	if got, want := log.added(), []string{"INBOX 1 first", "INBOX 2 second", "INBOX 3", "INBOX 4 fourth"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}

// TestWatchRouted: watches reach the server that a lookup names, also under two names of one account,
// and follow a user from one server of a pool to another. With connections, only IDLE can show the mail.
func TestWatchRouted(t *testing.T) {
	t.Parallel()
	if os.Getuid() != 0 {
		t.Skip("Dovecot must be started by root")
	}
	shared, err := os.MkdirTemp("", "pool") // other users cannot enter the parents of t.TempDir
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(shared) })
	must(t, os.Chmod(shared, 0o755))
	const alias, pooled = "orders@example.org", "bob@pool.example"
	var servers []*dovecot.Server
	for range 2 {
		servers = append(servers, startUpstream(t, dovecot.Config{Services: true, Master: "master", NoSync: true, Folder: filepath.Join(shared, "mail")}, "ada", "bob"))
	}
	upstream := func(keys map[string]any) map[string]any {
		maps.Copy(keys, map[string]any{"tls": "none", "strip_domain": true, "login": "master", "master_user": "master", "master_password": password})
		return keys
	}
	place := ":::::::proxy=y nopassword=y host=127.0.0.1 port=" + port(servers[0].IMAP)
	places := write(t, t.TempDir(), "places", user+place+"\n"+alias+place+" user="+user+"\n")
	for _, events := range []map[string]any{{"watch_interval": "1d"}, {"watch_interval": "1s", "watch_connections": 0}} {
		log := newNoticeLog(t, "127.0.0.1")
		n, err := node.New(binary, t.TempDir(), node.Settings{
			"events": events,
			"auth":   {"default_domain": "example.org", "source": []map[string]any{{"name": "places", "kind": "passwd-file", "file": places}}},
			"upstream": {
				"found": upstream(map[string]any{"lookup": "places", "users": []string{"*@example.org"}}),
				"pool":  upstream(map[string]any{"servers": []string{servers[0].IMAP, servers[1].IMAP}, "users": []string{"*@pool.example"}})},
			"webhook": {"all": log.table(true, "messages.added", "watch")},
			"watch":   {"": map[string]any{"users": []string{user, alias, pooled}}},
		})
		must(t, err)
		serve(t, n)
		log.awaitKind(t, 3, "watch.started")
		deliverAt(t, servers[0].LMTP, "ada", mail("looked up"))
		within(t, soon, "both names have the mail", func() bool {
			return strings.Count(administer(t, n, "", "events", "watches", "--json"), "last_mail") == 2
		})
		log.awaitMail(t, "INBOX", "looked up")
		for _, d := range servers {
			administer(t, n, "", "upstream", "move", pooled, d.IMAP)
			deliverAt(t, d.LMTP, "bob", mail("at "+port(d.IMAP)))
			log.awaitMail(t, "INBOX", "at "+port(d.IMAP))
		}
		must(t, n.Close())
	}
}

// annotate makes Dovecot's OX driver report the deliveries of a user under the name that Starling has.
func annotate(t *testing.T, d *dovecot.Server, there, here string) {
	t.Helper()
	_, err := d.Doveadm(t.Context(), "", "mailbox", "metadata", "set", "-u", there, "-s", "", "/private/vendor/vendor.dovecot/http-notify", "user="+here)
	must(t, err)
}

// TestWatchHints: without IDLE and comparisons, mail is reported after a hint of Dovecot or of
// Starling's LMTP. No connection remains.
func TestWatchHints(t *testing.T) {
	t.Parallel()
	log, admin := newNoticeLog(t, "127.0.0.1"), freeOn(t, 1)
	d := startUpstream(t, dovecot.Config{Services: true, Metadata: true, Master: "master", Hints: "http://" + admin + "/hint"}, "ada", "bob")
	annotate(t, d, "ada", user)
	n := nodeBefore(t, d, node.Settings{
		"admin":   {"listen": admin},
		"events":  {"watch_interval": "1d", "watch_connections": 0},
		"webhook": {"all": log.table(true)},
		"watch":   {"": map[string]any{"users": []string{user, "bob@example.org"}}},
	}, map[string]any{"address": d.IMAP, "tls": "none", "ca_file": "", "server_name": "", "lmtp": d.LMTP, "login": "master", "master_user": "master", "master_password": password})
	serve(t, n)
	log.awaitKind(t, 2, "watch.started")
	deliverAt(t, d.LMTP, "ada", mail("by OX"))
	log.awaitMail(t, "INBOX", "by OX")
	deliverAt(t, n.LMTP, "bob@example.org", mail("by LMTP"))
	log.awaitMail(t, "INBOX", "by LMTP")
	within(t, soon, "all connections have ended", func() bool {
		who, err := d.Doveadm(t.Context(), "", "who")
		return err == nil && !strings.Contains(who, "imap")
	})
}

// TestWatchCommand: imapd watch prints new mail, and continues where it stopped.
func TestWatchCommand(t *testing.T) {
	t.Parallel()
	d, dir := startUpstream(t, dovecot.Config{Services: true}, "ada"), t.TempDir()
	command := func(secret string, more ...string) *exec.Cmd {
		return exec.CommandContext(t.Context(), binary, append([]string{"watch", "--upstream", d.IMAPS, "--ca-file", d.CertFile, "--tls-name", "localhost", "--user", "ada",
			"--password-file", write(t, dir, "password", secret), "--state", filepath.Join(dir, "state"), "--interval", "1h"}, more...)...)
	}
	session := func(live string, want ...string) {
		t.Helper()
		cmd := command(password)
		stdout, err := cmd.StdoutPipe()
		must(t, err)
		stderr, err := cmd.StderrPipe()
		must(t, err)
		must(t, cmd.Start())
		if line, _ := bufio.NewReader(stderr).ReadString('\n'); line != "watching INBOX\n" {
			t.Fatalf("standard error has %q", line)
		}
		deliverAt(t, d.LMTP, "ada", mail(live))
		var got []string
		for lines := json.NewDecoder(stdout); ; {
			var n notice
			if lines.Decode(&n) != nil {
				break
			}
			if got = append(got, n.subject()); n.subject() == live {
				must(t, cmd.Process.Signal(os.Interrupt))
			}
		}
		if err := cmd.Wait(); err != nil || !slices.Equal(got, want) {
			t.Errorf("%v: %q, want %q", err, got, want)
		}
	}
	deliverAt(t, d.LMTP, "ada", mail("old"))
	session("first", "first")
	deliverAt(t, d.LMTP, "ada", mail("meanwhile"))
	session("second", "meanwhile", "second")
	for _, c := range []struct {
		secret, want string
		args         []string
	}{
		{"wrong", "invalid user name or password", nil},
		{password, `mailbox "Nowhere"`, []string{"--mailbox", "Nowhere"}},
		{password, "is not the state of bob", []string{"--user", "bob"}},
	} {
		if out, err := command(c.secret, c.args...).CombinedOutput(); err == nil || !strings.Contains(string(out), c.want) {
			t.Errorf("%v: %v: %s", c.args, err, out)
		}
	}
}

// TestWatchToken: a watch logs in with a token from the credentials in token_file. It reports that
// the provider refuses them, and recovers.
func TestWatchToken(t *testing.T) {
	t.Parallel()
	var granted atomic.Bool
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		switch {
		case r.URL.Path == "/introspect":
			fmt.Fprintf(w, `{"active": %t, "client_id": "web", "email": %q, "email_verified": true, "scope": "email"}`, r.FormValue("token") == "fresh", user)
		case granted.Load():
			fmt.Fprint(w, `{"access_token": "fresh", "token_type": "Bearer", "expires_in": 3600}`)
		default:
			http.Error(w, `{"error": "invalid_client"}`, http.StatusUnauthorized)
		}
	}))
	defer provider.Close()
	server := startNode(t, node.Settings{"auth": {"oauth": map[string]any{"issuer": provider.URL, "clients": []string{"web"},
		"introspection": provider.URL + "/introspect", "client_id": "web", "client_secret": "secret"}}})
	log := newNoticeLog(t, "127.0.0.1")
	n, err := node.New(binary, t.TempDir(), node.Settings{
		"events":   {"watch_interval": "1s"},
		"upstream": {"server": map[string]any{"address": server.IMAP, "tls": "none", "users": []string{"*"}}},
		"webhook":  {"all": log.table(true)},
		"watch": {"": map[string]any{"users": []string{user}, "token_file": write(t, t.TempDir(), "token.json",
			fmt.Sprintf(`{"token_url": %q, "client_id": "web", "client_secret": "secret"}`, provider.URL))}},
	})
	must(t, err)
	serve(t, n)
	if e := log.awaitKind(t, 1, "watch.failed"); !strings.Contains(e.Error, "invalid_client") {
		t.Errorf("%+v", e)
	}
	granted.Store(true)
	log.awaitKind(t, 1, "watch.started")
	deliverAt(t, server.LMTP, user, mail("by token"))
	log.awaitMail(t, "INBOX", "by token")
}
