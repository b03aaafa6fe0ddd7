//go:build unix

package outages

import (
	"crypto/rand"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/e2e/pgtest"
	"github.com/starling-mail/starling/e2e/s3test"
	"github.com/starling-mail/starling/e2e/slapd"
)

// timeout is the node's time limit for a dependency.
const timeout = "1s"

// A dependency is a service behind a node.
type dependency struct {
	name     string
	faults   []*fault
	hasUsers bool // otherwise they are added to the store
	commits  bool // it stores mail, so that the outcome of a broken request is unknown
	// unknownAt is a fault that the manual defines as the answer for an unknown recipient.
	unknownAt *fault
	// start starts the service, and returns the settings of a node that reaches it through g.
	start func(t *testing.T, g *gateway, pg *pgtest.Server) node.Settings
}

var dependencies = []dependency{
	{name: "backend", faults: tcpFaults, start: startBackend, hasUsers: true, commits: true},
	{name: "PostgreSQL", faults: tcpFaults, start: startPostgres, commits: true},
	{name: "S3", faults: httpFaults, start: startS3},
	{name: "LDAP source", faults: tcpFaults, start: startLDAP, hasUsers: true},
	{name: "SQL source", faults: tcpFaults, start: startSQL, hasUsers: true},
	{name: "HTTP source", faults: httpFaults, start: startHTTP, hasUsers: true, unknownAt: notFound},
	{name: "OpenSearch", faults: httpFaults, start: startOpenSearch},
}

func startBackend(t *testing.T, g *gateway, _ *pgtest.Server) node.Settings {
	d := e2e.StartDovecot(t, dovecot.Config{Services: true, NoSync: true}, users...)
	return node.Settings{
		"store":  {"kind": "none"},
		"listen": {"lmtp": node.FreePort},
		"upstream": {"dovecot": map[string]any{
			"address": g.to(t, d.IMAP), "lmtp": g.to(t, d.LMTP), "tls": "none", "users": []string{"*"},
			"dial_timeout": timeout, "login_timeout": timeout, "response_timeout": timeout, "backoff_max": "250ms",
		}},
	}
}

// newDatabase returns the URL of a new database.
func newDatabase(t *testing.T, pg *pgtest.Server) string {
	name := rand.Text()
	e2e.Must(t, pg.Tool("createdb", name).Run())
	return pg.URL(name)
}

func startPostgres(t *testing.T, g *gateway, pg *pgtest.Server) node.Settings {
	dsn := strings.Replace(newDatabase(t, pg), pg.Addr(), g.to(t, pg.Addr()), 1)
	keys := map[string]any{"dsn": dsn, "blobs": t.TempDir(), "timeout": timeout, "resolve_timeout": timeout}
	return node.Settings{"store": {"kind": "postgres", "postgres": keys}}
}

func startS3(t *testing.T, g *gateway, pg *pgtest.Server) node.Settings {
	server, err := s3test.Start()
	e2e.Started(t, server, err, s3test.ErrMissing)
	return node.Settings{"store": {
		"kind":     "postgres",
		"postgres": map[string]any{"dsn": newDatabase(t, pg), "connections": 4},
		"s3": map[string]any{
			"endpoint": g.to(t, server.Endpoint), "bucket": server.Bucket, "region": "us-east-1",
			"access_key": server.AccessKey, "secret_key": server.SecretKey,
			"tls": false, "path_style": true, "timeout": timeout, "retries": 1,
		},
	}}
}

// withSource returns the settings of a node that remembers no answer of its source.
func withSource(keys map[string]any) node.Settings {
	keys["name"] = "staff"
	keys["timeout"] = timeout
	keys["lookup_life"] = "0s"
	return node.Settings{"auth": {"cache_life": "0s", "source": []map[string]any{keys}}}
}

func startLDAP(t *testing.T, g *gateway, _ *pgtest.Server) node.Settings {
	server, err := slapd.New(t.TempDir())
	if err == nil {
		err = server.Start(t.Context())
	}
	e2e.Started(t, server, err, slapd.ErrMissing)
	for _, user := range users {
		e2e.Must(t, server.AddUser(user, user, e2e.Password))
	}
	url := "ldap://" + g.to(t, server.Addr)
	return withSource(map[string]any{"kind": "ldap", "url": url, "base": slapd.People, "filter": "(mail={user})"})
}

func startSQL(t *testing.T, g *gateway, pg *pgtest.Server) node.Settings {
	dsn := strings.Replace(pg.URL("postgres"), pg.Addr(), g.to(t, pg.Addr()), 1)
	query := "SELECT '" + e2e.Password + "' AS password WHERE {user} LIKE '%@example.org'"
	return withSource(map[string]any{"kind": "sql", "dsn": dsn, "query": query, "scheme": "PLAIN"})
}

// serveHTTP returns the URL of a service that always gives the same answer.
func serveHTTP(t *testing.T, g *gateway, status int, body string) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { http.Error(w, body, status) }))
	t.Cleanup(server.Close)
	return "http://" + g.to(t, server.Listener.Addr().String())
}

func startHTTP(t *testing.T, g *gateway, _ *pgtest.Server) node.Settings {
	url := serveHTTP(t, g, http.StatusOK, `{"success": true}`) // for everybody
	return withSource(map[string]any{"kind": "http", "url": url, "lookup_url": url})
}

// startOpenSearch imitates an engine without an index, because a real one takes too long to start.
func startOpenSearch(t *testing.T, g *gateway, _ *pgtest.Server) node.Settings {
	url := serveHTTP(t, g, http.StatusNotFound, `{"error":{"type":"index_not_found_exception"}}`)
	return node.Settings{"search": {"engine": "opensearch", "opensearch": map[string]any{"url": url, "timeout": timeout}}}
}
