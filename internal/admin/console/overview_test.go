package console

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/proxy/health"
	"github.com/starling-mail/starling/internal/status"
)

// overviewOf returns the overview of one node with these facts.
func overviewOf(t *testing.T, f status.Facts) *browser {
	f.Time, f.Node = time.Now(), "n1"
	report := new(status.Monitor).Update(&f)
	s := newSite(t, func(o *Options) {
		o.Nodes = func(context.Context) ([]Node, []string, error) {
			return []Node{{Name: "n1", Clients: f.Clients, Status: report}}, nil, nil
		}
	})
	return newBrowser(t, s).logIn(root, rootPassword).get("/")
}

func TestOverviewOfOwnStore(t *testing.T) {
	b := overviewOf(t, status.Facts{Clients: 4, Counters: status.Counters{Commands: 200, FailedCommands: 30, Work: status.Work{Failures: 3}}})
	b.sees("No problems.", "4 connected clients", "1.5 % failed IMAP commands", "notification latency", "2 users", "peak 4")
	b.sees("6 min ago now")
	if strings.Contains(b.raw, "ackend") || strings.Count(b.raw, "<rect") != 2 {
		t.Errorf("backends, or wrong charts: %s", b.raw)
	}
}

func TestOverviewOfProxy(t *testing.T) {
	dead := health.Status{Service: health.IMAP, State: health.Unreachable, Err: errors.New("<b>refused")}
	b := overviewOf(t, status.Facts{
		Backends: []status.BackendFacts{{Upstream: "mail", Address: "a:143", Users: []string{"a+b@example.org"}, Statuses: []health.Status{dead}}},
		Faults:   []status.ClientFault{{Kind: status.BadCommands, Address: "192.0.2.1", Count: 3, Last: time.Now()}},
	})
	b.sees("1 problem", "The backend mail/a:143 is unreachable.", "<b>refused", "Start the backend", "#a-backend-is-unreachable",
		"backend latency", "mail/a:143 – unreachable 1", "n1 ready, reports problems")
	b.find(`(?s)id="nodes".*<details id="client-notes">\s*<summary>1 note about individual clients: invalid commands.*has sent 3 bad commands`)
	b.find(`href="https://[^"]*/docs/troubleshooting.md#a-backend-is-unreachable"`)
	if strings.Contains(b.raw, "No problems") || strings.Contains(b.raw, "<b>refused") || !strings.Contains(b.raw, "/user?name=a%2bb%40example.org") {
		t.Error(b.raw)
	}
}

func TestOverviewOfShortHang(t *testing.T) {
	b := overviewOf(t, status.Facts{Backends: []status.BackendFacts{{Upstream: "mail", Address: "a:143", Pool: true, HangsFor: time.Minute}}})
	b.sees("Users are waiting for mail/a:143.", "hanging").misses("No problems")
}

func TestOverviewShowsTheClusterAtWork(t *testing.T) {
	report := status.Report{Rates: status.Rates{Deliveries: 0.02, Events: 1.5, Notifications: 1234.4}}
	s := newSite(t, func(o *Options) {
		o.Nodes = func(context.Context) ([]Node, []string, error) {
			toN2 := Peer{Name: "n2", Connected: true, RoundTrip: time.Millisecond, Sent: 4321}
			return []Node{{Name: "n1", Status: report, Peers: []Peer{toN2}}, {Name: "n2", Status: status.Report{}}}, nil, nil
		}
		o.Activity = func(_ context.Context, nodes []string) status.Activity {
			return status.Activity{Missing: nodes[1:], Changes: []status.Change{
				{User: "<b>ada", Cause: status.Delivery, Node: "n1", Clients: 2, Notified: []string{"n2", "n3"}, Latency: 4 * time.Millisecond},
				{User: "bob", Cause: "STORE", Node: "n1"},
				{User: "cat", Clients: 1, Notified: []string{"n3"}},
			}}
		}
	})
	newBrowser(t, s).logIn(root, rootPassword).get("/").sees(
		"0.02 deliveries/s", "1.5 events/s", "1,234 notifications/s", "4,321 0.50 ms",
		"<b>ada Delivery on n1 2 clients notified on n2 and n3 4.00 ms",
		"bob Flags changed on n1 no client notified", "cat Other change 1 client notified on n3", "because of no answer: n2.")
}
