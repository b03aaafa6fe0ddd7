package sizing

import (
	"errors"
	"fmt"
	"io"
	"math"
	"text/tabwriter"
	"time"

	"github.com/starling-mail/starling/internal/base/defaults"
)

// proxyCosts are the measured costs of one client with TLS at a proxy.
type proxyCosts struct {
	MemoryKiB float64 `json:"idle_kib"`
	Connect   float64 `json:"login_cpu_ms"` // login, SELECT and IDLE
	Mail      float64 `json:"mail_cpu_ms"`  // the notification of a message, and its download
}

// maxProxyClients limits the clients of one node, and with them the logins that reach the backends at
// once if it fails.
const maxProxyClients = 200_000

// localPorts is the number of connections that a node can keep to one address of a backend. Linux has 28,232
// ports by default, and closed connections keep theirs for a minute.
const localPorts = 25_000

// PlanProxy returns the nodes for the load in front of other servers.
func (l Load) PlanProxy() (Plan, error) {
	if err := l.check(); err != nil {
		return Plan{}, err
	}
	f, err := measured()
	if err != nil {
		return Plan{}, err
	}
	c := f.Figures.Proxies["Starling"]
	if min(c.MemoryKiB, c.Connect, c.Mail) <= 0 {
		return Plan{}, errors.New("docs/performance.json lacks figures for a proxy")
	}
	r := l.rates()
	p := Plan{Store: "none", Connected: ceil(float64(l.Users) * l.Clients)}
	clients := float64(p.Connected)
	// A change of flags, or a move, counts as much as a new message.
	p.FullCores = (r.logins*c.Connect + (r.reads+r.changes)*c.Mail) / 1000

	nodesForWork := p.FullCores * coreHeadroom / nodeCores
	nodesForClients := clients / maxProxyClients
	working := max(1, ceil(max(nodesForWork, nodesForClients)))
	p.Clusters = ceil(max(float64(working)/(maxNodes-1), float64(l.Users)/maxClusterUsers))
	working = max(working, p.Clusters)
	p.Nodes = working + p.Clusters // a reserve in each cluster

	// The free processors of the other nodes of its cluster take the clients of a failed node.
	others := float64(working) / float64(p.Clusters)
	recoveryWork := clients / float64(p.Nodes) * c.Connect / 1000
	coresForRecovery := recoveryWork / recoverySeconds / others * coreHeadroom
	coresForWork := p.FullCores * coreHeadroom / float64(working)
	p.Cores = max(minCores, ceil(max(coresForWork, coresForRecovery)))

	// After a restart of the backend, each node logs all its clients in again, besides the usual logins. That is
	// more than its share of a failed node's clients.
	loginsPerSecond := clients/recoverySeconds/float64(p.Nodes) + r.logins/float64(working)
	if loginsPerSecond > 0 {
		p.LoginInterval = math.Round(1e6/loginsPerSecond) / 1000
	}

	p.Backends = max(1, ceil(clients/float64(working)/localPorts))

	used := clients/float64(working)*c.MemoryKiB*1024 + float64(l.Users)/float64(p.Clusters)*bytesPerUser
	p.Memory = gigabytes(baseMemory + used*memoryHeadroom)
	p.Limit = highest(map[string]float64{
		reconnectLimit:      coresForRecovery / nodeCores,
		"processors":        coresForWork / nodeCores,
		"clients of a node": nodesForClients / float64(working),
	})
	return p, nil
}

// WriteProxy is Write for the results of PlanProxy.
func WriteProxy(out io.Writer, users []int, plans []Plan) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "USERS\tCLIENTS\tCLUSTERS\tNODES\tCORES\tMEMORY\tFIRST LIMIT")
	for i, p := range plans {
		fmt.Fprintf(w, "%d\t%d\t%d\t%d\t%d\t%.0f GB\t%s\n", users[i], p.Connected, p.Clusters, p.Nodes, p.Cores, p.Memory, p.Limit)
	}
	for i, p := range plans {
		interval := time.Duration(p.LoginInterval * float64(time.Millisecond))
		if interval > 0 && interval < defaults.UpstreamsLoginInterval {
			const advice = "With %d users on one backend, lower login_interval to \"%gms\", or logins will queue up.\n"
			fmt.Fprintf(w, advice, users[i], p.LoginInterval)
		}
		if p.Backends > 1 {
			const advice = "With %d users, use at least %d backend servers, or the nodes will run out of local ports.\n"
			fmt.Fprintf(w, advice, users[i], p.Backends)
		}
	}
	return w.Flush()
}
