// Package sizing estimates how many machines a number of users needs. It multiplies the rates of their
// actions by the CPU times and the memory in docs/performance.json.
package sizing

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"text/tabwriter"

	"github.com/starling-mail/starling/docs"
)

// A Load describes the users.
type Load struct {
	Users   int     // mailboxes
	Clients float64 // connected mail programs of each user in the busiest hour
	Mails   float64 // messages that each user receives a day
	Stored  float64 // mail of each user, in bytes
	Logins  float64 // logins of each client an hour: mobile clients often reconnect
}

// DefaultLoad is an estimate for people at work.
func DefaultLoad(users int) Load {
	return Load{Users: users, Clients: 1.5, Mails: 50, Stored: 2 << 30, Logins: 4}
}

const (
	busiestHourShare  = 0.15 // of a day's mail
	coreHeadroom      = 2    // a factor: half of the processors stay free
	memoryHeadroom    = 2    // a factor for the measured memory of clients and users
	nodeCores         = 8    // processors of a node in a cluster
	maxCores          = 32   // of the largest machine for the embedded store or a database
	minCores          = 2
	minDatabaseCores  = 4
	maxDiskGB         = 100 << 10 // of one machine
	maxNodes          = 10        // larger clusters were not measured
	baseMemory        = 2 << 30   // bytes of a node without users
	defaultSearchRate = 500       // of the setting search.rate

	// Each node remembers a password and about three addresses for each user of its cluster, and
	// has room for 8 million of each.
	bytesPerUser    = 4 * 50
	maxClusterUsers = 2_500_000

	// recoverySeconds is the time in which all clients of a node can log in again after a failure.
	recoverySeconds = 60

	// costs.Storm was measured with so many clients and processors.
	stormClients = 5000
	stormCores   = 2
)

// A Plan says which machines a Load needs.
type Plan struct {
	Store     string  `json:"store"`          // embedded, postgres, or none for a proxy
	Clusters  int     `json:"clusters"`       // groups of nodes with their own databases
	Nodes     int     `json:"nodes"`          // in all clusters, one of them as a reserve in each
	Cores     int     `json:"cores"`          // of each node
	Memory    float64 `json:"memory_gb"`      // of each node
	Databases int     `json:"databases"`      // in all clusters; 0: embedded
	DBCores   int     `json:"database_cores"` // of each database
	Disk      float64 `json:"disk_gb"`        // for mail and index, in all
	Limit     string  `json:"limit"`          // what would be exhausted first
	Writes    float64 `json:"writes_per_s"`   // in the busiest hour
	Connected int     `json:"clients"`        // at the same time
	FullCores float64 `json:"cores_in_use"`   // of all machines in the busiest hour
	// SearchRate is the lowest search.rate with which the index keeps up in the busiest hour.
	SearchRate int `json:"search_rate"`
	// LoginInterval is the highest upstream.login_interval that suits a proxy with one backend, in milliseconds.
	LoginInterval float64 `json:"login_interval_ms,omitempty"`
	// Backends is the number of backend servers that a proxy needs because of its local ports.
	Backends int `json:"min_backends,omitempty"`
}

// costs are the measured CPU times of one kind of store, in milliseconds.
type costs struct {
	Deliver float64 `json:"deliver_cpu_ms"`
	Indexed float64 `json:"deliver_indexed_cpu_ms"` // a delivery with its indexing
	Store   float64 `json:"store_cpu_ms"`
	Body    float64 `json:"body_cpu_ms"`
	Notice  float64 `json:"notice_cpu_ms"`
	Select  float64 `json:"select_cpu_ms"`
	Login   float64 `json:"login_tls_cpu_ms"`
	// Only measured for one node.
	FirstLogin float64 `json:"first_login_cpu_ms"`
	Storm      float64 `json:"storm_restart_s"` // seconds until all clients are back after a restart
}

// The names of two columns in performance.json.
const (
	embedded = "1 node, embedded store"
	postgres = "3 nodes, PostgreSQL"
)

// figures are the parts of performance.json that count here.
type figures struct {
	Figures struct {
		Nodes   map[string]costs      `json:"nodes"`
		Proxies map[string]proxyCosts `json:"cost"`
		Own     map[string]struct {
			Idle float64 `json:"idle_tls_kib"`
		} `json:"own-store"`
	} `json:"figures"`
}

