package placement

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"
)

const (
	// MaxRecords limits the users who were ever migrated, and with them a node's memory.
	MaxRecords = 2_000_000
	// Buckets is the number of parts in which nodes compare their tables.
	Buckets = 1024
)

// A Table has the records of all users. The cost of a change does not depend on their number. Any
// number of goroutines may use it.
type Table struct {
	saving  sync.Mutex // held during each change; guards the next fields
	file    *file      // nil: only in memory
	unsaved []Record

	droppedLine string // set by Open

	mu         sync.RWMutex
	buckets    [Buckets]map[string]Record // by user
	sums       [Buckets]uint64            // the XOR of the hashes in each bucket
	owners     map[string][]string        // the users whose records have a name in Names
	unfinished map[string]bool            // by user
	upstreams  map[string]int             // the number of records whose Place is on each backend
	size       int                        // of all buckets
	placed     int                        // records that have a Place
	changed    chan struct{}              // closed at the next change
}

// New returns a Table without a file.
func New() *Table {
	return &Table{
		owners:     map[string][]string{},
		unfinished: map[string]bool{},
		upstreams:  map[string]int{},
		changed:    make(chan struct{}),
	}
}

func bucketOf(user string) int { return int(hashOf(user) % Buckets) }

// Of returns the record of a user. It is zero if there is none.
func (t *Table) Of(user string) Record {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.of(user)
}

func (t *Table) of(user string) Record {
	if t.size == 0 { // saves the hash at each login of most installations
		return Record{}
	}
	return t.buckets[bucketOf(user)][user]
}

// Find is like Of, but also accepts one of Record.Names.
func (t *Table) Find(name string) Record {
	t.mu.RLock()
	defer t.mu.RUnlock()
	found := t.of(name)
	if found.Place != "" {
		return found
	}
	for _, user := range t.owners[name] {
		other := t.of(user)
		if found.Place == "" || other.replaces(found) {
			found = other
		}
	}
	return found
}

// Changed returns a channel that closes at the next change.
func (t *Table) Changed() <-chan struct{} {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.changed
}

// Placed returns the number of records with a Place.
func (t *Table) Placed() int {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.placed
}

// Upstreams returns the number of users whom the records lead to each backend, and to Local.
func (t *Table) Upstreams() map[string]int {
	t.mu.RLock()
	defer t.mu.RUnlock()
	counts := maps.Clone(t.upstreams)
	maps.DeleteFunc(counts, func(upstream string, count int) bool { return upstream == "" || count == 0 })
	return counts
}

// Unfinished returns the records of unfinished migrations, in no order.
func (t *Table) Unfinished() (list []Record) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for user := range t.unfinished {
		list = append(list, t.of(user))
	}
	return list
}

// Sums identifies the content of each bucket.
func (t *Table) Sums() [Buckets]uint64 {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.sums
}

// Bucket returns the records of one bucket, in no order.
func (t *Table) Bucket(i int) []Record {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return slices.Collect(maps.Values(t.buckets[i]))
}

// All returns all records, sorted by user.
func (t *Table) All() (list []Record) {
	for i := range Buckets {
		list = append(list, t.Bucket(i)...)
	}
	slices.SortFunc(list, func(a, b Record) int { return cmp.Compare(a.User, b.User) })
	return list
}

// Decide adds new records, and returns them with their times. These are later than those that the
// records have now, and than those of the known records. The records are in the file before anybody can
// learn of them, so a crash cannot take them back. After an error nothing has changed.
func (t *Table) Decide(records []Record) ([]Record, error) {
	t.saving.Lock()
	defer t.saving.Unlock()
	records = slices.Clone(records)
	added := 0
	for i := range records {
		r := &records[i]
		known := t.Of(r.User)
		if known.User == "" {
			added++
		}
		// The clock of another node may be ahead. The first moment is for AbortSwitches.
		times := []time.Time{time.Now(), r.At.Add(2), known.At.Add(2)}
		r.At = slices.MaxFunc(times, time.Time.Compare).UTC()
	}
	if t.size+added > MaxRecords {
		return nil, fmt.Errorf("%d users have been migrated, which is the limit", MaxRecords)
	}
	if err := t.save(records); err != nil {
		return nil, err
	}
	t.apply(records)
	return records, nil
}

// Merge adds the records that are later than the known ones, and returns those that give their users
// another place. If the file cannot be written, they count nevertheless, and the next call
// tries again.
func (t *Table) Merge(records []Record) (moved []Record, err error) {
	t.saving.Lock()
	defer t.saving.Unlock()
	applied, moved := t.apply(records)
	t.unsaved = append(t.unsaved, applied...)
	return moved, t.save(nil)
}

// save writes the unsaved records, and further ones. t.saving is held.
func (t *Table) save(further []Record) error {
	records := slices.Concat(t.unsaved, further)
	if t.file != nil && len(records) > 0 {
		if err := t.file.append(records); err != nil {
			return err
		}
	}
	t.unsaved = nil
	return nil
}

// AbortSwitches ends the switches that a node has begun before its restart. It has not completed them,
// or else its file would say so. Each abort has the earliest possible time, so that it replaces no
// record that another node has made since.
func (t *Table) AbortSwitches(node string) {
	var aborts []Record
	for _, r := range t.Unfinished() {
		if r.Migration.State == Switching && r.By == node {
			r.Migration.State = Copying
			r.At = r.At.Add(1)
			aborts = append(aborts, r)
		}
	}
	_, _ = t.Merge(aborts) // the next start would make the same ones, so they need not be saved
}

// apply adds records to the memory. t.saving is held, unless the Table is being opened.
func (t *Table) apply(records []Record) (applied, moved []Record) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, r := range records {
		known := t.of(r.User)
		fits := known.User != "" || t.size < MaxRecords
		if r.User == "" || !fits || !r.replaces(known) {
			continue
		}
		t.remove(known)
		t.insert(r)
		applied = append(applied, r)
		if r.Switch != "" && r.Switch != known.Switch {
			moved = append(moved, r)
		}
	}
	if len(applied) > 0 {
		close(t.changed)
		t.changed = make(chan struct{})
	}
	return applied, moved
}

func (t *Table) insert(r Record) {
	i := bucketOf(r.User)
	if t.buckets[i] == nil {
		t.buckets[i] = map[string]Record{}
	}
	t.buckets[i][r.User] = r
	t.sums[i] ^= r.hash()
	t.size++
	t.upstreams[cmp.Or(r.Place.Upstream(), string(r.Place))]++
	if r.Place != "" {
		t.placed++
	}
	if r.Migration.Unfinished() {
		t.unfinished[r.User] = true
	}
	for _, name := range r.Names {
		t.owners[name] = append(t.owners[name], r.User)
	}
}

// remove undoes insert. r may be zero.
func (t *Table) remove(r Record) {
	if r.User == "" {
		return
	}
	i := bucketOf(r.User)
	delete(t.buckets[i], r.User)
	t.sums[i] ^= r.hash()
	t.size--
	t.upstreams[cmp.Or(r.Place.Upstream(), string(r.Place))]--
	if r.Place != "" {
		t.placed--
	}
	delete(t.unfinished, r.User)
	for _, name := range r.Names {
		t.owners[name] = slices.DeleteFunc(t.owners[name], func(user string) bool { return user == r.User })
		if len(t.owners[name]) == 0 {
			delete(t.owners, name)
		}
	}
}
