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

// TestPage: docs/guides/sizing.md has the present estimate.
func TestPage(t *testing.T) {
	const page, start, end = "../../docs/guides/sizing.md", "$ imapd plan\n", "```"
	users := []int{10_000, 1_000_000, 100_000_000}
	var plans []Plan
	for _, n := range users {
		p, err := DefaultLoad(n).Plan()
		if err != nil {
			t.Fatal(err)
		}
		plans = append(plans, p)
	}
	var table strings.Builder
	if err := Write(&table, users, plans); err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	before, rest, _ := strings.Cut(string(text), start)
	_, after, ok := strings.Cut(rest, end)
	if !ok {
		t.Fatalf("%s has no place for the table", page)
	}
	if want := before + start + table.String() + end + after; *update {
		err = os.WriteFile(page, []byte(want), 0o644)
	} else if want != string(text) {
		t.Errorf("the estimate has changed: go test ./internal/sizing -run TestPage -update\n%s", table.String())
	}
	if err != nil {
		t.Fatal(err)
	}
}
