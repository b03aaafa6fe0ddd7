//go:build unix

package cluster

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/e2e/pgtest"
	"github.com/starling-mail/starling/e2e/s3test"
	"github.com/starling-mail/starling/e2e/slapd"
	"github.com/starling-mail/starling/internal/testsupport/rawclient"
)

// secretFiles is a directory with a file for each secret.
type secretFiles struct {
	t   *testing.T
	dir string
}

// set returns the value for the configuration.
func (f secretFiles) set(name, secret string) string {
	path := filepath.Join(f.dir, name)
	e2e.Must(f.t, os.WriteFile(path, []byte(secret), 0o600))
	return "file:" + path
}

func reloadAll(t *testing.T, nodes []*node.Node) {
	t.Helper()
	const done = "the configuration is reloaded"
	for _, n := range nodes {
		before := strings.Count(n.Log(), done)
		e2e.Must(t, n.Signal(syscall.SIGHUP))
		e2e.Within(t, e2e.Soon, "the reload ends", func() bool { return strings.Count(n.Log(), done) > before })
	}
}

// awaitWarnings waits until the status names a failed secret for these tables, and for no other.
func awaitWarnings(t *testing.T, n *node.Node, tables ...string) {
	t.Helper()
	e2e.Within(t, e2e.Soon, fmt.Sprint("the status warns of ", tables), func() bool {
		out, _ := n.Run(t.Context(), "", "status") // a warning has an exit code
		out = strings.Join(strings.Fields(out), " ")
		isMissing := func(table string) bool { return !strings.Contains(out, "The new secret of "+table) }
		if len(tables) == 0 {
			return out != "" && isMissing("") && !strings.Contains(out, "a restart")
		}
		return !slices.ContainsFunc(tables, isMissing)
	})
}

func runSQL(t *testing.T, db *pgtest.Server, statements ...string) {
	t.Helper()
	c, err := pgx.Connect(t.Context(), db.URL("postgres"))
	e2e.Must(t, err)
	defer c.Close(t.Context())
	for _, statement := range statements {
		_, err := c.Exec(t.Context(), statement)
		e2e.Must(t, err)
	}
}

func dsnOf(db *pgtest.Server, role, password, database string) string {
	return fmt.Sprintf("postgres://%s:%s@%s/%s?sslmode=disable", role, password, db.Addr(), database)
}

const endSessions = `SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE usename = 'node'`

// A strictReceiver accepts the events that have its token, and a signature by its key.
type strictReceiver struct {
	mu       sync.Mutex
	secret   string // the token, and the source of the key
	subjects []string
}

func hookKey(secret string) []byte { return bytes.Repeat([]byte(secret), 32)[:32] }

func hookSecret(secret string) string {
	return "whsec_" + base64.StdEncoding.EncodeToString(hookKey(secret))
}

func (s *strictReceiver) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	body, _ := io.ReadAll(r.Body)
	mac := hmac.New(sha256.New, hookKey(s.secret))
	fmt.Fprintf(mac, "%s.%s.%s", r.Header.Get("Webhook-Id"), r.Header.Get("Webhook-Timestamp"), body)
	signature := "v1," + base64.StdEncoding.EncodeToString(mac.Sum(nil))
	isSigned := slices.Contains(strings.Fields(r.Header.Get("Webhook-Signature")), signature)
	var notice e2e.Notice
	if !isSigned || r.Header.Get("X-Token") != s.secret || json.Unmarshal(body, &notice) != nil {
		w.WriteHeader(http.StatusUnauthorized)
		return
	}
	s.subjects = append(s.subjects, notice.Subject())
}

func (s *strictReceiver) demand(secret string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.secret = secret
}

func (s *strictReceiver) has(subject string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Contains(s.subjects, subject)
}