func measured() (figures, error) {
	var f figures
	if err := json.Unmarshal(docs.Performance, &f); err != nil {
		return figures{}, err
	}
	one, several := f.Figures.Nodes[embedded], f.Figures.Nodes[postgres]
	smallest := min(one.Deliver, one.Indexed, one.FirstLogin, one.Storm, several.Deliver, several.Indexed, f.idleBytes())
	if smallest <= 0 {
		return figures{}, errors.New("docs/performance.json lacks figures for sizing")
	}
	return f, nil
}

// idleBytes returns the memory for one idle client.
func (f figures) idleBytes() float64 { return f.Figures.Own["Starling"].Idle * 1024 }

// reconnectSeconds returns the CPU time for a client that connects again, without a password hash.
func (f figures) reconnectSeconds() float64 {
	return f.Figures.Nodes[embedded].Storm * stormCores / stormClients
}

// rates are actions a second in the busiest hour.
type rates struct{ mails, changes, reads, notices, logins float64 }

func (l Load) rates() rates {
	mails := float64(l.Users) * l.Mails * busiestHourShare / 3600
	return rates{
		mails:   mails,
		changes: mails * 1.5, // read, and sometimes answered, moved or deleted
		reads:   mails * l.Clients,
		notices: mails * l.Clients,
		logins:  float64(l.Users) * l.Clients * l.Logins / 3600,
	}
}

// A usage is a number of busy processors, by kind of work.
type usage struct{ writes, index, other float64 }

func (u usage) all() float64 { return u.writes + u.index + u.other }

// usage counts no password hashes, because nodes remember right passwords. A login reads its user from
// the store instead, which counts as a second SELECT.
func (r rates) usage(c costs) usage {
	return usage{
		writes: (r.mails*c.Deliver + r.changes*c.Store) / 1000,
		index:  r.mails * max(0, c.Indexed-c.Deliver) / 1000,
		other:  (r.reads*c.Body + r.notices*c.Notice + r.logins*(c.Login+2*c.Select)) / 1000,
	}
}

// Plan returns the machines for the load.
func (l Load) Plan() (Plan, error) {
	f, err := measured()
	if err != nil {
		return Plan{}, err
	}
	if err := l.check(); err != nil {
		return Plan{}, err
	}
	if p, fits := l.planEmbedded(f); fits {
		return p, nil
	}
	return l.planPostgres(f), nil
}

func (l Load) check() error {
	if l.Users < 1 || l.Clients < 0 || l.Mails < 0 || l.Stored < 0 || l.Logins < 0 {
		return errors.New("the number of users must be positive, and no other number negative")
	}
	return nil
}

// demand returns a Plan with the fields that do not depend on the store.
func (l Load) demand() Plan {
	const withIndex = 1.1
	r := l.rates()
	return Plan{
		Connected: ceil(float64(l.Users) * l.Clients),
		Writes:    r.mails + r.changes,
		Disk:      gigabytes(float64(l.Users) * l.Stored * withIndex),
	}
}

// nodeMemory returns the gigabytes for a node with so many clients, in a cluster with so many users.
func (f figures) nodeMemory(clients, users float64) float64 {
	used := clients*f.idleBytes() + users*bytesPerUser
	return gigabytes(baseMemory + used*memoryHeadroom)
}

// reconnectLimit is the Plan.Limit if the clients' return after a failure needs most processors.
const reconnectLimit = "logins after a failure"

// planEmbedded returns the plan for one node with the embedded store, and whether the load fits on
// one machine.
func (l Load) planEmbedded(f figures) (p Plan, fits bool) {
	p = l.demand()
	r := l.rates()
	c := f.Figures.Nodes[embedded]
	u := r.usage(c)
	clients := float64(p.Connected)

	// A single node forgets the passwords at a restart. Then the clients of one user share a hash.
	hashes := float64(min(l.Users, p.Connected))
	coresForRecovery := (clients*f.reconnectSeconds() + hashes*c.FirstLogin/1000) / recoverySeconds
	coresForWork := u.all() * coreHeadroom
	cores := max(coresForWork, coresForRecovery)
	if cores > maxCores || p.Disk > maxDiskGB {
		return Plan{}, false
	}

	p.Store = "embedded"
	p.Clusters = 1
	p.Nodes = 1
	p.Cores = max(minCores, ceil(cores))
	p.FullCores = u.all()
	p.SearchRate = ceil(r.mails)
	p.Memory = f.nodeMemory(clients, float64(l.Users))
	p.Limit = highest(map[string]float64{
		reconnectLimit: coresForRecovery / maxCores,
		"processors":   coresForWork / maxCores,
		"the disk":     p.Disk / maxDiskGB,
	})
	return p, true
}

