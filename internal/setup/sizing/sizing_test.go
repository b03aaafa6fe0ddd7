package sizing

import (
	"encoding/json"
	"flag"
	"os"
	"strings"
	"testing"

	"github.com/starling-mail/starling/docs"
)

func TestPlan(t *testing.T) {
	var last Plan
	for _, c := range []struct {
		users int
		store string
	}{{1, "embedded"}, {10_000, "embedded"}, {1_000_000, "postgres"}, {100_000_000, "postgres"}} {
		p, err := DefaultLoad(c.users).Plan()
		if err != nil {
			t.Fatal(err)
		}
		t.Logf("%d users: %+v", c.users, p)
		if p.Store != c.store || p.Nodes < last.Nodes || p.Disk <= last.Disk || p.Limit == "" || p.Nodes > maxNodes*p.Clusters {
			t.Errorf("%d users: %+v", c.users, p)
		}
		if capacity := float64(p.Nodes*p.Cores + p.Databases*p.DBCores); capacity < p.FullCores*coreHeadroom {
			t.Errorf("%d users keep %.0f of %.0f processors busy", c.users, p.FullCores, capacity)
		}
		last = p
	}
	for _, l := range []Load{{}, {Users: 1, Mails: -1}} {
		if _, err := l.Plan(); err == nil {
			t.Errorf("%+v has a plan", l)
		}
	}
}

// TestMillion checks the parts of the estimate that decide about a large installation.
func TestMillion(t *testing.T) {
	f, err := measured()
	if err != nil {
		t.Fatal(err)
	}
	l := DefaultLoad(1_000_000)
	p, err := l.Plan()
	if err != nil {
		t.Fatal(err)
	}
	r, login := l.rates(), f.Figures.Nodes[postgres].Login/1000
	if least := r.logins*login + r.mails*f.Figures.Nodes[postgres].Indexed/1000; p.FullCores < least {
		t.Errorf("%.0f processors are busy, but logins, deliveries and the index need %.0f", p.FullCores, least)
	}
	others := float64(p.Nodes/p.Clusters-1) * nodeCores
	if took := float64(p.Connected/p.Nodes) * login / others; took > recoverySeconds {
		t.Errorf("the logins of the clients of a failed node take %.0f s", took)
	}
	if float64(p.SearchRate*p.Clusters) < r.mails {
		t.Errorf("%d clusters index %d of %.0f messages a second each", p.Clusters, p.SearchRate, r.mails)
	}
}

// TestMeasured compares the formula with the measured mixture of commands of 10,000 clients, in which each
// command is a login, a SELECT, an APPEND, a STORE or a FETCH: the CPU time for a command must be similar.
func TestMeasured(t *testing.T) {
	var f struct {
		Figures struct {
			Nodes map[string]struct {
				Mix    float64 `json:"mix_cpu_ms"`
				Append float64 `json:"append_cpu_ms"`
			} `json:"nodes"`
		} `json:"figures"`
	}
	if err := json.Unmarshal(docs.Performance, &f); err != nil {
		t.Fatal(err)
	}
	m, err := measured()
	if err != nil {
		t.Fatal(err)
	}
	const commands = 5
	c := m.Figures.Nodes[embedded]
	c.Deliver, c.Indexed = f.Figures.Nodes[embedded].Append, 0 // the mixture has no index
	cores := rates{mails: 1, changes: 1, reads: 1, logins: 1}.usage(c).all()
	if estimate, got := cores*1000/commands, f.Figures.Nodes[embedded].Mix; estimate < got/2 || estimate > got*2 {
		t.Errorf("a command takes %.2f ms of CPU time, and the estimate is %.2f ms", got, estimate)
	}
}

var update = flag.Bool("update", false, "write the table of docs/guides/sizing.md")

// TestProxy checks that the nodes of a proxy have room for all clients while one of each cluster is down.
func TestProxy(t *testing.T) {
	f, err := measured()
	if err != nil {
		t.Fatal(err)
	}
	c := f.Figures.Proxies["Starling"]
	for _, users := range []int{1, 10_000, 1_000_000, 100_000_000} {
		p, err := DefaultLoad(users).PlanProxy()
		if err != nil {
			t.Fatal(err)
		}
		working := float64(p.Nodes - p.Clusters)
		clients := float64(p.Connected) / working
		switch {
		case working < 1 || p.Nodes > maxNodes*p.Clusters:
			t.Errorf("%d users have %d nodes in %d clusters", users, p.Nodes, p.Clusters)
		case clients > maxProxyClients || clients*c.MemoryKiB > p.Memory*(1<<20)/memoryHeadroom:
			t.Errorf("%d users: a node with %.0f GB has %.0f clients", users, p.Memory, clients)
		case p.FullCores*coreHeadroom > working*float64(p.Cores):
			t.Errorf("%d users keep %.0f processors busy: %+v", users, p.FullCores, p)
		}
	}
	if _, err := (Load{}).PlanProxy(); err == nil {
		t.Error("there is a plan for no users")
	}
}

// TestPage: docs/guides/sizing.md has the present estimates.
func TestPage(t *testing.T) {
	var table strings.Builder
	users := []int{10_000, 1_000_000, 100_000_000}
	var plans []Plan
	for _, n := range users {
		p, err := DefaultLoad(n).Plan()
		if err != nil {
			t.Fatal(err)
		}
		plans = append(plans, p)
	}
	if err := Write(&table, users, plans); err != nil {
		t.Fatal(err)
	}
	checkExample(t, "imapd plan", table.String())

	table.Reset()
	million := DefaultLoad(1_000_000)
	million.Clients = 3.6
	p, err := million.PlanProxy()
	if err != nil {
		t.Fatal(err)
	}
	if err := WriteProxy(&table, []int{million.Users}, []Plan{p}); err != nil {
		t.Fatal(err)
	}
	checkExample(t, "imapd plan --proxy --users 1000000 --clients 3.6", table.String())
}

// checkExample compares the output that the page shows for a command.
func checkExample(t *testing.T, command, output string) {
	t.Helper()
	const page, end = "../../../docs/guides/sizing.md", "```"
	start := "$ " + command + "\n"
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	before, rest, _ := strings.Cut(string(text), start)
	_, after, ok := strings.Cut(rest, end)
	if !ok {
		t.Fatalf("%s has no place for %s", page, command)
	}
	if want := before + start + output + end + after; *update {
		err = os.WriteFile(page, []byte(want), 0o644)
	} else if want != string(text) {
		t.Errorf("the estimate has changed: go test ./internal/setup/sizing -run TestPage -update\n%s", output)
	}
	if err != nil {
		t.Fatal(err)
	}
}
