//go:build unix

package newmail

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

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/node"
)

// TestWatch follows the life of a watch on one node.
func TestWatch(t *testing.T) {
	t.Parallel()
	d := e2e.StartDovecot(t, dovecot.Config{Services: true, Master: "master"}, "ada", "bob")
	log, admin := e2e.NewNoticeLog(t, "127.0.0.1"), e2e.FreeOn(t, 1)
	list := e2e.WriteFile(t, t.TempDir(), "users", e2e.User+":{PLAIN}unused\nlocal@example.net:{PLAIN}unused\n")
	n := e2e.NewProxyNode(t, d, node.Settings{
		"admin":   {"listen": admin},
		"events":  {"watch_interval": "1d"},
		"auth":    {"source": []map[string]any{{"name": "staff", "kind": "passwd-file", "file": list}}},
		"webhook": {"all": log.Table(true, "messages.added", "watch")},
		"watch": {"1": map[string]any{"source": "staff"},
			"2": map[string]any{"users": []string{"Bob@example.org"}, "password": "wrong"}},
	}, map[string]any{"login": "master", "master_user": "master", "master_password": e2e.Password, "master_style": "separator"})
	status := func() string {
		out, err := n.Run(t.Context(), "", "events", "watches")
		e2e.Must(t, err)
		return out
	}
	e2e.DeliverAt(t, d.LMTP, "ada", e2e.Mail("old"))
	e2e.Serve(t, n)
	log.AwaitKind(t, 1, "watch.started")

	// A refused password is an event, a line and a metric, until a reload brings the right one.
	if e := log.AwaitKind(t, 1, "watch.failed"); e.User != "bob@example.org" || !strings.Contains(status(), e.Error) || !strings.Contains(e.Error, "password") {
		t.Errorf("%+v\n%s", e, status())
	}
	e2e.Within(t, e2e.Soon, "the metric", func() bool { return strings.Contains(e2e.MetricsOf(t, admin), "\nstarling_watch_failing 1\n") })
	e2e.DeliverAt(t, d.LMTP, "bob", e2e.Mail("for bob"))
	e2e.DeliverAt(t, d.LMTP, "ada", e2e.Mail("first")) // only IDLE can show it
	log.AwaitMail(t, "INBOX", "first")

	// A client has its own credential, and so its own watcher, but causes no second event.
	client := e2e.Idling(t, n, false)
	e2e.DeliverAt(t, d.LMTP, "ada", e2e.Mail("second"))
	client.Hear(t, "* 3 EXISTS", "")
	log.AwaitMail(t, "INBOX", "second")
	e2e.Within(t, e2e.Soon, "two watchers", func() bool {
		return strings.Contains(e2e.MetricsOf(t, admin), `starling_upstream_connections{state="watching",upstream="dovecot"} 2`+"\n")
	})
	client.Close()

	e2e.Reconfigure(t, n, `"wrong"`, fmt.Sprintf("%q", e2e.Password))
	log.AwaitKind(t, 2, "watch.started")

	// Mail arrives while the node is dead, and after Dovecot has ended the connections.
	n.Kill()
	e2e.DeliverAt(t, d.LMTP, "ada", e2e.Mail("third"))
	e2e.Must(t, n.Start(t.Context()))
	log.AwaitMail(t, "INBOX", "third")
	_, _ = d.Doveadm(t.Context(), "", "kick", "ada") // fails if the node has not connected again yet
	e2e.DeliverAt(t, d.LMTP, "ada", e2e.Mail("fourth"))
	before := log.AwaitMail(t, "INBOX", "fourth")

	// After a new UIDVALIDITY, the watch goes on without repeating the old mail.
	_, err := d.Doveadm(t.Context(), "", "mailbox", "update", "-u", "ada", "--uid-validity", fmt.Sprint(before.UIDValidity+7), "INBOX")
	e2e.Must(t, err)
	_, _ = d.Doveadm(t.Context(), "", "kick", "ada")
	if e := log.AwaitKind(t, 1, "watch.reset"); e.Mailbox != "INBOX" || e.UIDValidity != before.UIDValidity+7 {
		t.Errorf("%+v", e)
	}
	e2e.DeliverAt(t, d.LMTP, "ada", e2e.Mail("fifth"))
	log.AwaitMail(t, "INBOX", "fifth")

	// A user who leaves the source is forgotten.
	e2e.WriteFile(t, filepath.Dir(list), "users", "local@example.net:{PLAIN}unused\n")
	e2e.Must(t, n.Signal(syscall.SIGHUP))
	e2e.Within(t, e2e.Soon, "the watch ends", func() bool {
		return !strings.Contains(status(), e2e.User) && strings.Contains(e2e.MetricsOf(t, admin), "\nstarling_watch_connections 3\n")
	})
	got := slices.DeleteFunc(log.Added(), func(s string) bool { return s == "INBOX 1 for bob" }) // old if it came in the second of the start
	if want := []string{"INBOX 2 first", "INBOX 3 second", "INBOX 4 third", "INBOX 5 fourth", "INBOX 6 fifth"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}

// TestWatchAfterStop: a change that has waited for a webhook through a restart repeats no mail, even if
// the list of watched users takes long to read. A message that Dovecot cannot read holds up no other.
func TestWatchAfterStop(t *testing.T) {
	t.Parallel()
	d, log := e2e.StartDovecot(t, dovecot.Config{Services: true}, "ada"), e2e.NewNoticeLog(t, "127.0.0.1")
	slow, err := net.Listen("tcp", "127.0.0.1:0")
	e2e.Must(t, err)
	defer slow.Close()
	go func() {
		for c, err := slow.Accept(); err == nil; c, err = slow.Accept() {
			time.AfterFunc(500*time.Millisecond, func() { c.Close() })
		}
	}()
	n := e2e.NewProxyNode(t, d, node.Settings{
		"events": {"watch_interval": "1d", "retry_base": "50ms", "retry_max": "100ms"},
		"auth": {"source": []map[string]any{{"name": "slow", "kind": "ldap", "url": "ldap://" + slow.Addr().String(),
			"base": "dc=example", "filter": "(mail={user})", "name_attribute": "mail"}}},
		"webhook": {"all": log.Table(true, "messages")},
		"watch": {"1": map[string]any{"users": []string{e2e.User}, "password": e2e.Password},
			"2": map[string]any{"source": "slow", "query": "(mail=*)", "password": e2e.Password}},
	}, nil)
	following := func(n e2e.Notice) bool { return n.Truncated }
	log.Stalled.Store(true) // so the later changes of the mailbox wait
	e2e.Serve(t, n)
	log.Await(t, 1, "the mailbox is followed", following)
	e2e.DeliverAt(t, d.LMTP, "ada", e2e.Mail("first"))
	log.AwaitMail(t, "INBOX", "first")
	e2e.Must(t, n.Close())

	for _, subject := range []string{"second", "damaged", "fourth"} {
		e2e.DeliverAt(t, d.LMTP, "ada", e2e.Mail(subject))
	}
	files, err := filepath.Glob(filepath.Join(d.Mail("ada"), "*", "*,S=*"))
	e2e.Must(t, err)
	for _, file := range files {
		if text, _ := os.ReadFile(file); strings.Contains(string(text), "damaged") {
			e2e.Must(t, os.Chmod(file, 0))
		}
	}
	log.Stalled.Store(false)
	e2e.Must(t, n.Start(t.Context()))
	log.Await(t, 2, "the mailbox is followed again", following)
	log.AwaitMail(t, "INBOX", "fourth")
	if got, want := log.Added(), []string{"INBOX 1 first", "INBOX 2 second", "INBOX 3", "INBOX 4 fourth"}; !slices.Equal(got, want) {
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
	e2e.Must(t, err)
	t.Cleanup(func() { os.RemoveAll(shared) })
	e2e.Must(t, os.Chmod(shared, 0o755))
	const alias, pooled = "orders@example.org", "bob@pool.example"
	var servers []*dovecot.Server
	for range 2 {
		servers = append(servers, e2e.StartDovecot(t, dovecot.Config{Services: true, Master: "master", NoSync: true, Folder: filepath.Join(shared, "mail")}, "ada", "bob"))
	}
	upstream := func(keys map[string]any) map[string]any {
		maps.Copy(keys, map[string]any{"tls": "none", "strip_domain": true, "login": "master", "master_user": "master", "master_password": e2e.Password})
		return keys
	}
	place := ":::::::proxy=y nopassword=y host=127.0.0.1 port=" + e2e.Port(servers[0].IMAP)
	places := e2e.WriteFile(t, t.TempDir(), "places", e2e.User+place+"\n"+alias+place+" user="+e2e.User+"\n")
	for _, events := range []map[string]any{{"watch_interval": "1d"}, {"watch_interval": "1s", "watch_connections": 0}} {
		log := e2e.NewNoticeLog(t, "127.0.0.1")
		n, err := node.New(e2e.Binary, t.TempDir(), node.Settings{
			"events": events,
			"auth":   {"default_domain": "example.org", "source": []map[string]any{{"name": "places", "kind": "passwd-file", "file": places}}},
			"upstream": {
				"found": upstream(map[string]any{"lookup": "places", "users": []string{"*@example.org"}}),
				"pool":  upstream(map[string]any{"servers": []string{servers[0].IMAP, servers[1].IMAP}, "users": []string{"*@pool.example"}})},
			"webhook": {"all": log.Table(true, "messages.added", "watch")},
			"watch":   {"": map[string]any{"users": []string{e2e.User, alias, pooled}}},
		})
		e2e.Must(t, err)
		e2e.Serve(t, n)
		log.AwaitKind(t, 3, "watch.started")
		e2e.DeliverAt(t, servers[0].LMTP, "ada", e2e.Mail("looked up"))
		e2e.Within(t, e2e.Soon, "both names have the mail", func() bool {
			return strings.Count(e2e.Administer(t, n, "", "events", "watches", "--json"), "last_mail") == 2
		})
		log.AwaitMail(t, "INBOX", "looked up")
		for _, d := range servers {
			e2e.Administer(t, n, "", "upstream", "move", pooled, d.IMAP)
			e2e.DeliverAt(t, d.LMTP, "bob", e2e.Mail("at "+e2e.Port(d.IMAP)))
			log.AwaitMail(t, "INBOX", "at "+e2e.Port(d.IMAP))
		}
		e2e.Must(t, n.Close())
	}
}

// TestWatchHints: without IDLE and comparisons, mail is reported after a hint of Dovecot or of
// Starling's LMTP. No connection remains.
func TestWatchHints(t *testing.T) {
	t.Parallel()
	log, admin := e2e.NewNoticeLog(t, "127.0.0.1"), e2e.FreeOn(t, 1)
	d := e2e.StartDovecot(t, dovecot.Config{Services: true, Metadata: true, Master: "master", Hints: "http://" + admin + "/hint"}, "ada", "bob")
	e2e.Annotate(t, d, "ada", e2e.User)
	n := e2e.NewProxyNode(t, d, node.Settings{
		"admin":   {"listen": admin},
		"events":  {"watch_interval": "1d", "watch_connections": 0},
		"webhook": {"all": log.Table(true)},
		"watch":   {"": map[string]any{"users": []string{e2e.User, "bob@example.org"}}},
	}, map[string]any{"address": d.IMAP, "tls": "none", "ca_file": "", "server_name": "", "lmtp": d.LMTP, "login": "master", "master_user": "master", "master_password": e2e.Password})
	e2e.Serve(t, n)
	log.AwaitKind(t, 2, "watch.started")
	e2e.AwaitReady(t, admin, http.StatusOK, "ready") // a node that starts refuses hints
	e2e.DeliverAt(t, d.LMTP, "ada", e2e.Mail("by OX"))
	log.AwaitMail(t, "INBOX", "by OX")
	e2e.DeliverAt(t, n.LMTP, "bob@example.org", e2e.Mail("by LMTP"))
	log.AwaitMail(t, "INBOX", "by LMTP")
	e2e.Within(t, e2e.Soon, "all connections have ended", func() bool {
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
			fmt.Fprintf(w, `{"active": %t, "client_id": "web", "email": %q, "email_verified": true, "scope": "email"}`, r.FormValue("token") == "fresh", e2e.User)
		case granted.Load():
			fmt.Fprint(w, `{"access_token": "fresh", "token_type": "Bearer", "expires_in": 3600}`)
		default:
			http.Error(w, `{"error": "invalid_client"}`, http.StatusUnauthorized)
		}
	}))
	defer provider.Close()
	server := e2e.StartNode(t, node.Settings{"auth": {"oauth": map[string]any{"issuer": provider.URL, "clients": []string{"web"},
		"introspection": provider.URL + "/introspect", "client_id": "web", "client_secret": "secret"}}})
	log := e2e.NewNoticeLog(t, "127.0.0.1")
	n, err := node.New(e2e.Binary, t.TempDir(), node.Settings{
		"events":   {"watch_interval": "1s"},
		"upstream": {"server": map[string]any{"address": server.IMAP, "tls": "none", "users": []string{"*"}}},
		"webhook":  {"all": log.Table(true)},
		"watch": {"": map[string]any{"users": []string{e2e.User}, "token_file": e2e.WriteFile(t, t.TempDir(), "token.json",
			fmt.Sprintf(`{"token_url": %q, "client_id": "web", "client_secret": "secret"}`, provider.URL))}},
	})
	e2e.Must(t, err)
	e2e.Serve(t, n)
	if e := log.AwaitKind(t, 1, "watch.failed"); !strings.Contains(e.Error, "invalid_client") {
		t.Errorf("%+v", e)
	}
	granted.Store(true)
	log.AwaitKind(t, 1, "watch.started")
	e2e.DeliverAt(t, server.LMTP, e2e.User, e2e.Mail("by token"))
	log.AwaitMail(t, "INBOX", "by token")
}
