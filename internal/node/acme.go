package node

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/certificates"
	"github.com/starling-mail/starling/internal/certificates/acme"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/mailstore/postgres"
	"github.com/starling-mail/starling/internal/mailstore/sharded"
	"github.com/starling-mail/starling/internal/network/cafile"
	"github.com/starling-mail/starling/mailbox"
)

// prepareACME creates a certificate with which the server can start, if it will get a real one only
// later.
func prepareACME(c *config.Config, log zerolog.Logger) error {
	if len(c.ACME.Domains) == 0 {
		return nil
	}
	if err := os.MkdirAll(c.Server.DataDir, 0o700); err != nil {
		return err
	}
	created, err := acme.Placeholder(certificates.ACMEFile(c), c.ACME.Domains)
	if err != nil {
		return fmt.Errorf("acme: %w", err)
	}
	if created {
		log.Warn().
			Strs("domains", c.ACME.Domains).
			Msg("clients get a self-signed certificate until the certificate authority has issued one")
	}
	return nil
}

// setUpACME prepares the renewal of the certificate, if configured.
func (s *Server) setUpACME(c *config.Config) error {
	if len(c.ACME.Domains) == 0 {
		return nil
	}
	roots, err := cafile.Load(c.ACME.CAFile)
	if err != nil {
		return fmt.Errorf("acme.ca_file: %w", err)
	}
	key, err := c.ACME.EABKey()
	if err != nil {
		return fmt.Errorf("acme.eab_hmac_key: %w", err)
	}
	s.acme = acme.New(acme.Options{
		Domains:   c.ACME.Domains,
		Email:     c.ACME.Email,
		Directory: c.ACME.Directory,
		Profile:   c.ACME.Profile,
		Binding:   acme.Binding{KeyID: c.ACME.EABKeyID, MACKey: key},
		Roots:     roots,
		RootsFile: c.ACME.CAFile,
		Store:     s.acmeStore(c),
		File:      certificates.ACMEFile(c),
		Changed:   s.reloadCertificates,
		Log:       s.log,
	})
	return nil
}

// serveACME renews the certificate and answers the certificate authority, until ctx ends. If
// another program uses the port, users can still read their mail: the present certificate is valid
// for weeks.
func (s *Server) serveACME(ctx context.Context) {
	if s.acme == nil {
		return
	}
	c := s.config.Load().ACME
	limits := httpLimits{protocol: "acme", connections: c.MaxConnections, timeout: c.Timeout}

	// The port is open before the first order, so that the authority can reach it.
	ln, err := listenTCP(ctx, c.Listen)
	var renewing sync.WaitGroup
	defer renewing.Wait()
	renewing.Go(func() { s.acme.Run(ctx) })

	logged := "" // the last error in the log
	for {
		if err == nil {
			s.log.Info().Str("protocol", "acme").Str("address", c.Listen).Msg("listening")
			err = s.serveHTTP(ctx, ln, s.acme, limits)
		}
		if ctx.Err() != nil {
			return
		}
		if err.Error() != logged {
			logged = err.Error()
			s.log.Error().
				Err(err).
				Str("key", "acme.listen").
				Msg("the certificate authority cannot ask this server, so the certificate may not be renewed; trying again every minute")
		}
		if pause.Sleep(ctx, time.Minute) != nil {
			return
		}
		ln, err = listenTCP(ctx, c.Listen)
	}
}

// acmeStore returns the place of the certificate that all nodes share: the database, if they have
// one, unless a directory is configured.
func (n *Node) acmeStore(c *config.Config) acme.Store {
	if files, ok := n.local.(sharedFiles); ok && c.ACME.Folder == "" {
		return acmeRecord{files}
	}
	return acme.Folder(cmp.Or(c.ACME.Folder, c.Server.DataDir))
}

// sharedFiles are files in the database of several nodes.
type sharedFiles interface {
	SharedFile(ctx context.Context, name string) ([]byte, error)
	ChangeSharedFile(ctx context.Context, name string, change func(old []byte) ([]byte, error)) error
}

// An acmeRecord keeps the certificate in the database.
type acmeRecord struct{ files sharedFiles }

const acmeRecordName = "acme"

// Load implements acme.Store.
func (r acmeRecord) Load(ctx context.Context) ([]byte, error) {
	return r.files.SharedFile(ctx, acmeRecordName)
}

// Update implements acme.Store.
func (r acmeRecord) Update(ctx context.Context, change func(old []byte) ([]byte, error)) error {
	err := r.files.ChangeSharedFile(ctx, acmeRecordName, change)
	if mailbox.KindOf(err) == mailbox.InUse {
		return acme.ErrBusy
	}
	return err
}

var (
	_ sharedFiles = (*postgres.Store)(nil)
	_ sharedFiles = (*sharded.Store)(nil)
)
