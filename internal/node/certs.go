package node

import (
	"context"
	"time"

	"github.com/starling-mail/starling/internal/admin/monitor"
	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/status"
)

// reloadCertificates reads the certificates again. Connected clients keep the old ones.
func (s *Server) reloadCertificates() error {
	s.reloading.Lock()
	defer s.reloading.Unlock()
	err := s.certs.Refresh(s.config.Load())
	s.imap.CompareCertificates() // the authorities of clients may have changed in spite of an error
	if err != nil {
		s.status.certificateError.Store(&err)
		s.log.Error().Err(err).Msg("certificates are not reloaded")
		return err
	}
	s.status.certificateError.Store(nil)
	s.log.Info().Msg("certificates are reloaded")
	s.warnOfCertificates()
	return nil
}

// watchCertificates warns once a day of problems of certificates, until ctx ends.
func (s *Server) watchCertificates(ctx context.Context) {
	for range pause.Ticks(ctx, 24*time.Hour) {
		s.warnOfCertificates()
	}
}

// warnOfCertificates logs a warning for each problem of the certificates in use.
func (s *Server) warnOfCertificates() {
	c := s.config.Load()
	for _, p := range appleProblems(c, s.push.Certificate()) {
		p.Log(s.log)
	}
	s.certs.LogProblems(s.log, c.TLS.ExpiryWarning)
}

// certificateFacts returns the certificates whose expiry the status watches.
func (s *Server) certificateFacts() []status.Certificate {
	c := s.config.Load()
	list := s.certs.Monitored(c.TLS.ExpiryWarning, time.Now())
	for _, v := range appleValidity(c, s.push.Certificate()) {
		list = append(list, status.Certificate{File: v.File, Until: v.Until, Warning: v.Warning(c.TLS.ExpiryWarning)})
	}
	return list
}

// certificateMetrics is certificateFacts for the metrics and the console.
func (s *Server) certificateMetrics() []monitor.Certificate {
	return mapped(s.certificateFacts(), func(c status.Certificate) monitor.Certificate {
		return monitor.Certificate{File: c.File, Until: c.Until, Warning: c.Warning}
	})
}
