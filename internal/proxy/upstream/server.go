package upstream

import (
	"cmp"
	"context"
	"sync/atomic"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/base/defaults"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/telemetry/loglimit"
)

// ServerOptions are the options of one server in a Store.
type ServerOptions struct {
	// Name identifies the server. The IDs of accounts and mailboxes are derived from Name, so it
	// must be the same on all nodes, and must not change when the address changes.
	Name string
	connpool.Options
	// ManyServers lets the callers of LogIn name the users' servers. Otherwise all users are on the server
	// of Options.Dialer. The IDs of mailboxes do not depend on the server, so users keep their
	// mailboxes if they move with their mail.
	ManyServers bool
	// MaxServers limits the servers that logins can name at the same time. 0: 1000.
	MaxServers int
	// Revision identifies the other options, see Store.SetServers.
	Revision string
	// Serves reports whether the user with this normalised name belongs to the server. It must
	// return quickly.
	Serves func(name string) bool
	// Compress compresses connections if the server supports it (RFC 4978). It needs
	// Options.Dialer.Deflate.
	Compress bool
	// KeepDelimiter shows clients the server's hierarchy delimiter instead of "/".
	KeepDelimiter bool
	// EmulateUTF8 offers clients UTF8=ACCEPT even if the server lacks it.
	EmulateUTF8 bool
	// Relayed means that clients log in by Relays, so that the Store only watches their mailboxes.
	Relayed bool
}

// A Master is a user of the server who may act for all others. The server still verifies each login
// with the client's own password or token, but further connections log in as the master. So a
// client stays connected after the user's password has changed or the token has expired.
type Master struct {
	User, Password string
	// Separator is Dovecot's auth_master_user_separator, such as "*". The master then logs in with
	// a name that consists of the user's name, Separator and the master's name. If Separator is
	// empty, the master uses AUTHENTICATE PLAIN, with the user as authorization identity (RFC 4616
	// §2).
	Separator string
}

// Auth returns the credentials with which the master logs in for a user. user is the name on the
// server.
func (m *Master) Auth(user string) imapclient.Auth {
	if m.Separator != "" {
		return imapclient.Password(user+m.Separator+m.User, m.Password)
	}
	return imapclient.SASLPlain(user, m.User, m.Password)
}

// A server is one of a Store's servers.
type server struct {
	*connpool.Server
	placed  *placedServers // nil for a single server; otherwise Server is not used
	o       ServerOptions
	renewed atomic.Pointer[connpool.Options] // see renew
	lines   loglimit.Lines                   // log lines about its mailboxes
	idle    idleRecord
	resyncs atomic.Uint64 // for mailstore.UpstreamStats

	// These are learnt from answers, and decide which commands are sent together.
	omitsUIDNext atomic.Bool // in the answer to SELECT, as Courier does
	delaysExists atomic.Bool // see box.appendAndFetch
}

func newServer(o ServerOptions) *server {
	sv := new(server)
	sv.renew(o)
	o.Renewed = sv.renewed.Load
	sv.o = o
	first := o.Prepare
	o.Prepare = func(ctx context.Context, c *imapclient.Conn) error {
		if first != nil {
			if err := first(ctx, c); err != nil {
				return err
			}
		}
		return sv.prepare(ctx, c)
	}
	sv.Server = connpool.New(o.Options)
	if o.ManyServers {
		o.MaxServers = cmp.Or(o.MaxServers, defaults.UpstreamsMaxServers)
		sv.placed = &placedServers{o: &o, all: map[endpoint]*placed{}, affinities: map[string]*affinity{}}
	}
	return sv
}

// renew takes over the limits and intervals of o.
func (sv *server) renew(o ServerOptions) {
	sv.renewed.Store(&o.Options)
	if sv.placed != nil {
		sv.placed.mu.Lock()
		defer sv.placed.mu.Unlock()
		sv.placed.o.MaxServers = cmp.Or(o.MaxServers, defaults.UpstreamsMaxServers)
	}
}

// close closes all connections.
func (sv *server) close() {
	sv.Close()
	if sv.placed != nil {
		sv.placed.close()
	}
}

// prepare enables extensions on a new connection. It enables UTF8=ACCEPT only where mailbox names need
// it, because envelopes could then have a form that some clients cannot read.
func (sv *server) prepare(ctx context.Context, c *imapclient.Conn) error {
	cmds := c.EnableForNames()
	caps := c.Caps()
	if caps.Has(imap.CapEnable) && caps.Has(imap.CapQResync) {
		// QRESYNC implies CONDSTORE (RFC 7162 §3.2.3). Naming both spares SELECT a parameter on any server.
		cmds = append(cmds, &imapclient.Enable{Caps: []imap.Cap{imap.CapCondStore, imap.CapQResync}})
	}
	if err := c.Prepare(ctx, cmds...); err != nil {
		return err
	}
	if sv.o.Compress && caps.Has("COMPRESS=DEFLATE") {
		return imapclient.IgnoreRefusal(c.Compress(ctx))
	}
	return nil
}

// Stats returns the statistics of each server, in the order of the options.
func (s *Store) Stats() []mailstore.UpstreamStats {
	servers := s.serverList()
	list := make([]mailstore.UpstreamStats, len(servers))
	byServer := make(map[*server]*mailstore.UpstreamStats, len(list))
	for i, sv := range servers {
		if sv.placed != nil {
			list[i], _ = sv.placed.stats()
		} else {
			list[i] = sv.Stats()
		}
		list[i].Name, list[i].Looks = sv.o.Name, sv.resyncs.Load()
		byServer[sv] = &list[i]
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, acc := range s.accounts {
		of := byServer[acc.server]
		if of == nil { // SetServers has removed the server
			continue
		}
		of.Users++
		for _, sess := range acc.sessions {
			sess.count(of)
		}
	}
	return list
}

// count adds the session's mailboxes to stats. Store.mu is held.
func (sess *session) count(stats *mailstore.UpstreamStats) {
	for _, b := range sess.boxes {
		stats.Mailboxes++
		if b.currentWatcher() != nil {
			stats.Followed++
		}
	}
	if sess.watcher != nil {
		sess.watcher.count(stats)
	}
}

// ServerStats returns the statistics of the servers that logins have named, without those of mailboxes.
func (s *Store) ServerStats() (list []mailstore.UpstreamServer) {
	for _, sv := range s.serverList() {
		if sv.placed != nil {
			_, servers := sv.placed.stats()
			for _, st := range servers {
				list = append(list, mailstore.UpstreamServer{Upstream: sv.o.Name, UpstreamStats: st})
			}
		}
	}
	return list
}
