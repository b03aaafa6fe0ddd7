package director

import (
	"errors"
	"slices"

	"github.com/starling-mail/starling/internal/lmtp/lmtpreply"
	"github.com/starling-mail/starling/internal/proxy/health"
)

// This file holds back mail that would hang at a pool's server, or would be stored in the wrong place.

var (
	errDeliveriesHang  = errors.New("several deliveries hang at the user's server")
	errInboxesReplaced = errors.New("the user's server has replaced INBOXes, so the user moves to another one")
)

// CheckFailover returns the reason to hold back the mail of an account that is failing over, itself or with its
// domain. Hold may then wait for minutes. For other accounts it returns nil.
func (d *Director) CheckFailover(pool, name string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	u := d.groupOf(pool, name)
	s := d.excludedServer(u)
	if s == nil {
		return nil
	}
	return s.holdBackReason()
}

// holdBackReason returns the error that makes mail wait while s may be merely slow, and defers it afterwards.
func (s *server) holdBackReason() error {
	if s.health.MailMayWait() {
		return lmtpreply.ErrSlowServer
	}
	return errDeliveriesHang
}

// AdmitRecipient is called before RCPT. It returns the reason to hold the mail back, or nil.
func (d *Director) AdmitRecipient(h *Hold) error {
	if err := d.AdmitMessage(h); err != nil {
		return err
	}
	s := h.u.server
	admitted := s.health.AdmitDelivery(h.u.name)
	if admitted {
		return nil
	}
	return s.holdBackReason()
}

// AdmitMessage is called before DATA. It returns the reason to defer the mail, or nil.
//
// A server that replaces INBOXes would accept the mail, and keep it on its own disk. No error will ever show
// that another server does better, so the user or the domain moves without further proof.
func (d *Director) AdmitMessage(h *Hold) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	s := h.u.server
	if !s.replacesInboxes {
		return nil
	}
	u := d.groupOf(s.pool, h.u.name)
	if !slices.ContainsFunc(d.eligible(u, d.allowed(u)), s.isWorseThan) {
		return nil
	}
	if d.excludedServer(u) != s && !d.mustStay(u, s) {
		d.beginFailover(u, s, health.OwnFailure{Operation: health.Operation(health.LMTP)})
	}
	return errInboxesReplaced
}

// ReplacesInboxes reports whether any node has seen a pool's server (UPSTREAM/ADDRESS) replace INBOXes.
func (d *Director) ReplacesInboxes(id string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	s := d.serverNamed(id)
	if s == nil {
		return false
	}
	d.assess(s)
	return s.replacesInboxes
}
