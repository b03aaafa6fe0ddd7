package director

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/base/atomicfile"
)

// A Decision is an administrator's change to a server or a user. All nodes have the same decisions:
// the later one of two with the same key counts.
type Decision struct {
	Key   string    `json:"key"`   // see the constants Weight, State and Moved
	Value string    `json:"value"` // empty: the decision was withdrawn
	At    time.Time `json:"at"`
	By    string    `json:"by"` // node
	// Migration is set if a migration has made this decision with the key Moved.
	Migration Migration `json:"migration,omitzero"`
}

// The keys of decisions consist of one of these words and a name.
const (
	Weight = "weight " // of a server (UPSTREAM/ADDRESS): a number
	State  = "state "  // of a server: Down or Draining
	// Moved has the backend or the server (UPSTREAM/ADDRESS) of the user with this normalised name. With
	// UPSTREAM/ before it, the name is that of a mailbox or a domain (DomainOf) in only this pool.
	Moved = "user "
)

// The values of State.
const (
	Down     = "down"     // not used: its users get another server
	Draining = "draining" // the same, but the users leave one after another
)

const (
	// maxDecisions limits the decisions, and with them the messages between nodes.
	maxDecisions = 50_000
	// keepWithdrawn is the time after which a withdrawn decision is forgotten. A node that was away
	// for longer may bring the decision back.
	keepWithdrawn = 90 * 24 * time.Hour
)

// Decisions are the present decisions of all administrators. They outlive a restart.
type Decisions struct {
	file string // empty: only in memory

	mu      sync.Mutex
	m       map[string]Decision
	changed chan struct{} // closed at the next change

	saving sync.Mutex // held while the file is written
	saved  uint64     // changes in the file; guarded by saving
	count  uint64     // changes in m; guarded by mu
}

// OpenDecisions reads the decisions from a file, which need not exist.
func OpenDecisions(file string) (*Decisions, error) {
	ds := &Decisions{file: file, m: map[string]Decision{}, changed: make(chan struct{}), count: 1, saved: 1}
	if file == "" {
		return ds, nil
	}
	b, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return ds, nil
	} else if err != nil {
		return nil, err
	}
	var list []Decision
	if err := json.Unmarshal(b, &list); err != nil {
		return nil, fmt.Errorf("%s is damaged: %w; to begin without the administrators' decisions about "+
			"servers and users, delete it on this node: the other nodes send theirs", file, err)
	}
	ds.merge(list)
	return ds, nil
}

// Get returns the value of a decision, or an empty string.
func (ds *Decisions) Get(key string) string {
	value, _ := ds.get(key)
	return value
}

// get also returns a number that grows with each change.
func (ds *Decisions) get(key string) (value string, number uint64) {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	return ds.m[key].Value, ds.count
}

// Changed returns a channel that closes at the next change.
func (ds *Decisions) Changed() <-chan struct{} {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	return ds.changed
}

// all returns all decisions, sorted by key.
func (ds *Decisions) all() []Decision {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	maps.DeleteFunc(ds.m, func(_ string, decision Decision) bool { return decision.forgotten() })
	return slices.SortedFunc(maps.Values(ds.m), byKey)
}

func (d Decision) forgotten() bool { return d.Value == "" && time.Since(d.At) > keepWithdrawn }

// replaces reports whether d is later than other. All nodes break ties in the same way.
func (d Decision) replaces(other Decision) bool {
	return cmp.Or(d.At.Compare(other.At), cmp.Compare(d.By, other.By), cmp.Compare(d.Value, other.Value)) > 0
}

// decide sets the time of a new decision, so that it is later than the known one with the same key, and
// adds it. The decision is in the file before anybody can learn of it, so a crash cannot take it back.
func (ds *Decisions) decide(decision Decision) (Decision, error) {
	ds.saving.Lock()
	defer ds.saving.Unlock()
	list := ds.all()
	decision.At = time.Now().UTC()
	i, known := slices.BinarySearchFunc(list, decision, byKey)
	switch {
	case known:
		// The clock of another node may be ahead. The first moment is for Decisions.abortSwitches.
		if earliest := list[i].At.Add(2); decision.At.Before(earliest) {
			decision.At = earliest
		}
		list[i] = decision
	case len(list) >= maxDecisions:
		return decision, fmt.Errorf("there are %d decisions about servers and users already, which is the limit", maxDecisions)
	default:
		list = slices.Insert(list, i, decision)
	}
	if err := ds.write(list); err != nil {
		return decision, err
	}
	ds.merge([]Decision{decision})
	return decision, nil
}

func byKey(a, b Decision) int { return cmp.Compare(a.Key, b.Key) }

// merge adds the decisions that are later than the known ones.
func (ds *Decisions) merge(list []Decision) {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	before := ds.count
	for _, decision := range list {
		present, known := ds.m[decision.Key]
		fits := known || len(ds.m) < maxDecisions
		if fits && decision.replaces(present) && !decision.forgotten() {
			ds.m[decision.Key] = decision
			ds.count++
		}
	}
	if ds.count == before {
		return
	}
	close(ds.changed)
	ds.changed = make(chan struct{})
}

// digest identifies the present decisions.
func (ds *Decisions) digest() [sha256.Size]byte {
	h := sha256.New()
	for _, decision := range ds.all() {
		fmt.Fprintf(h, "%q %q %d %q\n", decision.Key, decision.Value, decision.At.UnixNano(), decision.By)
	}
	return [sha256.Size]byte(h.Sum(nil))
}

// changes returns the number of changes so far.
func (ds *Decisions) changes() uint64 {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	return ds.count
}

// save writes the decisions to the file. Callers that wait for each other share one write.
func (ds *Decisions) save() error {
	needed := ds.changes()
	ds.saving.Lock()
	defer ds.saving.Unlock()
	if ds.saved >= needed {
		return nil
	}
	count := ds.changes() // before all, so that the file has at least these changes
	if err := ds.write(ds.all()); err != nil {
		return err
	}
	ds.saved = count
	return nil
}

// write replaces the file, if there is one. ds.saving is held.
func (ds *Decisions) write(list []Decision) error {
	if ds.file == "" {
		return nil
	}
	b, err := json.MarshalIndent(list, "", "\t")
	if err != nil {
		return err
	}
	return atomicfile.Write(ds.file, b, 0o600)
}
