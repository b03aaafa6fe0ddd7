package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/events/webhook"
)

// TestWebhookKinds: package config has the same list of event kinds as package webhook.
func TestWebhookKinds(t *testing.T) {
	if got, want := config.WebhookKinds(), webhook.Kinds(); !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}

// A hooked is a receiver of webhooks. It records the user of each accepted event, and refuses the
// events of one user.
type hooked struct {
	mu       sync.Mutex
	accepted []string
	refused  string
}

func (h *hooked) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var e webhook.Event
	err := json.NewDecoder(r.Body).Decode(&e)
	h.mu.Lock()
	defer h.mu.Unlock()
	if err != nil || e.User == h.refused {
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	h.accepted = append(h.accepted, e.User)
}

func (h *hooked) refuse(user string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.refused = user
}

// await waits until h has accepted an event of the user.
func (h *hooked) await(t *testing.T, user string) {
	t.Helper()
	if err := eventually(func() error {
		h.mu.Lock()
		defer h.mu.Unlock()
		if !slices.Contains(h.accepted, user) {
			return fmt.Errorf("no event of %s: %q", user, h.accepted)
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
}

// TestEvents runs a server with a webhook. It tests the subcommands for durable groups both with
// the running server and without it.
func TestEvents(t *testing.T) {
	t.Parallel()
	h := new(hooked)
	srv := httptest.NewServer(h)
	defer srv.Close()
	monitor := freeAddr(t)
	_, file := folder(t, `
[admin]
listen = "`+monitor+`"
[search]
index = false # it has a group too
[events]
attempts = 2
retry_base = "10ms"
retry_max = "10ms"
[[webhook]]
name = "crm"
url = "`+srv.URL+`"
secret = "whsec_AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA"
kinds = ["account.credentials"]
`)
	run := func(args ...string) string { return imapd(t, append(args, "-c", file)...) }
	events := func(args ...string) string { return run(append([]string{"events"}, args...)...) }
	groups := func() (list []admin.EventGroup) {
		t.Helper()
		if err := json.Unmarshal([]byte(events("groups", "--json")), &list); err != nil {
			t.Fatal(err)
		}
		return list
	}
	// shows waits until the output of a command contains a text.
	shows := func(text string, args ...string) {
		t.Helper()
		if err := eventually(func() error {
			if out := events(args...); !strings.Contains(strings.Join(strings.Fields(out), " "), text) {
				return fmt.Errorf("%q is not in\n%s", text, out)
			}
			return nil
		}); err != nil {
			t.Fatal(err)
		}
	}
	code := func(want int, args ...string) {
		t.Helper()
		if got, out := tryImapd("", append([]string{"events", "-c", file}, args...)...); got != want {
			t.Errorf("%q: exit code %d, want %d\n%s", args, got, want, out)
		}
	}

	shows("there are no groups", "groups")
	p := start(t, "serve", "-c", file)
	p.await("serving")
	shows("webhook:crm running 0 - 0", "groups")
	h.refuse("bob")
	run("user", "add", "alice", "--random")
	run("user", "add", "bob", "--random")
	h.await(t, "alice")
	shows("webhook:crm", "dead", "list", "webhook:crm")
	var dead []admin.DeadEvent
	if err := json.Unmarshal([]byte(events("dead", "list", "--json")), &dead); err != nil || len(dead) != 1 || dead[0].Event.User != "bob" || dead[0].Attempts != 2 {
		t.Fatalf("%v %+v", err, dead)
	}
	shows("the receiver answered 400 Bad Request", "dead", "show", dead[0].ID)
	shows(`"kind": "account.credentials"`, "dead", "show", dead[0].ID)
	for _, want := range []string{"holding", "dead_letters", "given_up_total"} {
		line := "starling_events_" + want + `{group="webhook:crm",shard=""} 1` + "\n"
		if err := eventually(func() error {
			if _, metrics := fetch(t, "http://"+monitor+"/metrics"); !strings.Contains(metrics, line) {
				return errors.New("the metrics lack " + line)
			}
			return nil
		}); err != nil {
			t.Error(err)
		}
	}
	code(exitUsage, "dead", "delete", "") // must not select all
	h.refuse("")
	shows("1 dead letter will be handled again", "dead", "redeliver", dead[0].ID)
	h.await(t, "bob")
	shows("no dead letters", "dead", "list")

	events("pause", "webhook:crm")
	shows("webhook:crm paused", "groups")
	run("user", "add", "carol", "--random")
	events("resume", "webhook:crm")
	h.await(t, "carol")
	code(1, "remove", "webhook:crm") // refused, because the server serves the group
	p.stop()

	// Without a server, the events remain unhandled in the store.
	shows("webhook:crm unserved", "groups")
	run("user", "add", "dave", "--random")
	if list := groups(); len(list) != 1 || list[0].Behind == 0 {
		t.Errorf("%+v", list)
	}
	code(3, "lag", "--over", "0s")
	code(0, "lag", "webhook:crm", "--over", "1h")
	for _, args := range [][]string{{"lag", "webhook:none"}, {"pause", "webhook:none"}, {"dead", "list", "webhook:none"}, {"dead", "show", "99"}, {"remove", "webhook:none"}} {
		code(1, args...)
	}
	for _, args := range [][]string{{}, {"dead"}, {"pause"}, {"lag", "--over", "soon"}, {"dead", "delete"}, {"dead", "delete", "1", "--all"}, {"dead", "delete", "--all", "--group", "x"}, {"dead", "list", "--limit", "0"}} {
		code(2, args...)
	}
	shows("0 dead letters deleted", "dead", "delete", "--all")
	p = start(t, "serve", "-c", file)
	h.await(t, "dave")
	p.stop()
	events("remove", "webhook:crm")
	shows("there are no groups", "groups")
}

// TestWebhookFaults: check-config also finds faults in files that the configuration names.
func TestWebhookFaults(t *testing.T) {
	_, file := folder(t, `
[[webhook]]
name = "crm"
url = "https://hooks.example.org/"
secret = "whsec_AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA"
ca_file = "absent.pem"
`)
	out, err := exec.Command("imapd", "check-config", "-c", file).Output()
	if err == nil || !strings.Contains(string(out), "webhook[0].ca_file: open ") {
		t.Errorf("%v\n%s", err, out)
	}
}

// TestShowGroups: a group that has a state in two databases has one row with the totals or, with
// --shards, one row for each database.
func TestShowGroups(t *testing.T) {
	groups := []admin.EventGroup{{Name: "b", Shard: "x", Node: "n1", Behind: 1, Lag: 61, Dead: 1}, {Name: "a", Shard: "x", Paused: true}, {Name: "b", Shard: "y", Node: "n2", Behind: 2, Lag: 3, Dead: 1}, {Name: "c", Shard: "y", Node: "n1", Rebuild: true}}
	for _, c := range []struct {
		shards bool
		want   string
	}{
		{false, "GROUP STATE BEHIND LAG DEAD NODE\na paused 0 - 0 -\nb running 3 1m1s 2 n1,n2\nc rebuilding 0 - 0 n1\n"},
		{true, "GROUP STATE BEHIND LAG DEAD NODE SHARD\na paused 0 - 0 - x\nb running 1 1m1s 1 n1 x\nb running 2 3s 1 n2 y\nc rebuilding 0 - 0 n1 y\n"},
	} {
		var out strings.Builder
		if err := (&app{stdout: &out}).showGroups(byGroup(groups, c.shards), c.shards); err != nil {
			t.Fatal(err)
		}
		got := ""
		for line := range strings.Lines(out.String()) {
			got += strings.Join(strings.Fields(line), " ") + "\n"
		}
		if got != c.want {
			t.Errorf("%s\nwant\n%s", got, c.want)
		}
	}
}
