package node

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/starling-mail/starling/internal/admin"
)

const (
	readingToken = "reading-0123456789abcdef0123456789abcdef"
	writingToken = "writing-0123456789abcdef0123456789abcdef"
	// These tokens have the key accounts.
	reportsToken = "reports-0123456789abcdef0123456789abcdef"
	signupToken  = "signups-0123456789abcdef0123456789abcdef"

	apiKeys = `
		tls.certificates = [{ cert = "a.crt", key = "a.key" }]
		upstream = [{ name = "pool", servers = ["127.0.0.1:1", %q], tls = "none", users = ["*@pool.example"] },
			{ name = "single", servers = ["127.0.0.1:3"], users = ["*@single.example"] }]
		api.listen = "127.0.0.1:0"
		sieve.smtp = "127.0.0.1:1"
	`
)

// openAPI has the parts of the OpenAPI file that describe bodies.
type openAPI struct {
	Paths      map[string]struct{ Get, Put, Post, Patch, Delete *apiOperation }
	Components struct{ Schemas map[string]*apiSchema }
}

type apiOperation struct {
	RequestBody apiBody `yaml:"requestBody"`
	Responses   map[string]apiBody
}

type apiBody struct {
	Content map[string]struct{ Schema *apiSchema }
}

func (b apiBody) schema() *apiSchema { return b.Content["application/json"].Schema }

type apiSchema struct {
	Ref         string `yaml:"$ref"`
	Type        string
	Description string
	Required    []string
	Properties  map[string]*apiSchema
	Items       *apiSchema
}

// An apiSite has the API, and a connected local user ada.
type apiSite struct {
	*testSite
	keys   string // without tokens
	spec   openAPI
	client *http.Client
	ada    *mailClient
}

func runAPISite(t *testing.T) *apiSite {
	s := &apiSite{testSite: newTestSite(t)}
	text, err := os.ReadFile("../../docs/reference/openapi.yaml")
	s.must(err)
	s.must(yaml.Unmarshal(text, &s.spec))
	s.selfSigned("a")
	s.keys = fmt.Sprintf(apiKeys, runSite(t, "").Addresses()["imap"])
	const tokens = `api.token = [{ name = "monitor", secret = %q }, { name = "panel", secret = %q, access = "write" },
		{ name = "reports", secret = %q, accounts = "read" }, { name = "signup", secret = %q, accounts = "write" }]`
	s.start(s.configureInstead(s.keys+fmt.Sprintf(tokens, readingToken, writingToken, reportsToken, signupToken)), Options{})
	s.client = &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	t.Cleanup(s.client.CloseIdleConnections)
	administer(s.testSite, admin.NewUser{Name: "ada", Password: "a long password"})
	s.ada = s.logInByIMAP("ada", "a long password")
	return s
}

// call sends "METHOD PATH [BODY]", checks the status and the form of an error, and returns the answer.
func (s *apiSite) call(token, request string, status int) (answer any) {
	s.t.Helper()
	method, rest, _ := strings.Cut(request, " ")
	route, body, _ := strings.Cut(rest, " ")
	r, err := http.NewRequest(method, "https://"+s.Addresses()[protocolAPI]+route, strings.NewReader(body))
	s.must(err)
	if token != "" {
		r.Header.Set("Authorization", "Bearer "+token)
	}
	response, err := s.client.Do(r)
	s.must(err)
	defer response.Body.Close()
	s.must(json.NewDecoder(response.Body).Decode(&answer))
	if response.StatusCode != status {
		s.t.Errorf("%s with token %q: %s %v, want %d", request, token, response.Status, answer, status)
	} else if status != http.StatusOK {
		s.conforms(request, answer, s.spec.Components.Schemas["Error"])
		if !strings.Contains(s.spec.Components.Schemas["Error"].Properties["code"].Description, " "+codeOf(answer)) {
			s.t.Errorf("%s: the code of %v is not in the OpenAPI file", request, answer)
		}
	}
	return answer
}

func codeOf(answer any) string { return fmt.Sprint(answer.(map[string]any)["code"]) }

// conforms checks a value against a schema, which must describe all its fields.
func (s *apiSite) conforms(place string, value any, schema *apiSchema) {
	if schema == nil {
		s.t.Errorf("%s is not in the OpenAPI file", place)
		return
	}
	if schema.Ref != "" {
		schema = s.spec.Components.Schemas[path.Base(schema.Ref)]
	}
	fits := false
	switch value := value.(type) {
	case string:
		fits = schema.Type == "string"
	case bool:
		fits = schema.Type == "boolean"
	case float64:
		fits = schema.Type == "number" || schema.Type == "integer" && value == float64(int64(value))
	case []any:
		fits = schema.Type == "array"
		for _, item := range value {
			s.conforms(place+"[]", item, schema.Items)
		}
	case map[string]any:
		fits = schema.Type == "object"
		for _, name := range schema.Required {
			fits = fits && value[name] != nil
		}
		for name, field := range value {
			s.conforms(place+"."+name, field, schema.Properties[name])
		}
	}
	if !fits {
		s.t.Errorf("%s is %v, want %s with %v", place, value, schema.Type, schema.Required)
	}
}

