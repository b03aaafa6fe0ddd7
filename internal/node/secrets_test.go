package node

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/starling-mail/starling/internal/config"
)

// secretTests says for each secret which test shows that the running node follows a reload, or why
// none does. Package config checks that the effective configuration gets them.
var secretTests = map[string]string{
	"auth.oauth.client_secret":     "TestReloadSecrets",
	"auth.source.headers.value":    "TestReloadSecrets",
	"search.opensearch.password":   "TestReloadSecrets",
	"search.opensearch.api_key":    "TestReloadSecrets",
	"console.admin_password":       "TestReloadAdminPassword",
	"auth.source.bind_password":    "TestChangeSecrets in e2e/tests/cluster",
	"auth.source.dsn":              "TestChangeSecrets in e2e/tests/cluster",
	"store.postgres.dsn":           "TestChangeSecrets in e2e/tests/cluster",
	"store.s3.access_key":          "TestChangeSecrets in e2e/tests/cluster",
	"store.s3.secret_key":          "TestChangeSecrets in e2e/tests/cluster",
	"webhook.secret":               "TestChangeSecrets in e2e/tests/cluster",
	"webhook.headers.value":        "TestChangeSecrets in e2e/tests/cluster",
	"store.shards.dsn":             "TestChangeShardPassword in e2e/tests/cluster",
	"upstream.master_password":     "TestChangeMasterPassword in e2e/tests/cluster",
	"upstream.oauth.client_secret": "each request to the provider reads the effective configuration",
	"api.token.secret":             "each request reads the effective configuration",
	"watch.password":               "a reload reads the list of watches again",
	"acme.eab_hmac_key":            "it needs a restart",
}

func TestSecretsAreListed(t *testing.T) {
	var found []string
	var walk func(prefix string, table reflect.Type)
	walk = func(prefix string, table reflect.Type) {
		if table.Kind() == reflect.Slice {
			table = table.Elem()
		}
		if table.Kind() != reflect.Struct {
			return
		}
		for f := range table.Fields() {
			key := prefix + f.Tag.Get("toml")
			if f.Tag.Get("secret") != "" {
				found = append(found, key)
			}
			if f.IsExported() {
				walk(key+".", f.Type)
			}
		}
	}
	walk("", reflect.TypeFor[config.Config]())
	for _, key := range found {
		if secretTests[key] == "" {
			t.Errorf("%s: give it to its part in secretholders.go, test that, and list it in secretTests", key)
		}
	}
	for key := range secretTests {
		if !slices.Contains(found, key) {
			t.Errorf("%s is no secret", key)
		}
	}
}

// A guardedService answers requests with one secret, and counts those with any other.
type guardedService struct {
	mu       sync.Mutex
	secret   string
	rejected int
}

func (g *guardedService) demand(secret string) (rejected int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.secret = secret
	return g.rejected
}

func (g *guardedService) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	g.mu.Lock()
	defer g.mu.Unlock()
	_, presented, isBasic := r.BasicAuth()
	if !isBasic {
		presented = strings.TrimPrefix(r.Header.Get("Authorization"), "ApiKey ")
	}
	if presented != g.secret {
		if presented == "mistyped" {
			g.rejected++
		}
		w.WriteHeader(http.StatusUnauthorized)
		return
	}
	io.WriteString(w, `{"success": true, "active": false}`)
}

func TestReloadSecrets(t *testing.T) {
	const engine = "search.engine = 'opensearch'\nsearch.opensearch = { url = '%[1]s', insecure = true, "
	for name, keys := range map[string]string{
		"auth.oauth":        `auth.oauth = { introspection = '%[1]s', client_id = 'node', client_secret = '%[2]s', audience = ['mail'] }`,
		`auth.source "web"`: `auth.source = [{ name = 'web', kind = 'http', url = '%[1]s', lookup_url = '%[1]s', insecure = true, headers = [{ name = 'Authorization', value = '%[2]s' }] }]`,
		"search.opensearch": engine + `user = 'node', password = '%[2]s' }`,
		"opensearch":        engine + `api_key = '%[2]s' }`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			guard := &guardedService{secret: "first"}
			service := httptest.NewServer(guard)
			t.Cleanup(service.Close)
			s := runSite(t, fmt.Sprintf(keys, service.URL, "first"))
			change := func(secret string) {
				s.configure(fmt.Sprintf(keys, service.URL, secret))
				s.reload()
				if outcome := s.status.lastReload(); outcome.Error != "" || len(outcome.NeedRestart) > 0 {
					t.Errorf("%s: %+v", secret, outcome)
				}
			}

			guard.demand("second")
			change("second")
			if problems := s.secretProblems(); len(problems) > 0 {
				t.Errorf("after a right change: %+v", problems)
			}
			change("mistyped")
			problems := s.secretProblems()
			if len(problems) != 1 || !strings.Contains(problems[0].Text, name) || !strings.Contains(problems[0].Cause, "401") {
				t.Errorf("after a wrong change: %+v", problems)
			}
			if s.lines.has("mistyped") {
				t.Error("the log shows the secret")
			}
			guard.demand("third")
			change("third")
			if problems := s.secretProblems(); len(problems) > 0 {
				t.Errorf("after the correction: %+v", problems)
			}
			if trials := guard.demand("third"); trials == 0 || trials > 2 {
				t.Errorf("the wrong secret was sent %d times", trials)
			}
		})
	}
}

func TestReloadAdminPassword(t *testing.T) {
	t.Parallel()
	const keys = `
		store.kind = "none"
		auth.throttle = false
		upstream = [{ name = "far", address = "127.0.0.1:1", users = ["*"] }]
		console = { listen = "127.0.0.1:0", tls = false, admin_user = "root", admin_password = %q }`
	s := runSite(t, fmt.Sprintf(keys, "the first password"))
	browser := s.logInToConsole("root", "the first password")
	s.reload()
	if !browser.loggedIn() {
		t.Error("a reload without a change has ended the login")
	}
	s.configure(fmt.Sprintf(keys, "the second password"))
	s.reload()
	if browser.loggedIn() || s.logInToConsole("root", "the first password") != nil {
		t.Error("the old password still has access")
	}
	if s.logInToConsole("root", "the second password") == nil {
		t.Error("the new password is refused")
	}
}