// TestChangeSecrets follows the manual on three nodes, and then makes a wrong change. After each step,
// each node must accept mail and a login, and report the mail to idle clients and the webhook.
func TestChangeSecrets(t *testing.T) {
	db := e2e.StartPostgres(t)
	runSQL(t, db, `CREATE USER node PASSWORD 'first-key'`, `CREATE DATABASE mail OWNER node`)
	objects, err := s3test.Start()
	e2e.Started(t, objects, err, s3test.ErrMissing)
	setKeys := func(secret string) {
		objects.Stop()
		objects.AccessKey, objects.SecretKey = secret, secret
		e2e.Must(t, objects.Run())
	}
	setKeys("first-key")
	directory, err := slapd.New(t.TempDir())
	if err == nil {
		err = directory.Start(t.Context())
	}
	e2e.Started(t, directory, err, slapd.ErrMissing)
	e2e.Must(t, directory.AddUser("node", "node@example.net", "first-key"))
	const bindDN = "uid=node," + slapd.People
	receiver := &strictReceiver{secret: "first-key"}
	hook := httptest.NewServer(receiver)
	t.Cleanup(hook.Close)

	files := secretFiles{t, t.TempDir()}
	dsn, plain, keys := "", "", ""
	configure := func(secret, hookKeys string) {
		dsn = files.set("dsn", dsnOf(db, "node", secret, "mail"))
		plain = files.set("plain", secret)
		keys = files.set("keys", hookKeys)
	}
	configure("first-key", hookSecret("first-key"))
	nodes := e2e.StartNodes(t, 3, "2s", node.Settings{
		"store": {
			"kind":     "postgres",
			"postgres": map[string]any{"dsn": dsn, "connections": 4},
			"s3": map[string]any{"endpoint": objects.Endpoint, "bucket": objects.Bucket, "region": "us-east-1",
				"access_key": plain, "secret_key": plain, "tls": false, "path_style": true},
		},
		"auth": {"source": []map[string]any{
			{"name": "shop", "kind": "sql", "dsn": dsn, "query": "SELECT '' AS password WHERE {user} = 'nobody'"},
			{"name": "staff", "kind": "ldap", "url": "ldap://" + directory.Addr, "insecure": true,
				"bind_dn": bindDN, "bind_password": plain, "base": slapd.Suffix, "filter": "(mail={user})"},
		}},
		"webhook": {"crm": map[string]any{"url": hook.URL, "insecure": true, "secret": keys, "describe": true,
			"wait_for_receiver": true, "headers": []map[string]any{{"name": "X-Token", "value": plain}}}},
	})
	var idlers []*e2e.Raw
	for _, n := range nodes {
		idlers = append(idlers, e2e.Idling(t, n, false))
	}
	data := make([]byte, 300_000) // goes to the object store
	mails := 0
	expectService := func() {
		t.Helper()
		for _, n := range nodes {
			mails++
			subject := fmt.Sprint("mail", mails)
			e2e.Must(t, rawclient.Deliver(n.LMTP, e2e.WithAttachment(subject, data), e2e.User))
			for _, c := range idlers {
				c.Until(t, fmt.Sprintf("* %d EXISTS", mails))
			}
			e2e.Within(t, e2e.Soon, "the webhook gets "+subject, func() bool { return receiver.has(subject) })
			e2e.Must(t, directory.AddUser(subject, subject+"@example.org", e2e.Password))
			c, err := e2e.TryLogin(n.IMAP, subject+"@example.org", e2e.Password)
			e2e.Must(t, err)
			c.Close()
		}
	}
	expectService()

	tables := []string{"store.postgres", "store.s3", `auth.source "shop"`, `auth.source "staff"`}
	configure("second-key", hookSecret("first-key")+" "+hookSecret("second-key"))
	reloadAll(t, nodes)
	expectService()
	awaitWarnings(t, nodes[0], tables...)

	runSQL(t, db, `ALTER USER node PASSWORD 'second-key'`, endSessions)
	setKeys("second-key")
	e2e.Must(t, directory.Set(bindDN, "userPassword", "second-key"))
	receiver.demand("second-key")
	expectService()

	configure("second-key", hookSecret("second-key"))
	reloadAll(t, nodes)
	awaitWarnings(t, nodes[0])

	configure("mistyped", hookSecret("second-key"))
	reloadAll(t, nodes)
	runSQL(t, db, endSessions)
	expectService()
	awaitWarnings(t, nodes[0], tables...)
}

