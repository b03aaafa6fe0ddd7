package node

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/admin"
)

// addAccount adds a user, and returns the account's ID.
func (s *apiSite) addAccount(name string) string {
	answer := s.call(signupToken, fmt.Sprintf(`POST /v1/users {"name": %q}`, name), http.StatusOK)
	return answer.(map[string]any)["account_id"].(string)
}

// tryAccountRoutes is the part of TestAPIRoutes for accounts. It returns the routes that it has tried.
func (s *apiSite) tryAccountRoutes(operations map[string]*apiOperation) (tried []string) {
	id := "?account_id=" + s.addAccount("ann")
	const hash = "{SSHA}c2VjcmV0c2VjcmV0c2VjcmV0MTJzYWx0"
	var generated string
	for _, step := range []struct{ route, query, body, want string }{
		{"POST /v1/users", "", `{"name": "Cyd", "password": "first-secret", "aliases": ["c"], "storage_limit": 5, "disabled": true}`,
			"aliases:[c@example.org]"},
		{"PATCH /v1/users/{user}", id, `{"password_hash": "` + hash + `", "storage_limit": 9}`, "has_password:true"},
		{"POST /v1/users/{user}/app-passwords", id, `{"name": "a+b c", "protocols": ["imap-read"], "from": ["127.0.0.1", "::1/128"]}`, "password:"},
		{"GET /v1/users/{user}", "", "", "from:[127.0.0.1/32 ::1/128] name:a+b c"},
		{"GET /v1/users", "?limit=2&domain=Example.org&after=a", "", "next:ann@example.org"},
		{"PUT /v1/users/{user}/vacation", id, `{"subject": "Away", "text": "Back soon.", "end": "2999-01-01T00:00:00+01:00"}`, "vacation:true"},
		{"PUT /v1/users/{user}/forward", id, `{"to": ["ann@example.com"], "no_copy": true}`, "addresses:[ann@example.com]"},
		{"GET /v1/users/{user}/forwardings", "", "", "end:2999-01-01T00:00:00+01:00"},
		{"DELETE /v1/users/{user}/vacation", id, "", "forwardings:map[addresses:[ann@example.com]]"},
		{"DELETE /v1/users/{user}/forward", id, "", "forwardings:map[]"},
		{"DELETE /v1/users/{user}/forwardings", id, "", "map[]"},
		{"PUT /v1/users/{user}/lock", id, "", "locked:true"},
		{"DELETE /v1/users/{user}/lock", id, "", "locked:false"},
		{"DELETE /v1/users/{user}/app-passwords/{name}", id, "", ""},
		{"GET /v1/users/{user}", "", "", "app_passwords:[] "},
		{"DELETE /v1/users/{user}", id, "", ""},
	} {
		op := operations[step.route]
		request := strings.NewReplacer("{user}", "ann%40example.org", "{name}", "a%2Bb%20c").Replace(step.route) + step.query + " " + step.body
		s.call("", request, http.StatusUnauthorized)
		s.call(writingToken, request, http.StatusForbidden)
		if strings.HasPrefix(request, "GET") {
			s.call(reportsToken, request, http.StatusOK)
		} else {
			s.call(reportsToken, request, http.StatusForbidden)
		}
		if step.body != "" {
			var body any
			s.must(json.Unmarshal([]byte(step.body), &body))
			s.conforms("the body of "+request, body, op.RequestBody.schema())
		}
		answer := s.call(signupToken, request, http.StatusOK)
		s.conforms(request, answer, op.Responses["200"].schema())
		if !strings.Contains(fmt.Sprint(answer), step.want) {
			s.t.Errorf("%s: got %v, want %s", request, answer, step.want)
		}
		if password, ok := answer.(map[string]any)["password"].(string); ok {
			generated = password
		}
		tried = append(tried, step.route)
	}
	for _, secret := range []string{"first-secret", hash, generated} {
		if s.lines.has(secret) {
			s.t.Errorf("the log has %q", secret)
		}
	}
	if !s.lines.has(`"token":"signup","remote":"127.0.0.1","command":"user change","user":"ann@example.org","fields":["password_hash","storage_limit"]`) {
		s.t.Error("the log lacks the change with its fields")
	}
	return tried
}

