package upstream

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"strconv"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/frontend/ending"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

// A Place is the server of one user.
type Place struct {
	Address  string // host:port; empty: that of Options.Dialer, with its Security
	Security imapclient.Security
	// AnyCertificate means that the server's certificate is not verified.
	AnyCertificate bool
	User           string // the user's name there; empty: the usual one

	// Leave is closed when the user must leave the server: the clients complete their commands and get
	// BYE, and then all connections are closed. Lost is closed when the node must not use the
	// server any more: all connections are closed at once. Nil channels have no effect.
	Leave, Lost <-chan struct{}
	// Notice, if not nil, gives the terms on which the clients leave, before Leave is closed.
	Notice *ending.Notice
	// Held, if not nil, is asked before each write to the server. It returns nil while the node may
	// use the server, otherwise the reason for clients and the log.
	Held func() error
	// Release, if not nil, is called once, when this node has closed its last connection for the
	// user. If the user is at the same server already, it is called at once, and the earlier Place
	// counts. It may run on any goroutine, and must not wait.
	Release func()
	// Relocator, if not nil, lets idle clients stay connected when the user leaves for a server with the
	// same storage.
	Relocator Relocator
}

// A Relocator finds the successor of a user's place in a pool.
type Relocator interface {
	// Relocated reports whether the user leaves the place for another server of the pool.
	Relocated() bool
	// Next waits for the user's next place, which has a Relocator too. The caller has closed its
	// connections to this one.
	Next(context.Context) (Place, error)
	// Arrived reports the result of the logins at a place that Next has returned. After an error it
	// may wait until the pool has judged the server.
	Arrived(context.Context, error)
	// CountRelocation counts a relocation as unfinished until done is called, once. A pool begins only
	// as many moves as its servers can follow.
	CountRelocation() (done func())
}

func (p *Place) release() {
	if p.Release != nil {
		p.Release()
	}
}

// sameServer reports whether both places are one mailbox.
func (p *Place) sameServer(o *Place) bool {
	return p.endpoint() == o.endpoint() && p.User == o.User
}

// Dialer returns d for the server of the place.
func (p *Place) Dialer(d *imapclient.Dialer) *imapclient.Dialer {
	d = d.To(p.Address, p.Security)
	if p.AnyCertificate {
		d.TLS = &tls.Config{InsecureSkipVerify: true}
	}
	return d
}

func (p *Place) endpoint() endpoint { return endpoint{p.Address, p.Security, p.AnyCertificate} }

// hostName matches the names of hosts.
var hostName = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9_.-]*$`)

const maxHostName = 253

// check returns an error if no server can have this address.
func (p *Place) check() error {
	host, port, err := net.SplitHostPort(p.Address)
	if err != nil {
		return fmt.Errorf("the address %q is not of the form host:port", p.Address)
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return fmt.Errorf("the address %q has no port from 1 to 65535", p.Address)
	}
	if ip, err := netip.ParseAddr(host); err == nil {
		if ip.IsUnspecified() || ip.IsMulticast() {
			return fmt.Errorf("%q is the address of no server", p.Address)
		}
	} else if len(host) > maxHostName || !hostName.MatchString(host) {
		return fmt.Errorf("the address %q has neither a host name nor an IP address", p.Address)
	}
	return nil
}

// An endpoint identifies one of the servers of a backend.
type endpoint struct {
	address        string
	security       imapclient.Security
	anyCertificate bool
}

// A placed server is one of the servers that logins have named.
type placed struct {
	*connpool.Server
	idle       idleRecord
	affinities int       // of users who are there now
	unused     time.Time // when the last of them left
}

// placedServers are the servers of a backend with ManyServers. Each has its own backoff, login rate and
// statistics, so a server that is down concerns only its own users.
type placedServers struct {
	o *ServerOptions

	mu         sync.Mutex
	affinities map[string]*affinity // by RoutedLogin.User
	all        map[endpoint]*placed
	past       mailstore.UpstreamStats // of forgotten servers
	closed     bool
}

const (
	// forgetAfter is how long an unused server keeps its backoff and statistics.
	forgetAfter = 10 * time.Minute
)

var errTooManyServers = errors.New("the users of the [[upstream]] are on more servers than allowed (max_servers)")

// server returns the server of a place, and counts one more affinity to it. mu is held.
func (s *placedServers) server(p *Place) (*placed, error) {
	at := p.endpoint()
	found := s.all[at]
	if found == nil {
		s.forget(forgetAfter)
		if len(s.all) >= s.o.MaxServers {
			s.forget(0)
		}
		if len(s.all) >= s.o.MaxServers {
			return nil, errTooManyServers
		}
		o := s.o.Options
		if at != (endpoint{o.Dialer.Addr, o.Dialer.Security, false}) {
			o.Dialer = p.Dialer(o.Dialer)
		}
		o.Log = o.Log.With().Str("server", at.address).Logger()
		found = &placed{Server: connpool.New(o)}
		s.all[at] = found
	}
	found.affinities++
	return found, nil
}

// forget removes the servers that have been unused for the given time. mu is held.
func (s *placedServers) forget(unused time.Duration) {
	for at, p := range s.all {
		if p.affinities == 0 && time.Since(p.unused) >= unused {
			delete(s.all, at)
			st := p.Stats()
			st.Down = false
			addStats(&s.past, st)
		}
	}
}

// addStats adds the counts of one server to those of a backend.
func addStats(sum *mailstore.UpstreamStats, st mailstore.UpstreamStats) {
	sum.Down = sum.Down || st.Down
	sum.Working += st.Working
	sum.Idle += st.Idle
	sum.Watching += st.Watching
	sum.Waiting += st.Waiting
	sum.Opened += st.Opened
	sum.Trusted += st.Trusted
	sum.Refused += st.Refused
	sum.Failed += st.Failed
	sum.Turned += st.Turned
	sum.Broken += st.Broken
}

// stats returns the statistics of each server, by address, and their sum. The sum is Down if one of the
// servers is.
func (s *placedServers) stats() (sum mailstore.UpstreamStats, list []mailstore.UpstreamStats) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.forget(forgetAfter)
	sum = s.past
	for at, p := range s.all {
		st := p.Stats()
		st.Name, st.Users = at.address, p.affinities
		list = append(list, st)
		addStats(&sum, st)
	}
	return sum, list
}
