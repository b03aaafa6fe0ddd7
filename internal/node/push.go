package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/auth/source"
	"github.com/starling-mail/starling/internal/certificates"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/events/durable"
	"github.com/starling-mail/starling/internal/events/push"
	"github.com/starling-mail/starling/internal/events/webhook"
	"github.com/starling-mail/starling/internal/network/clientconn"
	"github.com/starling-mail/starling/internal/proxy/upstream"
	"github.com/starling-mail/starling/mailbox"
)

// newPush returns the service for devices, or nil if it is not configured.
func (n *storeStage) newPush(c *config.Config) *push.Service {
	entries := n.entries()
	if entries == nil || !c.Push.Enabled() {
		return nil
	}
	o := push.Options{
		AppleCertificate: c.Push.AppleCertificate,
		AppleURL:         c.Push.AppleURL,
		CAFile:           c.Push.CAFile,
		Store:            n.local,
		Entries:          entries,
		User:             n.findUser,
		Access:           n.sourceAccess,
		CompareSource:    n.compareSource,
		CanWatch:         n.canWatch,
		Watch:            n.watchNow,
		Folder:           n.upstreamMailbox,
		Log:              n.log,
	}
	for _, url := range c.Push.Ntfy {
		o.Servers = append(o.Servers, push.Server{Kind: push.Ntfy, URL: url})
	}
	for _, url := range c.Push.Gotify {
		o.Servers = append(o.Servers, push.Server{Kind: push.Gotify, URL: url})
	}
	return push.New(o)
}

// findUser finds a local user, or one on a backend. For a user whom a lookup does not know, it
// returns the error together with the account of the devices.
func (n *storeStage) findUser(ctx context.Context, name string) (mailbox.User, error) {
	normal, err := n.names.Normalize(name)
	if err != nil || !n.proxy.Serves(normal) {
		return auth.FindUser(ctx, n.local, n.names, name)
	}
	a, _, err := n.proxy.Find(ctx, normal)
	if err == nil {
		normal = a.Name
	}
	return mailbox.UpstreamUser(normal, upstream.NameID(normal)), err
}

// sourceAccess implements push.Options.Access.
func (n *storeStage) sourceAccess(ctx context.Context, user string) (err error) {
	switch bridge := n.proxy.BridgeOf(user); {
	case bridge == auth.OAuthBridge:
		return n.bridgedAccess(ctx, user)
	case bridge != auth.NoBridge:
		err = n.bridgedAccess(ctx, user)
		if mailbox.KindOf(err) == mailbox.NonExistent { // the backend has the list of its users
			return nil
		}
	case n.sources == nil:
		return nil
	case n.proxy.Serves(user):
		err = n.lookupAccess(ctx, user)
	default:
		err = n.localAccess(ctx, user)
	}
	if errors.Is(err, auth.ErrDisabled) || errors.Is(err, auth.ErrExpired) {
		return &mailbox.Error{Kind: mailbox.NoPerm, Op: "check user", Err: err}
	}
	return err
}

// compareSource implements push.Options.CompareSource.
func (n *storeStage) compareSource(ctx context.Context, user, hash string) (auth.SourceState, error) {
	if n.sources == nil {
		return auth.SourceLacksUser, nil
	}
	return n.hasher.CompareSource(ctx, n.sources, user, hash)
}

// lookupAccess asks the lookup of a user's backend.
func (n *storeStage) lookupAccess(ctx context.Context, user string) error {
	u := n.proxy.UpstreamOf(user)
	if u == nil || u.Lookup == "" || !n.config.Load().AuthSource(u.Lookup).Wants(user) {
		return nil
	}
	err := n.sources.Source(u.Lookup).Access(ctx, user)
	switch {
	case errors.Is(err, source.ErrNoLookup):
		return nil
	case errors.Is(err, source.ErrUnknown):
		_, _, err = n.proxy.Find(ctx, user) // the backend may accept users without an entry
	}
	return err
}

// localAccess asks the sources about a local user, unless the store has the user's password.
func (n *storeStage) localAccess(ctx context.Context, user string) error {
	u, err := n.local.User(ctx, user)
	if mailbox.KindOf(err) == mailbox.NonExistent {
		return nil // renamed or removed in the store; an event tells the devices
	}
	if err != nil || !u.DefersToSources() {
		return err
	}
	return n.sources.Access(ctx, u.Name)
}

// pushGroup returns the durable group that turns events into notices for devices.
func (n *storeStage) pushGroup(names *webhook.Names) durable.Group {
	return durable.Group{
		Name: "push",
		Handle: func(ctx context.Context, d durable.Delivery) error {
			mails := names.Reader()
			first := d.Events[0]
			account := first.Account
			if mails.OnUpstream(first) {
				origin, err := mails.Origin(ctx, first)
				if err != nil {
					return err
				}
				account = upstream.NameID(origin.User)
			}
			return n.push.Handle(ctx, mails, account, d.Events)
		},
	}
}

// renewTimeout limits how long a login waits for a store that can only be read. The next login tries
// again.
const renewTimeout = 3 * time.Second

// renewPassword implements auth.Options.Renew. The push service learns of the new hash first, so that
// it does not take it for a change of the password.
func (n *storeStage) renewPassword(ctx context.Context, name, old, renewed string) error {
	ctx, cancel := context.WithTimeout(ctx, renewTimeout)
	defer cancel()
	if n.push != nil {
		err := n.push.RenewPassword(ctx, name, old, renewed)
		if err != nil {
			return err
		}
	}
	return n.local.RenewPassword(ctx, name, old, renewed)
}

// appleValidity returns the validity of a certificate for pushes, or nothing if it is nil.
func appleValidity(c *config.Config, cert *push.Certificate) []clientconn.Validity {
	if cert == nil {
		return nil
	}
	return []clientconn.Validity{{File: c.Push.AppleCertificate, From: cert.Leaf.NotBefore, Until: cert.Leaf.NotAfter}}
}

// appleProblems returns the problems of a certificate for pushes, which may be nil.
func appleProblems(c *config.Config, cert *push.Certificate) (list []certificates.Problem) {
	for _, v := range appleValidity(c, cert) {
		left := time.Until(v.Until)
		switch {
		case left <= 0:
			day := v.Until.UTC().Format(time.DateOnly)
			list = append(list, certificates.Problem{Validity: v, Text: "the certificate expired on " + day + ", so Apple refuses pushes"})
		case left <= v.Warning(c.TLS.ExpiryWarning):
			list = append(list, certificates.Problem{Validity: v, Text: certificates.DescribeExpiry(v, time.Now())})
		}
	}
	return list
}

// checkPush returns the faults of the files in [push].
func checkPush(c *config.Config) error {
	var apple error
	if c.Push.AppleCertificate != "" {
		_, apple = push.LoadCertificate(c.Push.AppleCertificate)
	}
	return errors.Join(checkCAFile("push.ca_file", c.Push.CAFile), atKey("push.apple_certificate", apple))
}

// DescribePush returns a line about the certificate for pushes, or "".
func DescribePush(c *config.Config) string {
	cert, err := push.LoadCertificate(c.Push.AppleCertificate)
	if err != nil {
		return "" // there is none, or Check reports the error
	}
	return fmt.Sprintf("push.apple_certificate: for the topic %s, until %s\n", cert.Topic, cert.Leaf.NotAfter.UTC().Format(time.DateOnly))
}
