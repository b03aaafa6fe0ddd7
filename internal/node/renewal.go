package node

import (
	"context"
	"time"

	"github.com/starling-mail/starling/internal/base/filewatch"
	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/certificates"
	"github.com/starling-mail/starling/internal/config"
)

const (
	// renewalInterval is the time between two polls of a few files.
	renewalInterval = time.Second
	// filesPerInterval lengthens this time for many files, so that an idle node stays idle.
	filesPerInterval = 400
	// maxUnsettled limits the polls for which continuing changes put off a reload.
	maxUnsettled = 5
)

// A renewal reloads files that change.
type renewal struct {
	inspect func() (state filewatch.Fingerprint, files int)
	reload  func()

	loaded    filewatch.Fingerprint // the state at the last reload
	seen      filewatch.Fingerprint // the state at the last poll
	skip      int                   // polls to leave out
	unsettled int                   // polls that have put off the reload
}

// newRenewals returns the renewals of the certificates and the cluster's keys. Call it before these
// are read, so that no change is missed.
func (b *base) newRenewals(c *config.Config) (list []*renewal) {
	if len(c.TLS.Certificates) > 0 {
		reload := func() { b.server.Load().reloadCertificates() }
		list = append(list, &renewal{
			inspect: func() (filewatch.Fingerprint, int) { return certificates.Inspect(b.config.Load()) },
			reload:  reload,
		})
		// By itself, so that many pairs do not delay a revocation.
		list = append(list, contentRenewal(reload, c.TLS.ClientCA, c.TLS.ClientCRL))
	}
	if c.Cluster.Enabled {
		list = append(list, contentRenewal(func() { b.server.Load().reloadKeys(c) }, c.Cluster.KeysFile))
	}
	for _, r := range list {
		r.loaded, _ = r.inspect()
	}
	return list
}

func contentRenewal(reload func(), files ...string) *renewal {
	return &renewal{
		inspect: func() (filewatch.Fingerprint, int) { return filewatch.Sum(files...), len(files) },
		reload:  reload,
	}
}

// poll reloads changed files once they are the same as at the last poll: a certificate and its key
// are written one after the other.
func (r *renewal) poll() {
	if r.skip > 0 {
		r.skip--
		return
	}
	now, files := r.inspect()
	settled := now == r.seen || r.unsettled == maxUnsettled
	r.seen = now
	if now != r.loaded && !settled {
		r.unsettled++
		return
	}
	r.unsettled = 0
	r.skip = files / filesPerInterval
	if now != r.loaded {
		r.loaded = now
		r.reload()
	}
}

// watchRenewals polls the files until ctx ends.
func watchRenewals(ctx context.Context, list []*renewal) {
	for pause.Sleep(ctx, pause.Aligned(renewalInterval)) == nil {
		for _, r := range list {
			r.poll()
		}
	}
}