// planPostgres returns the plan for one or more clusters over PostgreSQL.
func (l Load) planPostgres(f figures) Plan {
	p := l.demand()
	r := l.rates()
	c := f.Figures.Nodes[postgres]
	u := r.usage(c)
	clients := float64(p.Connected)

	// The databases do most of the work of a change, and the nodes at most a quarter. Indexing
	// counts for both, because their shares were not measured.
	nodesForWork := (u.all() - u.writes*3/4) * coreHeadroom / nodeCores
	dbCores := (u.writes + u.index) * coreHeadroom
	// If one of n+1 nodes fails, the free processors of the other n take its clients. So n(n+1),
	// summed over all clusters, must be at least this.
	product := clients * (f.reconnectSeconds() + c.Select/1000) / (recoverySeconds * nodeCores / coreHeadroom)

	const maxWorkingNodes = maxNodes - 1 // one node is the reserve
	clustersForNodes := max(nodesForWork/maxWorkingNodes, product/(maxWorkingNodes*maxNodes))
	// One node at a time indexes the mail of a database, and it may be the same for all of a cluster.
	clustersForIndex := u.index * coreHeadroom / nodeCores
	clustersForUsers := float64(l.Users) / maxClusterUsers
	p.Clusters = ceil(max(clustersForNodes, clustersForIndex, clustersForUsers))
	clusters := float64(p.Clusters)

	nodesForRecovery := (math.Sqrt(1+4*product/clusters) - 1) / 2 * clusters // solves for n
	needed := max(p.Clusters, ceil(max(nodesForWork, nodesForRecovery)))

	p.Store = "postgres"
	p.Nodes = needed + p.Clusters // a reserve in each cluster
	p.Cores = nodeCores
	p.FullCores = u.all()
	p.Databases = max(p.Clusters, ceil(dbCores/maxCores))
	p.DBCores = min(maxCores, max(minDatabaseCores, ceil(dbCores/float64(p.Databases))))
	p.SearchRate = ceil(r.mails / clusters)
	p.Memory = f.nodeMemory(clients/float64(needed), float64(l.Users)/clusters)
	p.Limit = highest(map[string]float64{
		reconnectLimit:                nodesForRecovery,
		"processors of the nodes":     nodesForWork,
		"processors of the databases": dbCores / maxCores,
	})
	if p.Clusters > 1 {
		p.Limit = highest(map[string]float64{
			"nodes of a cluster, needed for " + p.Limit: clustersForNodes,
			"the node that indexes":                     clustersForIndex,
			"users of a cluster":                        clustersForUsers,
		})
	}
	return p
}

// Write writes a table of plans, one for each number of users.
func Write(out io.Writer, users []int, plans []Plan) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "USERS\tSTORE\tCLUSTERS\tNODES\tCORES\tMEMORY\tDATABASES\tCORES\tMAIL\tFIRST LIMIT")
	for i, p := range plans {
		databases, cores := "-", "-"
		if p.Databases > 0 {
			databases, cores = fmt.Sprint(p.Databases), fmt.Sprint(p.DBCores)
		}
		fmt.Fprintf(w, "%d\t%s\t%d\t%d\t%d\t%.0f GB\t%s\t%s\t%.0f TB\t%s\n",
			users[i], p.Store, p.Clusters, p.Nodes, p.Cores, p.Memory, databases, cores, math.Ceil(p.Disk/1000), p.Limit)
	}
	for i, p := range plans {
		if p.SearchRate > defaultSearchRate {
			fmt.Fprintf(w, "With %d users, raise search.rate to %d, or the search index falls behind.\n", users[i], p.SearchRate)
		}
	}
	return w.Flush()
}

func ceil(x float64) int { return int(math.Ceil(x)) }

func gigabytes(bytes float64) float64 { return math.Ceil(bytes / (1 << 30)) }

// highest returns the name with the highest value.
func highest(use map[string]float64) string {
	return slices.MaxFunc(slices.Sorted(maps.Keys(use)), func(a, b string) int { return cmp.Compare(use[a], use[b]) })
}
