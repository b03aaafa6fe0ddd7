package node

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/starling-mail/starling/e2e/slapd"
	"github.com/starling-mail/starling/e2e/testhost"
)

const (
	rightPassword = "secret"
	wrongPassword = "not my password"
)

// A mailPlace says where the user of a passwordCase has their mail.
type mailPlace int

const (
	inStore         mailPlace = iota
	migratedToStore           // the source is a lookup, and a later source has the password
	atCheckingBackend
	atTrustingBackend
)

// passwordsAdmitted says which passwords log in.
type passwordsAdmitted struct{ right, wrong bool }

var (
	admitsRight = passwordsAdmitted{right: true}
	admitsNone  = passwordsAdmitted{}
	admitsAny   = passwordsAdmitted{right: true, wrong: true}
)

// A passwordCase is a source with the user ada@NAME.test.
type passwordCase struct {
	name   string
	source string // its keys
	place  mailPlace
	want   passwordsAdmitted // admitsAny also turns the probes off
}

// TestWrongPasswords tries a right and a wrong password in each protocol, with each kind of source
// while it is healthy, failing or misconfigured.
func TestWrongPasswords(t *testing.T) {
	t.Parallel()
	service := httptest.NewServer(http.HandlerFunc(answerLogin))
	defer service.Close()
	web := func(kind, path string) string { return fmt.Sprintf("kind = %q\nurl = %q", kind, service.URL+path) }
	files := newTestSite(t)
	files.write("empty.db", "")
	sql := func(columns, condition string) string {
		const format = "kind = 'sql'\ndsn = 'sqlite:%s'\nquery = \"SELECT %s WHERE {user} <> '' AND %s\""
		return fmt.Sprintf(format, files.path("empty.db"), columns, condition)
	}
	const password = "'{PLAIN}secret' AS password"
	files.write("users", `ada@file.test:{PLAIN}secret
ada@file-lookup.test:{PLAIN}secret
ada@file-damaged.test:x
ada@file-misplaced.test:{PLAIN}secret:::::nologin:
ada@file-empty.test:
#ada@file-comment.test:{PLAIN}secret
ada@file-migrated.test:::::::nopassword
ada@file-local.test:::::::nopassword
ada@file-barred.test:*::::::nopassword
`)
	file := fmt.Sprintf("kind = 'passwd-file'\nfile = %q", files.path("users"))

	s := tryPasswords(t, []passwordCase{
		{"http", web("http", "/status"), inStore, admitsRight},
		{"http-json", web("http", "/json"), inStore, admitsRight},
		{"http-down", web("http", "/down"), inStore, admitsNone},
		{"http-page", web("http", "/page"), inStore, admitsNone},
		{"http-empty", web("http", "/empty"), inStore, admitsNone},

		{"nginx", web("nginx", "/nginx"), inStore, admitsRight},
		{"nginx-lookup", web("nginx", "/nginx"), atTrustingBackend, admitsRight},
		{"nginx-page", web("nginx", "/page"), atTrustingBackend, admitsNone},
		{"nginx-routes", web("nginx", "/echo"), inStore, admitsNone},
		{"nginx-open", web("nginx", "/echo"), inStore, admitsAny},
		{"nginx-echo", web("nginx", "/echo"), atCheckingBackend, admitsRight},

		{"sql", sql(password, "true"), inStore, admitsRight},
		{"sql-lookup", sql(password, "true"), atTrustingBackend, admitsRight},
		{"sql-compares", sql("'Y' AS nopassword", "{password} = 'secret'"), atTrustingBackend, admitsRight},
		{"sql-down", sql(password, "missing"), inStore, admitsNone},
		{"sql-lookup-down", sql(password, "missing"), atTrustingBackend, admitsNone},
		{"sql-unlisted", sql(password, "false"), atCheckingBackend, admitsRight},
		{"sql-suspended", sql(password, "false"), atTrustingBackend, admitsNone},
		{"sql-open", sql(password, "false"), atTrustingBackend, admitsAny},
		{"sql-misnamed", sql(password+"_noscheme", "true"), atTrustingBackend, admitsNone},
		{"sql-nopassword", sql("'Y' AS nopassword", "true"), atTrustingBackend, admitsNone},
		{"sql-local", sql("'Y' AS nopassword", "true"), inStore, admitsNone},
		{"sql-local-compares", sql("'Y' AS nopassword", "{password} = 'secret'"), inStore, admitsRight},
		{"sql-local-ignores", sql("'Y' AS nopassword", "{password} <> ''"), inStore, admitsNone},
		{"sql-ignores", sql("1 AS allowed", "{password} <> ''"), atTrustingBackend, admitsNone},
		{"sql-passes-on", sql("1 AS allowed, {password} AS pass", "true"), atCheckingBackend, admitsRight},
		{"sql-denied", sql("'Y' AS nopassword, 0 AS allowed", "true"), atCheckingBackend, admitsNone},
		{"sql-migrated", sql("'Y' AS nopassword", "true"), migratedToStore, admitsRight},

		{"file", file, inStore, admitsRight},
		{"file-lookup", file, atTrustingBackend, admitsRight},
		{"file-damaged", file, atTrustingBackend, admitsNone},
		{"file-misplaced", file, inStore, admitsNone},
		{"file-empty", file, atTrustingBackend, admitsNone},
		{"file-comment", file, atTrustingBackend, admitsNone},
		{"file-local", file, inStore, admitsNone},
		{"file-barred", file, atCheckingBackend, admitsNone},
		{"file-migrated", file, migratedToStore, admitsRight},
	})
	awaitProblem(t, s.Server, "passwords_unchecked file-comment/127.0.0.1:")

	t.Run("LDAP", func(t *testing.T) {
		testhost.NeedReal(t)
		site := newTestSite(t)
		directory, err := slapd.New(site.dir)
		site.must(err)
		site.must(directory.Start(t.Context()))
		t.Cleanup(func() { directory.Close() })
		site.must(directory.AddUser("ada", "ada@example.org", rightPassword))
		site.must(directory.AddUser("old-ada", "old@example.org", "outdated"))
		ldap := func(base, filter string) string {
			const format = "kind = 'ldap'\nurl = 'ldap://%s'\nbase = %q\nfilter = %q\nhost_attribute = 'mailHost'\n"
			return fmt.Sprintf(format, directory.Addr, base, filter)
		}
		tryPasswords(t, []passwordCase{
			{"ldap", ldap(slapd.People, "(uid={local})"), inStore, admitsRight},
			{"ldap-lookup", ldap(slapd.People, "(uid={local})"), atTrustingBackend, admitsRight},
			{"ldap-failing", ldap("dc=missing", "(uid={local})"), inStore, admitsNone},
			{"ldap-hidden", ldap(slapd.People, "(title={local})"), atTrustingBackend, admitsNone},
			{"ldap-migrated", ldap(slapd.People, "(uid=old-{local})") + "nopassword = true", migratedToStore, admitsRight},
		})
	})
}

