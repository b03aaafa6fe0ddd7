package node

import (
	"github.com/starling-mail/starling/config"
	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/imapserver/stream"
	"github.com/starling-mail/starling/imapserver/wire"
	"github.com/starling-mail/starling/mailstore"
	"github.com/starling-mail/starling/tracker"
)

// newIMAP creates the IMAP server and its trackers. The caller must close the server first, then
// the trackers.
func (n *Node) newIMAP(c *config.Config, certs *stream.Certificates) (*imapserver.Server, *tracker.Set, error) {
	var err error
	if n.saltKey, err = saltKey(c); err != nil {
		return nil, nil, err
	}
	trackers := tracker.New(tracker.Options{
		Store:       n.store,
		Bus:         n.bus,
		Log:         n.log,
		Budget:      int64(c.Tracker.Budget),
		GapWait:     c.Tracker.GapWait,
		CompareRate: c.Tracker.CompareRate,
	})
	n.auth = n.newAuthenticator(c)
	n.logins = newLastLogins(n.local, n.log)
	o := imapserver.Options{Store: n.store, Trackers: trackers, Auth: recordedAuth{n.auth, n.logins}, Settings: settings(c), Index: n.search.searcher(), Contact: c.IMAP.Contact, Log: n.log}
	o.Names, o.Sharing, o.SubmissionUsers = n.names, n.share(c), c.IMAP.SubmissionUsers
	o.Filters = c.IMAP.FilterAdmins
	o.Doors = &n.doors
	if n.admin.Push.Certificate() != nil {
		o.ApplePush = n.admin.Push
	}
	if n.upstreams != nil {
		o.Lacks = ^mailstore.Ability(0) // an upstream's abilities are known only after one of its users has logged in
	}
	if certs != nil {
		o.TLS, o.Certificates = certs.Config(), certs.Shown
		o.ClientUser = clientUser(c, certs)
	}
	for _, f := range c.IMAP.ID {
		o.ID = append(o.ID, wire.IDField{Name: f.Name, Value: f.Value})
	}
	srv, err := imapserver.New(o)
	if err != nil {
		trackers.Close()
		return nil, nil, err
	}
	n.endLogins(srv)
	n.subscribe("quota warnings", eventbus.Async, srv.WarnOfQuotas, nil)
	return srv, trackers, nil
}

func settings(c *config.Config) imapserver.Settings {
	s := imapserver.DefaultSettings()
	s.MaxConnections = c.IMAP.MaxConnections
	s.MaxPerUser = c.IMAP.MaxPerUser
	s.MaxPerAddress = c.IMAP.MaxPerAddress
	s.AppendLimit = int64(c.IMAP.AppendLimit)
	s.AppendMessages = c.IMAP.AppendMessages
	s.AppendMemory = int64(c.IMAP.AppendMemory)
	s.MaxBadCommands = c.IMAP.MaxBadCommands
	s.LoginTimeout = c.IMAP.LoginTimeout
	s.CommandTimeout = c.IMAP.CommandTimeout
	s.SearchTimeout = c.IMAP.SearchTimeout
	s.SearchWorkers = c.IMAP.SearchWorkers
	s.SortMemory = int64(c.IMAP.SortMemory)
	s.SearchContexts = c.IMAP.SearchContexts
	s.NotifyLimit = c.IMAP.NotifyLimit
	s.BodyCache = int64(c.IMAP.BodyCache)
	s.ReadAhead = int64(c.IMAP.ReadAhead)
	s.Autologout = c.IMAP.Autologout
	s.WriteTimeout = c.IMAP.WriteTimeout
	s.KeepAlive = c.IMAP.KeepAlive
	s.ParkAfter = c.IMAP.ParkAfter
	s.Compress = c.IMAP.Compress
	s.Unauthenticate = c.IMAP.Unauthenticate
	s.Command.Line, s.Command.Literal, s.Command.Command = int(c.IMAP.MaxLine), int(c.IMAP.MaxLiteral), int(c.IMAP.MaxCommand)
	s.MaxKeywords = c.Store.MaxKeywords
	s.MaxGrants, s.ShareWithGroups = c.Sharing.MaxGrants, c.Sharing.Groups
	s.ShareAcrossDomains, s.TrustDomain = c.Sharing.AcrossDomains, c.Sharing.TrustDomain
	return s
}

func plaintextAuth(c *config.Config) imapserver.PlaintextAuth {
	switch c.IMAP.PlaintextAuth {
	case config.PlaintextLoopback:
		return imapserver.PlaintextLoopback
	case config.PlaintextAlways:
		return imapserver.PlaintextAlways
	}
	return imapserver.PlaintextNever
}