func TestChangeShardPassword(t *testing.T) {
	db := e2e.StartPostgres(t)
	runSQL(t, db, `CREATE USER node PASSWORD 'first'`, `CREATE DATABASE a OWNER node`, `CREATE DATABASE b OWNER node`)
	files := secretFiles{t, t.TempDir()}
	shards := func(password string) (list []map[string]any) {
		for _, name := range []string{"a", "b"} {
			list = append(list, map[string]any{"name": name, "dsn": files.set(name, dsnOf(db, "node", password, name))})
		}
		return list
	}
	nodes := e2e.StartNodes(t, 1, "2s", node.Settings{"store": {
		"kind": "postgres", "shards": shards("first"),
		"postgres": map[string]any{"connections": 4, "blobs": filepath.Join(t.TempDir(), "blobs")},
	}})
	rejects := func() bool {
		out, _ := nodes[0].Run(t.Context(), "", "status")
		return strings.Contains(out, "PostgreSQL rejects new connections")
	}
	runSQL(t, db, `ALTER USER node PASSWORD 'second'`)
	e2e.Within(t, e2e.Soon, "the status reports the rejection", rejects)
	shards("second")
	reloadAll(t, nodes)
	e2e.Within(t, e2e.Soon, "the rejection ends", func() bool { return !rejects() })
	runSQL(t, db, endSessions)
	e2e.Must(t, rawclient.Deliver(nodes[0].LMTP, e2e.Mail("afterwards"), e2e.User))
	awaitWarnings(t, nodes[0])
}

// TestChangeMasterPassword changes the servers of a pool one after the other. The lookup verifies the
// users, so each login needs the master password.
func TestChangeMasterPassword(t *testing.T) {
	var users, lines []string
	for i := range 40 {
		users = append(users, fmt.Sprintf("u%d@example.org", i))
		lines = append(lines, users[i]+":{PLAIN}"+e2e.Password)
	}
	var servers []*dovecot.Server
	for range 2 {
		servers = append(servers, e2e.StartDovecot(t, dovecot.Config{Master: "master", NoSync: true}, users...))
	}
	files := secretFiles{t, t.TempDir()}
	nodes := e2e.StartNodes(t, 1, "2s", node.Settings{
		"store":    {"kind": "none"},
		"director": {"voters": []string{"n1"}},
		"auth": {"default_domain": "example.org", "source": []map[string]any{
			{"name": "users", "kind": "passwd-file", "file": e2e.WriteFile(t, t.TempDir(), "users", strings.Join(lines, "\n"))},
		}},
		"upstream": {"mail": map[string]any{"servers": []string{servers[0].IMAP, servers[1].IMAP}, "tls": "none", "users": []string{"*"},
			"lookup": "users", "login": "master", "master_user": "master", "master_password": files.set("master", e2e.Password)}},
	})
	var idlers []*e2e.Raw
	logInMore := func() {
		t.Helper()
		for _, user := range users[len(idlers):][:10] {
			c, err := e2e.IdlingAs(nodes[0].IMAP, user)
			e2e.Must(t, err)
			t.Cleanup(func() { c.Close() })
			idlers = append(idlers, c)
		}
	}
	logInMore()
	files.set("master", "the second password")
	reloadAll(t, nodes)
	awaitWarnings(t, nodes[0], `upstream "mail"`)
	logInMore()
	for _, server := range servers {
		e2e.Must(t, server.SetMasterPassword(t.Context(), "master", "the second password"))
		logInMore()
	}
	reloadAll(t, nodes)
	awaitWarnings(t, nodes[0])
	for _, c := range idlers {
		c.Say(t, "DONE")
		c.Until(t, "c OK")
	}
}

// Other protocols than IMAP have no trial at the reload.
func TestChangeMasterPasswordForPOP3(t *testing.T) {
	server := e2e.StartDovecot(t, dovecot.Config{Master: "master", Services: true, NoSync: true}, e2e.User)
	files := secretFiles{t, t.TempDir()}
	address := e2e.FreeOn(t, 1)
	n, err := node.New(e2e.Binary, t.TempDir(), node.Settings{
		"store":  {"kind": "none"},
		"listen": {"pop3": address},
		"auth": {"source": []map[string]any{
			{"name": "users", "kind": "passwd-file", "file": e2e.WriteFile(t, t.TempDir(), "users", e2e.User+":{PLAIN}"+e2e.Password)},
		}},
		"upstream": {"mail": map[string]any{"address": server.IMAP, "pop3": server.POP3, "tls": "none", "users": []string{"*"},
			"lookup": "users", "login": "master", "master_user": "master", "master_password": files.set("master", e2e.Password)}},
	})
	e2e.Must(t, err)
	e2e.Started(t, n, n.Start(t.Context()), nil)
	files.set("master", "the second password")
	reloadAll(t, []*node.Node{n})
	e2e.POP3(t, address, "STAT")
	awaitWarnings(t, n, `upstream "mail"`)
	e2e.Must(t, server.SetMasterPassword(t.Context(), "master", "the second password"))
	e2e.POP3(t, address, "STAT")
	awaitWarnings(t, n)
}
