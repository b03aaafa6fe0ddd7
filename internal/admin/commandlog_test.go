package admin

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/rs/zerolog"
)

func TestLogCommands(t *testing.T) {
	s := newService(t)
	for _, name := range []string{"alice", "bob"} {
		if _, err := s.Do(t.Context(), NewUser{Name: name}); err != nil {
			t.Fatal(err)
		}
	}
	mux := http.NewServeMux()
	mux.Handle("/", NewHandler(s))
	mux.HandleFunc("POST /v1/later", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusConflict) })

	path := filepath.Join(t.TempDir(), "socket")
	ln, err := Listen(path)
	if err != nil {
		t.Fatal(err)
	}
	var log bytes.Buffer
	srv := &http.Server{Handler: LogCommands(mux, zerolog.New(&log)), ConnContext: CallerContext}
	served := make(chan error)
	go func() { served <- srv.Serve(ln) }()
	c, err := Dial(t.Context(), path)
	if err != nil {
		t.Fatal(err)
	}
	for _, request := range []string{
		`PUT users/alice/password {"password":"x"}`, `PUT users/bob/disabled {"disabled":true}`, `PUT users/bob/disabled {"disabled":false}`, "GET users", "POST deliver", "POST later", "POST nowhere",
	} {
		f := append(strings.Fields(request), "")
		if resp, err := c.server.do(t.Context(), f[0], "/v1/"+f[1], "application/json", strings.NewReader(f[2])); err == nil {
			resp.Body.Close()
		}
	}
	if u, err := s.Store.User(t.Context(), "bob"); err != nil || u.Disabled {
		t.Errorf("bob is %+v, %v", u, err)
	}
	c.Close()
	srv.Shutdown(t.Context()) // later than all lines
	<-served
	var got []string
	for line := range strings.Lines(log.String()) {
		var l struct {
			Command, User, Message string
			UID                    *int
			Failed                 bool
		}
		if err := json.Unmarshal([]byte(line), &l); err != nil || l.Message != "administration" || l.UID == nil || *l.UID != os.Getuid() {
			t.Errorf("%v: %s", err, line)
		}
		if l.Failed {
			l.Command += " failed"
		}
		got = append(got, strings.TrimSpace(l.Command+" "+l.User))
	}
	want := "user passwd alice, user disable bob, user enable bob, POST /v1/later failed"
	if s := strings.Join(got, ", "); s != want {
		t.Errorf("got  %s\nwant %s", s, want)
	}
}

// TestLoggedNames checks that the log names the user of each command, and has no line for a dry
// run.
func TestLoggedNames(t *testing.T) {
	var log bytes.Buffer
	h := LogCommands(NewHandler(newService(t)), zerolog.New(&log))
	for _, c := range []struct{ method, path, body, want string }{
		{"POST", "users", `{"name":"ada@a.example","password":"secret"}`, `"command":"user add","user":"ada@a.example"`},
		{"POST", "users/import", `{"users":[{"name":"bob"}],"existing":"fail","dry":true}`, ""},
		{"POST", "users/ada@a.example/rename", `{"to":"eve"}`, `"command":"user rename","user":"ada@a.example","new_name":"eve"`},
		{"POST", "users/@a.example/rename-domain", `{"to":"@b.example","dry":true}`, ""},
		{"PUT", "quotas/@b.example", `{}`, `"command":"quota set","name":"@b.example"`},
		{"PUT", "events/groups/search", `{"paused":true}`, `"command":"events pause","group":"search","failed":true`},
		{"DELETE", "connections", `{"user":"eve","address":"192.0.2.1"}`, `"command":"kick","user":"eve","address":"192.0.2.1","failed":true`}, // no server is running
	} {
		log.Reset()
		h.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(c.method, "/v1/"+c.path, strings.NewReader(c.body)))
		want := c.want
		if want != "" {
			want = `{"level":"info",` + want + `,"message":"administration"}` + "\n"
		}
		if log.String() != want {
			t.Errorf("%s %s: got %s\nwant %s", c.method, c.path, log.String(), want)
		}
	}
}

// TestLoggedFields: each field of an operation with the tag log appears in the log.
func TestLoggedFields(t *testing.T) {
	for _, h := range operations {
		if h.request == nil {
			continue
		}
		for _, f := range reflect.VisibleFields(h.request) {
			name := f.Tag.Get("log")
			if name != "" && !slices.Contains(loggedFields, name) {
				t.Errorf("%s: the log lacks %s", h.route, name)
			}
		}
	}
}
