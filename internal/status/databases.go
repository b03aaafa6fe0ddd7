package status

import (
	"maps"
	"slices"
	"strings"
	"time"
)

// failoverGrace is how long a node leaves a database out of its report after the identity has
// changed. Other nodes may have read theirs just before the failover or restart.
const failoverGrace = 30 * time.Second

// knownDatabases has the last identity of each database of a node, by shard.
type knownDatabases map[string]knownDatabase

type knownDatabase struct {
	identity string
	changed  time.Time // zero for the first identity
}

// update records the identities in f, and returns those that other nodes must have too.
func (known *knownDatabases) update(f *Facts) map[string]string {
	if *known == nil {
		*known = make(knownDatabases)
	}
	stable := make(map[string]string)
	for shard, identity := range f.Store.Identities {
		database, seen := (*known)[shard]
		if seen && database.identity != identity {
			database.changed = f.Time
		}
		database.identity = identity
		(*known)[shard] = database
		if f.Time.Sub(database.changed) >= failoverGrace {
			stable[shard] = identity
		}
	}
	return stable
}

// compareDatabases returns a problem for each shard for which the nodes use different databases.
func compareDatabases(nodes []Node) (problems []Problem) {
	shards := make(map[string]map[string][]string) // names of nodes, by shard and identity
	for _, node := range nodes {
		for shard, identity := range node.Report.Databases {
			if shards[shard] == nil {
				shards[shard] = make(map[string][]string)
			}
			shards[shard][identity] = append(shards[shard][identity], node.Name)
		}
	}
	for shard, users := range shards {
		if len(users) > 1 {
			problems = append(problems, differentDatabases(shard, users))
		}
	}
	return problems
}

// differentDatabases returns the problem for a shard. nodes has their names by identity.
func differentDatabases(shard string, nodes map[string][]string) Problem {
	p := newProblem(SettingsDiffer, shard, "The nodes use different databases.")
	if shard != "" {
		p.Text = "The nodes use different databases for the shard " + shard + "."
	}
	p.Severity = Critical
	p.Impact = "New mail is split between the databases, and users see different mail on each node."
	p.Remedy = "Stop the nodes with the wrong database, and correct their dsn. Do not delete that database: it may contain new mail."
	var parts []string
	for _, identity := range slices.Sorted(maps.Keys(nodes)) {
		parts = append(parts, strings.Join(nodes[identity], ", ")+": "+identity)
		p.Nodes = append(p.Nodes, nodes[identity]...)
	}
	slices.Sort(p.Nodes)
	return p.because(strings.Join(parts, "; "))
}