// TestAPIAccountRefusals: each refusal has its status and code, quotes no password, and changes nothing.
func TestAPIAccountRefusals(t *testing.T) {
	t.Parallel()
	s := runAPISite(t)
	administer(s.testSite, admin.NewUser{Name: "root", Admin: true, Aliases: []string{"help"}})
	id := s.addAccount("ann")
	before := fmt.Sprint(s.call(signupToken, "GET /v1/users", http.StatusOK))
	expand := strings.NewReplacer("ANN", "/v1/users/ann?account_id="+id, "APPS", "/v1/users/ann/app-passwords?account_id="+id, "ID", id)
	for _, row := range []struct {
		status   int
		code     string
		requests []string
	}{
		{400, "invalid", []string{
			"GET /v1/users?domain=", "GET /v1/users?domain=a@b", "GET /v1/users?limit=0", "GET /v1/users?limit=1001", "GET /v1/users?limit=",
			"GET /v1/users?after=a&after=b", "GET /v1/users?after=%00", "GET /v1/users?page=2", "GET /v1/users/*", "POST /v1/users",
			"DELETE /v1/users/ann", "DELETE /v1/users/ann?account_id=", "DELETE /v1/users/ann?account_id=12", "DELETE ANN&now=1",
			`DELETE ANN {"name": "ada"}`, `PATCH ANN {"name": "bob"}`, `PATCH ANN {"admin": true}`, `PATCH ANN {"Disabled": true}`,
			`PATCH ANN {"aliases": null}`, `PATCH ANN {"aliases": [null]}`, `PATCH ANN {"disabled": true, "disabled": false}`,
			`PATCH ANN null`, `PATCH ANN []`, `PATCH ANN {"password": 424242}`, `PATCH ANN {"password": "424242`, `PATCH ANN {"password": ""}`,
			`POST /v1/users {"name": "` + strings.Repeat("x", 65) + `"}`,
			`PATCH ANN`, `PATCH ANN {"password": "424242\n"}`,
			`PATCH ANN {"password_hash": "424242"}`, `PATCH ANN {"password_hash": "{PLAIN}424242"}`, `PATCH ANN {"password_hash": "!"}`,
			`PATCH ANN {"password_hash": "$6$rounds=999999999$424242$` + strings.Repeat("A", 86) + `"}`,
			`PATCH ANN {"password": "424242", "password_hash": "x"}`, `PATCH ANN {"password": "` + strings.Repeat("424242", 200) + `"}`,
			`PATCH ANN {"storage_limit": 0}`, `PATCH ANN {"storage_limit": -2}`, `PATCH ANN {"storage_limit": 1.5}`,
			`POST APPS {}`, `POST APPS {"name": ".."}`, `POST APPS {"name": "/"}`,
			`POST APPS {"name": "x", "protocols": []}`, `POST APPS {"name": "x", "from": []}`,
			`POST APPS {"name": "x", "from": [""]}`, `POST APPS {"name": "x", "protocols": ["imap-read", "smtp"]}`,
		}},
		{405, "invalid", []string{"PUT ANN"}},
		{413, "invalid", []string{"PATCH ANN " + strings.Repeat(" ", 64<<10+1)}},
		{404, "no_such_user", []string{"GET /v1/users/eve", "DELETE /v1/users/eve/app-passwords/x?account_id=ID"}},
		{404, "not_found", []string{"GET /v1/users/", "DELETE /v1/users/ann/app-passwords/?account_id=ID"}},
		{409, "name_taken", []string{`POST /v1/users {"name": "ada"}`, `PATCH ANN {"disabled": true, "aliases": ["help"]}`}},
		{409, "other_account", []string{"DELETE /v1/users/ada?account_id=ID", "GET /v1/users/help"}},
		{409, "protected", []string{"GET /v1/users/root", `POST /v1/users {"name": "shared"}`}},
		{409, "managed_elsewhere", []string{`POST /v1/users {"name": "eve@pool.example"}`, "GET /v1/users/eve@pool.example"}},
	} {
		for _, request := range row.requests {
			answer := s.call(signupToken, expand.Replace(request), row.status)
			if codeOf(answer) != row.code || strings.Contains(fmt.Sprint(answer), "424242") {
				t.Errorf("%.80s: got %v, want the code %s", request, answer, row.code)
			}
		}
	}
	after := fmt.Sprint(s.call(signupToken, "GET /v1/users", http.StatusOK))
	if after != before || s.lines.has("424242") {
		t.Errorf("the accounts were %s, and are %s; or the log has a password", before, after)
	}
}