// TestAPIRoutes tries each route with each kind of token, and checks the answers against the OpenAPI file.
func TestAPIRoutes(t *testing.T) {
	t.Parallel()
	s := runAPISite(t)
	untried := make(map[string]*apiOperation)
	for route, p := range s.spec.Paths {
		for method, op := range map[string]*apiOperation{"GET": p.Get, "PUT": p.Put, "POST": p.Post, "PATCH": p.Patch, "DELETE": p.Delete} {
			if op != nil {
				untried[method+" "+route] = op
			} else {
				s.call(writingToken, method+" "+route, http.StatusMethodNotAllowed)
			}
		}
	}
	operations := maps.Clone(untried)
	for _, route := range s.tryAccountRoutes(operations) {
		delete(untried, route)
	}
	s.connectTo("imap").do("LOGIN ada wrong")

	for _, step := range []struct{ route, name, body, want string }{
		{"PUT /v1/users/{user}/server", "bob@pool.example", `{"to": "127.0.0.1:1"}`, ""},
		{"GET /v1/users/{user}/server", "bob%40pool.example", "", "moved:pool/127.0.0.1:1"},
		{"DELETE /v1/users/{user}/server", "bob@pool.example", "", ""},
		{"POST /v1/servers/{host}/drain", "127.0.0.1:1", "", ""},
		{"GET /v1/servers", "", "", "state:draining"},
		{"POST /v1/servers/{host}/down", "pool%2F127.0.0.1:1", "", ""},
		{"GET /v1/servers", "", "", "state:down"},
		{"POST /v1/servers/{host}/up", "127.0.0.1:1", "{}", ""},
		{"GET /v1/status", "", "", "backends:[map"},
		{"GET /v1/users/{user}/connections", "eve", "", "connections:[]"},
		{"DELETE /v1/users/{user}/connections", "eve", "", "connections:0"},
		{"GET /v1/users/{user}/connections", "ada", "", "user:ada@example.org"},
		{"GET /v1/users/{user}/lockouts", "ada", "", "lockouts:["},
		{"DELETE /v1/users/{user}/lockouts", "ada", "", "nodes:1"},
		{"DELETE /v1/users/{user}/connections", "ada", "", "connections:1"},
	} {
		request := strings.NewReplacer("{user}", step.name, "{host}", step.name).Replace(step.route) + " " + step.body
		s.call("", request, http.StatusUnauthorized)
		s.call(writingToken+"x", request, http.StatusUnauthorized)
		if strings.HasPrefix(request, "GET") {
			s.call(readingToken, request, http.StatusOK)
		} else {
			s.call(readingToken, request, http.StatusForbidden)
			s.call(signupToken, request, http.StatusForbidden)
		}
		answer := s.call(writingToken, request, http.StatusOK)
		s.conforms(request, answer, operations[step.route].Responses["200"].schema())
		if !strings.Contains(fmt.Sprint(answer), step.want) {
			t.Errorf("%s: got %v, want %s", request, answer, step.want)
		}
		delete(untried, step.route)
	}
	if len(untried) > 0 {
		t.Errorf("routes without a test: %v", untried)
	}
	if !s.lines.has(`"token":"panel","remote":"127.0.0.1","command":"kick","user":"ada"`) || s.lines.has(writingToken) {
		t.Error("the log must have the token's name, and not its secret")
	}

	s.configureInstead(s.keys + fmt.Sprintf(`api.token = [{ name = "panel", secret = "%sx" }]`, writingToken))
	s.reload()
	s.call(writingToken, "GET /v1/servers", http.StatusUnauthorized)
	s.call(writingToken+"x", "GET /v1/servers", http.StatusOK)
}

// TestAPIRefusals: no mistake in a request disconnects anybody, on the control socket either.
func TestAPIRefusals(t *testing.T) {
	t.Parallel()
	s := runAPISite(t)
	for request, status := range map[string]int{
		"DELETE /v1/connections":                                                 404,
		"DELETE /v1/users//connections":                                          404,
		"DELETE /v1/users/eve/../ada/connections":                                404,
		"DELETE /v1/users/*/connections":                                         400,
		"DELETE /v1/users/%2A@example.org/connections":                           400,
		"DELETE /v1/users/ad%3F/connections":                                     400,
		"DELETE /v1/users/%20/connections":                                       400,
		"DELETE /v1/users/%00/connections":                                       400,
		"DELETE /v1/users/ada/connections?session=1":                             400,
		`DELETE /v1/users/ada/connections {"user": ""}`:                          400,
		`DELETE /v1/users/ada/connections {"to": "x"}`:                           400,
		`PUT /v1/users/bob@pool.example/server {"to": "x", "to": "127.0.0.1:1"}`: 400,
		"DELETE /v1/users/ada/connections session=1":                             400,
		"PUT /v1/users/bob@pool.example/server":                                  400,
		"POST /v1/servers/unknown/down":                                          400,
		"POST /v1/servers/127.0.0.1:3/down":                                      409,
		"GET /v1/users/ada/mailboxes":                                            404,
		"GET /v1/status " + strings.Repeat(" ", 5000):                            413,
	} {
		s.call(writingToken, request, status)
	}
	for target, body := range map[string]string{"/v1/connections?user=eve": "", "/v1/connections": `{"usr": "eve"}`} {
		answer := httptest.NewRecorder()
		admin.NewHandler(s.Admin()).ServeHTTP(answer, httptest.NewRequest("DELETE", target, strings.NewReader(body)))
		if answer.Code != http.StatusBadRequest {
			t.Errorf("control socket, %s %s: status %d", target, body, answer.Code)
		}
	}
	s.ada.succeed(t, "NOOP")
}
