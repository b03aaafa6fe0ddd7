package node

import (
	"database/sql"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/starling-mail/starling/e2e/slapd"
	"github.com/starling-mail/starling/e2e/testhost"
	"github.com/starling-mail/starling/internal/admin"
)

// A directory is a place for users and their passwords. Its functions take names without a domain.
type directory struct {
	keys   string // for the configuration
	set    func(user, password string)
	remove func(user string)
}

func storeDirectory(s *testSite) directory {
	set := func(user, password string) {
		_, err := s.Admin().Do(s.t.Context(), admin.SetPassword{User: user, Password: password})
		if err != nil {
			administer(s, admin.NewUser{Name: user, Password: password})
		}
	}
	return directory{set: set, remove: func(user string) { administer(s, admin.RemoveUser{User: user}) }}
}

func sourceKeys(kind, keys string) string {
	return fmt.Sprintf(`auth.source = [{ name = "staff", kind = %q, %s }]`, kind, keys)
}

func fileDirectory(s *testSite) directory {
	passwords := map[string]string{"other": "other"}
	save := func() {
		var text strings.Builder
		for user, password := range passwords {
			fmt.Fprintf(&text, "%s:{PLAIN}%s\n", user, password)
		}
		s.write("staff.new", text.String())
		s.must(os.Rename(s.path("staff.new"), s.path("staff")))
	}
	save()
	return directory{
		keys: sourceKeys("passwd-file", `file = "staff"`),
		set: func(user, password string) {
			passwords[user] = password
			save()
		},
		remove: func(user string) {
			delete(passwords, user)
			save()
		},
	}
}

func sqlDirectory(query string) func(*testSite) directory {
	return func(s *testSite) directory {
		db, err := sql.Open("sqlite", s.path("staff.db"))
		s.must(err)
		s.t.Cleanup(func() { db.Close() })
		run := func(statement string, args ...any) {
			_, err := db.Exec(statement, args...)
			s.must(err)
		}
		run("CREATE TABLE users (login PRIMARY KEY, secret)")
		return directory{
			keys:   sourceKeys("sql", fmt.Sprintf(`dsn = "sqlite:%s", query = %q`, s.path("staff.db"), query)),
			set:    func(user, password string) { run("REPLACE INTO users VALUES (?, ?)", user, password) },
			remove: func(user string) { run("DELETE FROM users WHERE login = ?", user) },
		}
	}
}

// webDirectory serves sources of the kinds http and nginx. URL in keys stands for its address. For
// nginx, it accepts all users whom it does not know, as a service with a default server does.
func webDirectory(kind, keys string) func(*testSite) directory {
	return func(s *testSite) directory {
		var passwords sync.Map // by full name
		routes := http.NewServeMux()
		routes.HandleFunc("/nginx", func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Auth-Status", "OK")
			password, known := passwords.Load(r.Header.Get("Auth-User"))
			if known && password != r.Header.Get("Auth-Pass") {
				w.Header().Set("Auth-Status", "Invalid login")
			}
		})
		routes.HandleFunc("/{question}", func(w http.ResponseWriter, r *http.Request) {
			var question struct{ User, Password string }
			json.NewDecoder(r.Body).Decode(&question)
			password, known := passwords.Load(question.User)
			isLookup := r.PathValue("question") == "lookup"
			if isLookup && !known {
				w.WriteHeader(http.StatusNotFound)
				return
			}
			fmt.Fprintf(w, `{"success": %t}`, isLookup || password == question.Password)
		})
		server := httptest.NewServer(routes)
		s.t.Cleanup(server.Close)
		return directory{
			keys:   sourceKeys(kind, strings.ReplaceAll(keys, "URL", server.URL)),
			set:    func(user, password string) { passwords.Store(user+"@example.org", password) },
			remove: func(user string) { passwords.Delete(user + "@example.org") },
		}
	}
}

func ldapDirectory(keys string) func(*testSite) directory {
	return func(s *testSite) directory {
		testhost.NeedReal(s.t)
		server, err := slapd.New(s.t.TempDir())
		s.must(err)
		s.must(server.Start(s.t.Context()))
		s.t.Cleanup(func() { server.Close() })
		dn := func(user string) string { return "uid=" + user + "," + slapd.People }
		return directory{
			keys: sourceKeys("ldap", fmt.Sprintf(`url = "ldap://%s", ca_file = %q, %s`, server.Addr, server.CertFile, keys)),
			set: func(user, password string) {
				_ = server.Remove(dn(user)) // the user may be new
				s.must(server.AddUser(user, user+"@example.org", password))
			},
			remove: func(user string) { s.must(server.Remove(dn(user))) },
		}
	}
}

// tokenKeys starts a provider for which each user name is a valid token, and returns its configuration.
func tokenKeys(s *testSite) string {
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		const format = `{"active": true, "aud": "mail", "exp": %d, "email": "%s@example.org", "email_verified": true}`
		fmt.Fprintf(w, format, time.Now().Add(time.Hour).Unix(), r.FormValue("token"))
	}))
	s.t.Cleanup(provider.Close)
	return fmt.Sprintf(`auth.oauth = { introspection = %q, audience = ["mail"], client_id = "id", client_secret = "secret" }`, provider.URL)
}
