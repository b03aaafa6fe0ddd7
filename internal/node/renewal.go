package node

import (
	"context"
	"crypto/sha256"
	"os"
	"time"

	"github.com/starling-mail/starling/config"
	"github.com/starling-mail/starling/internal/pause"
)

// A renewal reloads files whose content changes. It reads them by their paths, because neither
// inotify nor a file's times show every change behind symbolic links or on network file systems.
type renewal struct {
	files        func() []string
	reload       func()
	loaded, seen [sha256.Size]byte // the content at the last reload, and at the last look
}

// newRenewals returns the renewals of the certificates and the cluster's keys. Call it before these
// are read, so that no change is missed.
func (s *Server) newRenewals(c *config.Config) (list []*renewal) {
	if len(c.TLS.Certificates) > 0 {
		list = append(list, &renewal{reload: func() { s.reloadCertificates() }, files: func() []string {
			files := []string{c.TLS.ClientCA, c.TLS.ClientCRL}
			for _, p := range presentCertificates(c) {
				files = append(files, p.Cert, p.Key)
			}
			return files
		}})
	}
	if c.Cluster.Enabled {
		list = append(list, &renewal{reload: func() { s.reloadKeys(c) }, files: func() []string { return []string{c.Cluster.KeysFile} }})
	}
	for _, r := range list {
		r.loaded = r.content()
	}
	return list
}

func (r *renewal) content() [sha256.Size]byte {
	h := sha256.New()
	for _, file := range r.files() {
		b, _ := os.ReadFile(file) // reload reports the error
		h.Write(b)
	}
	return [sha256.Size]byte(h.Sum(nil))
}

// look reloads changed files once they are the same as at the last look: a certificate and its key
// are written one after the other.
func (r *renewal) look() {
	now := r.content()
	if now == r.seen && now != r.loaded {
		r.loaded = now
		r.reload()
	}
	r.seen = now
}

// watchRenewals looks at the files every second, until ctx ends.
func watchRenewals(ctx context.Context, list []*renewal) {
	for pause.Sleep(ctx, time.Second) == nil {
		for _, r := range list {
			r.look()
		}
	}
}
