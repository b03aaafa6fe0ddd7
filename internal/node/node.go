package node

import (
	"context"
	"sync"

	"github.com/starling-mail/starling/auth"
	"github.com/starling-mail/starling/config"
	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/imapserver/stream"
	"github.com/starling-mail/starling/internal/door"
	"github.com/starling-mail/starling/internal/relay"
	"github.com/starling-mail/starling/lmtp"
	"github.com/starling-mail/starling/sharing"
	"github.com/starling-mail/starling/tracker"
)

// A Node can authenticate users and speak all mail protocols, but has no listeners.
type Node struct {
	*eventStage
	certs   *stream.Certificates // nil without TLS
	saltKey []byte               // see auth.Options.SaltKey

	auth    *auth.Authenticator
	sharing *sharing.Watcher // nil if users cannot share mailboxes

	doors    door.Set // counts and drains the clients of all listeners
	trackers *tracker.Set
	imap     *imapserver.Server
	lmtp     *lmtp.Server
	relay    *relay.Server // POP3, ManageSieve and submission
	relayer  *relayer      // ends the sessions of relay whose login is no longer valid

	imapShutdown sync.Once
}

func newNode(events *eventStage, c *config.Config, certs *stream.Certificates, tokens auth.Tokens) (*Node, error) {
	salt, err := saltKey(c)
	if err != nil {
		return nil, err
	}
	host, err := hostname(c)
	if err != nil {
		return nil, err
	}
	temporary, err := makeTempDir(c)
	if err != nil {
		return nil, err
	}

	n := &Node{
		eventStage: events,
		certs:      certs,
		saltKey:    salt,
		sharing:    events.watchRights(c),
		trackers:   events.newTrackers(c),
	}
	n.auth = n.newAuthenticator(c, tokens)
	n.imap, err = n.newIMAP(c)
	if err != nil {
		n.closeWatchers()
		return nil, err
	}
	delivery := n.lmtpOptions(c, host, temporary)
	delivery.Doors = &n.doors
	delivery.MayPost = n.mayPost
	delivery.Route = n.routeDelivery
	n.lmtp = lmtp.New(delivery)
	n.relayer = &relayer{Node: n}
	n.relay = n.newRelay(c, host)

	n.endOutdatedLogins()
	n.followGrants()
	n.subscribe("quota warnings", eventbus.Async, n.imap.WarnOfQuotas, nil)
	return n, nil
}

// close ends the IMAP connections that are left.
func (n *Node) close(ctx context.Context) error {
	err := n.shutDownIMAP(ctx)
	n.closeWatchers()
	return err
}

// shutDownIMAP says BYE to all IMAP clients, and waits until they are gone. Later calls do nothing.
func (n *Node) shutDownIMAP(ctx context.Context) (err error) {
	n.imapShutdown.Do(func() { err = n.imap.Shutdown(ctx) })
	return err
}

// closeWatchers stops following mailboxes and rights.
func (n *Node) closeWatchers() {
	n.trackers.Close()
	if n.sharing != nil {
		n.sharing.Close()
	}
}