// answerLogin is a login service whose behaviour depends on the path.
func answerLogin(w http.ResponseWriter, r *http.Request) {
	var asked struct{ Password string }
	json.NewDecoder(r.Body).Decode(&asked) // the requests for nginx have no body
	switch r.URL.Path {
	case "/status":
		if asked.Password != rightPassword {
			w.WriteHeader(http.StatusUnauthorized)
		}
		io.WriteString(w, `{"success": true}`)
	case "/json":
		fmt.Fprintf(w, `{"success":%t}`, asked.Password == rightPassword)
	case "/down":
		w.WriteHeader(http.StatusServiceUnavailable)
	case "/page":
		io.WriteString(w, "<h1>Back in an hour</h1>")
	case "/nginx":
		w.Header().Set("Auth-Status", "Invalid login")
		if r.Header.Get("Auth-Pass") == rightPassword {
			w.Header().Set("Auth-Status", "OK")
		}
	case "/echo":
		w.Header().Set("Auth-Status", "OK")
		w.Header().Set("Auth-Pass", r.Header.Get("Auth-Pass"))
	}
}

// tables returns the configuration of a case.
func (c passwordCase) tables(backend loginBackend) string {
	text := fmt.Sprintf("[[auth.source]]\nname = %q\nusers = ['*@%[1]s.test']\n%s\n", c.name, c.source)
	if c.place != inStore {
		user := "ada"
		if c.place == migratedToStore {
			user = "bob"
		}
		const format = "[[upstream]]\nname = %q\nlookup = %[1]q\nusers = ['%s@%[1]s.test']\ntls = 'none'\naddress = %[3]q\n%s"
		text += fmt.Sprintf(format, c.name, user, backend.imap, backend.services)
	}
	if c.want == admitsAny {
		text += "probe_passwords = false\n"
	}
	return text
}

// tryPasswords starts a node with the sources of all cases, and checks their logins.
func tryPasswords(t *testing.T, cases []passwordCase) *testSite {
	trusting, checking := startLoginBackend(t, true), startLoginBackend(t, false)
	keys := "auth.throttle = false\nconsole = { listen = '127.0.0.1:0', tls = false }\n" + fmt.Sprintf("proxy.submission = %q\n", trusting.submission)
	var migrated strings.Builder
	for _, c := range cases {
		backend := trusting
		switch c.place {
		case atCheckingBackend:
			backend = checking
		case migratedToStore:
			fmt.Fprintf(&migrated, "ada@%s.test:{PLAIN}%s\n", c.name, rightPassword)
		}
		keys += c.tables(backend)
	}
	s := newTestSite(t)
	s.write("migrated", migrated.String())
	settings := s.configure(keys + "[[auth.source]]\nname = 'migrated'\nkind = 'passwd-file'\nfile = 'migrated'\n")
	listener := settings.Listen[0]
	settings.Listen = nil
	for protocol := range loginDialogues {
		listener.Protocol = protocol
		settings.Listen = append(settings.Listen, listener)
	}
	s.start(settings, Options{})

	protocols := append(slices.Sorted(maps.Keys(loginDialogues)), ProtocolConsole)
	for _, c := range cases {
		user := "ada@" + c.name + ".test"
		for _, protocol := range protocols {
			got := passwordsAdmitted{s.admits(protocol, user, rightPassword), s.admits(protocol, user, wrongPassword)}
			want := c.want
			onBackend := c.place == atCheckingBackend || c.place == atTrustingBackend
			if protocol == ProtocolConsole && onBackend { // the console is for the users of the store
				want = admitsNone
			}
			if got != want {
				t.Errorf("%s by %s: %+v, want %+v", c.name, protocol, got, want)
			}
		}
	}
	return s
}
