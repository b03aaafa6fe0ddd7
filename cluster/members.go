package cluster

import (
	"cmp"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/telemetry/loglimit"
)

// A Member is a node as gossip describes it.
type Member struct {
	Name     string
	Instance uint64         // random for each process
	Gossip   netip.AddrPort // its gossip address
	Stream   string         // its stream address, host:port; empty if it accepts no streams
	Version  string
	Codecs   []string // codecs that the node can read
	Draining bool     // the node is about to leave and accepts no new clients
	// The node announces its interest, and sends other nodes only the events that they listen to.
	Interest bool
	Requests bool // the node accepts requests
	Self     bool // the Member is this node
	// StreamOnly is true if gossip has lost the node, but the stream to it works.
	StreamOnly bool
	// Keys that the node accepts, starting with the key in use.
	Keys []Fingerprint

	meta meta
}

// members holds the cluster's members according to gossip.
type members struct {
	self    string
	log     zerolog.Logger
	changed chan struct{} // holds an item after each change
	// joins gets addresses to join at once, such as that of a node whose name has become free.
	joins chan netip.AddrPort

	absences    absences
	conflictLog loglimit.Lines // by name

	mu           sync.Mutex
	byName       map[string]Member
	claims       map[string]netip.AddrPort // the other address at which a member's name was last seen
	malformed    uint64                    // malformed metadata received
	conflicts    uint64                    // times that another node was seen with a member's name
	lastConflict Conflict
	conflictSeen time.Time // when another node was last seen with this node's name
}

// conflictMemory is the time after a name conflict during which other members possibly do not know
// this node. By its end, they have declared the other node dead and freed the name.
const conflictMemory = time.Minute

func newMembers(self string, log zerolog.Logger) *members {
	return &members{
		self:    self,
		log:     log,
		changed: make(chan struct{}, 1),
		joins:   make(chan netip.AddrPort, maxJoin),
		byName:  make(map[string]Member),
		claims:  make(map[string]netip.AddrPort),
	}
}

// gone removes a node that has left or failed. If the node has already returned at another address,
// gossip has refused it there, and does not hear of it again unless this node joins it.
func (m *members) gone(name string) {
	m.mu.Lock()
	m.absences.depart(m.byName[name])
	delete(m.byName, name)
	if at, ok := m.claims[name]; ok {
		delete(m.claims, name)
		m.requestJoin(at)
	}
	m.mu.Unlock()
	m.signal()
}

// requestJoin has the node join an address soon. It does not block.
func (m *members) requestJoin(at netip.AddrPort) {
	select {
	case m.joins <- at:
	default:
	}
}

// conflict records that another node was seen with a member's name.
func (m *members) conflict(name string, gossip, other netip.AddrPort) {
	m.mu.Lock()
	m.conflicts++
	m.lastConflict = Conflict{Name: name, Addresses: [2]netip.AddrPort{gossip, other}, At: time.Now()}
	if name == m.self {
		m.conflictSeen = time.Now()
	} else {
		m.claims[name] = other
	}
	m.mu.Unlock()
	if due, _ := m.conflictLog.Due(name); due {
		m.log.Error().Str("name", name).Stringer("address", gossip).Stringer("other", other).Msg("two nodes have one name")
	}
}

// noteNamesake records a stream from a second node with a member's name. Gossip sees no conflict if that
// node also advertises the member's address.
func (m *members) noteNamesake(name string, from net.Addr) {
	remote, ok := from.(*net.TCPAddr)
	m.mu.Lock()
	defer m.mu.Unlock()
	member, known := m.byName[name]
	if !ok || !known {
		return
	}
	other := netip.AddrPortFrom(remote.AddrPort().Addr().Unmap(), member.Gossip.Port())
	if other != member.Gossip { // otherwise it may have just restarted
		m.lastConflict = Conflict{Name: name, Addresses: [2]netip.AddrPort{member.Gossip, other}, At: time.Now()}
	}
}

// A Conflict is the sighting of two nodes with one name.
type Conflict struct {
	Name      string
	Addresses [2]netip.AddrPort // for gossip
	At        time.Time
}

// LastConflict returns the latest Conflict, or the zero value.
func (n *Node) LastConflict() Conflict {
	n.members.mu.Lock()
	defer n.members.mu.Unlock()
	return n.members.lastConflict
}

// hasNameConflict reports whether other members possibly know a different node by this node's name.
func (m *members) hasNameConflict() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return !m.conflictSeen.IsZero() && time.Since(m.conflictSeen) < conflictMemory
}

// present adds or updates a member.
func (m *members) present(name string, gossip netip.AddrPort, meta []byte) {
	member, err := parseMember(name, gossip, meta)
	member.Self = name == m.self
	m.mu.Lock()
	if err != nil {
		m.malformed++
		delete(m.byName, name)
	} else {
		m.byName[name] = member
		m.absences.arrive(member)
	}
	m.mu.Unlock()
	if err != nil {
		m.log.Warn().Err(err).Str("node", name).Msg("ignoring a member with malformed data")
	}
	m.signal()
}

// parseMember returns the Member for a node's metadata.
func parseMember(name string, gossip netip.AddrPort, meta []byte) (Member, error) {
	if err := CheckName(name); err != nil {
		return Member{}, err
	}
	about, err := parseMeta(meta)
	if err != nil || !gossip.IsValid() {
		return Member{}, errMeta
	}
	member := Member{
		Name:     name,
		Instance: about.instance,
		Gossip:   gossip,
		Version:  about.version,
		Draining: about.draining,
		Interest: about.interest,
		Requests: about.requests,
		Keys:     about.keys,
		meta:     about,
	}
	if about.stream != "" {
		host, port, err := net.SplitHostPort(about.stream)
		if err != nil {
			return Member{}, errMeta
		}
		if a, err := netip.ParseAddr(host); host == "" || err == nil && a.IsUnspecified() {
			host = gossip.Addr().String()
		}
		member.Stream = net.JoinHostPort(host, port)
	}
	for _, c := range about.codecs {
		member.Codecs = append(member.Codecs, c.String())
	}
	return member, nil
}

func (m *members) signal() { pause.Wake(m.changed) }

// lastKnown returns the latest state of an instance, whether it is a member or has departed.
func (m *members) lastKnown(earlier Member) Member {
	if latest, ok := m.absences.member(earlier.Name); ok && latest.Instance == earlier.Instance {
		return latest
	}
	return earlier
}

// all returns the members, sorted by name.
func (m *members) all() []Member {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.SortedFunc(maps.Values(m.byName), func(a, b Member) int { return cmp.Compare(a.Name, b.Name) })
}
