// Package placement records where the mail of migrated users is
// (docs/internals/design/migrations.md#records).
//
// Each node has a [Table] with the same records: of two records for one user, the later one counts.
// Records are never forgotten, so a node that was away for any time cannot bring an old one back.
// Package director sends them to the other nodes.
package placement

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"time"
)

// A Record says where the mail of one user is.
type Record struct {
	User string `json:"user"` // normalised
	// Place overrides the configuration. It is empty if the record was dropped, and for a first migration
	// that release 0.7.0 has left unfinished.
	Place Place `json:"place,omitempty"`
	// Names also lead to the user's mail: aliases, and the results of AccountName for former accounts.
	// SetMigration adds a mark for each former source. The list must not be modified.
	Names []string `json:"names,omitempty"`
	// Switch identifies the migration that has brought the mail to Place. It is empty until the user's
	// first migration is done.
	Switch string `json:"switch,omitempty"`
	// Migration is the latest one. Until it is Done, Place is its source.
	Migration Migration `json:"migration,omitzero"`
	At        time.Time `json:"at"`
	By        string    `json:"by,omitempty"` // node
}

// IsDropped reports whether the record only says that the configuration decides.
func (r Record) IsDropped() bool { return r.Place == "" && r.Migration.State == "" }

// A Migration is the state of a user's move to other storage.
type Migration struct {
	State string `json:"state"`
	From  string `json:"from"`
	To    string `json:"to"`
}

// The states of a Migration.
const (
	// Refused means that the migration has ended before its copy. It is no claim on the target.
	Refused = "refused"
	// Copying means that the target may have a copy of the user's mail.
	Copying = "copying"
	// Switching means that no node serves the user, until the node in By decides on another state.
	Switching = "switching"
	Done      = "done"
	// Abandoned means that an administrator has given up the migration, and that the user still needs the record.
	Abandoned = "abandoned"
)

// Unfinished reports whether the migration was tried, and has neither switched the user nor been given up.
func (m Migration) Unfinished() bool { return m.State == Refused || m.HasClaim() }

// HasClaim reports whether the mail at the target is the copy of this migration.
func (m Migration) HasClaim() bool { return m.State == Copying || m.State == Switching }

// formerMark begins the entries of Record.Names that stand for former sources.
const formerMark = "(former)" + accountMark

// SetMigration replaces the migration, and remembers the source of a completed one.
func (r *Record) SetMigration(m Migration) {
	mark := formerMark + r.User + accountMark + r.Migration.From
	if r.Migration.State == Done && !slices.Contains(r.Names, mark) {
		r.Names = append(slices.Clip(r.Names), mark)
	}
	r.Migration = m
}

// KnownPlaces returns the user's place, both sides of the latest migration, and the sources of earlier
// ones, as "imapd migrate --to" names them.
func (r Record) KnownPlaces() []string {
	places := []string{r.Place.String(), r.Migration.From, r.Migration.To}
	for _, name := range r.Names {
		if place, isMark := strings.CutPrefix(name, formerMark+r.User+accountMark); isMark {
			places = append(places, place)
		}
	}
	return places
}

// A Place is Local, a backend, a server of a pool as UPSTREAM/ADDRESS, or the result of OnHost.
type Place string

// Local is the built-in store.
const Local Place = "(local)"

const hostMark = "/host "

// OnHost returns the place on a backend whose address replaces the host that the lookup names.
func OnHost(upstream, address string) Place { return Place(upstream + hostMark + address) }

// Upstream returns the name of the backend, or "" if the place is empty or Local.
func (p Place) Upstream() string {
	if p == Local {
		return ""
	}
	name, _, _ := strings.Cut(string(p), "/")
	return name
}

// Host returns the address that was given to OnHost, or "".
func (p Place) Host() string {
	_, address, _ := strings.Cut(string(p), hostMark)
	return address
}

// SameStorage reports whether two places have the same mail. The servers of a pool share theirs.
func (p Place) SameStorage(other Place) bool {
	return p == other || p.Upstream() != "" && p.Upstream() == other.Upstream() && p.Host() == other.Host()
}

// String returns the place as "imapd migrate --to" names it.
func (p Place) String() string {
	if p == Local {
		return "local"
	}
	return strings.Replace(string(p), hostMark, "/", 1)
}

// accountMark cannot occur in the name of a user.
const accountMark = "\t"

// AccountName identifies the mail that a login opens on a backend. host is empty unless a lookup has
// named it.
func AccountName(upstream, host, login string) string {
	return upstream + accountMark + host + accountMark + login
}

// replaces reports whether r is later than other. All nodes break ties in the same way.
func (r Record) replaces(other Record) bool {
	return cmp.Or(r.At.Compare(other.At), cmp.Compare(r.By, other.By), cmp.Compare(r.Place, other.Place)) > 0
}

// hash identifies a version of a user's record.
func (r Record) hash() uint64 {
	return hashOf(fmt.Sprintf("%q %d %q %q", r.User, r.At.UnixNano(), r.By, string(r.Place)))
}

func hashOf(text string) uint64 {
	sum := sha256.Sum256([]byte(text))
	return binary.BigEndian.Uint64(sum[:])
}
