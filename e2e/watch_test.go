//go:build unix

package e2e

import (
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/node"
)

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
	awaitReady(t, admin, http.StatusOK, "ready") // a node that starts refuses hints
	deliverAt(t, d.LMTP, "ada", mail("by OX"))
	log.awaitMail(t, "INBOX", "by OX")
	deliverAt(t, n.LMTP, "bob@example.org", mail("by LMTP"))
	log.awaitMail(t, "INBOX", "by LMTP")
	within(t, soon, "all connections have ended", func() bool {
		who, err := d.Doveadm(t.Context(), "", "who")
		return err == nil && !strings.Contains(who, "imap")
	})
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
