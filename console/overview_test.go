package console

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/diagnosis/status"
	"github.com/starling-mail/starling/internal/proxy/health"
)

// overviewOf returns the overview of one node with these facts.
func overviewOf(t *testing.T, f status.Facts) *browser {
	f.Time, f.Node = time.Now(), "n1"
	report := new(status.Monitor).Update(&f)
	s := newSite(t, func(o *Options) {
		o.Nodes = func(context.Context) ([]Node, []string, error) {
			return []Node{{Name: "n1", Clients: f.Clients, Status: &report}}, nil, nil
		}
	})
	return newBrowser(t, s).logIn(root, rootPassword).get("/")
}

func TestOverviewOfOwnStore(t *testing.T) {
	b := overviewOf(t, status.Facts{Clients: 4, Counters: status.Counters{Commands: 200, FailedCommands: 3}})
	b.sees("No problems.", "4 connected clients", "1.5 % error rate", "notification latency", "2 users", "peak 4")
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
		"backend response time", "mail/a:143 unreachable 1", "has sent 3 bad commands", "n1 ready, reports problems")
	if strings.Contains(b.raw, "No problems") || strings.Contains(b.raw, "<b>refused") || !strings.Contains(b.raw, "/user?name=a%2bb%40example.org") {
		t.Error(b.raw)
	}
}
