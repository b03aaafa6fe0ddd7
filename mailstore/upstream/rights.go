package upstream

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
	"github.com/starling-mail/starling/mailstore/upstream/pool"
)

// The credentials of an account share its mailboxes and their changes, but not their rights. So a
// box keeps the server's answers for each credential, and one credential that misses a mailbox does
// not prove that it is gone.

// An access is the server's word that a credential may read a mailbox.
type access struct {
	openedAt time.Time // of its last SELECT or EXAMINE for a client; zero: only STATUS has shown it
	selected *rights   // nil until a client has opened the mailbox by SELECT
}

// rights are the changes that an answer to SELECT allows.
type rights struct {
	permanent []imap.Flag // PERMANENTFLAGS; nil if the server has not sent them
	readOnly  bool
}

// same reports whether both allow the same changes. Keywords come and go with messages.
func (r *rights) same(other *rights) bool {
	return r.readOnly == other.readOnly &&
		mailbox.NewFlags(r.permanent...).System == mailbox.NewFlags(other.permanent...).System &&
		slices.Contains(r.permanent, imap.FlagWildcard) == slices.Contains(other.permanent, imap.FlagWildcard)
}

// accessOf returns the access of cr, which is zero if there is none.
func (b *box) accessOf(cr *pool.Credential) access {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.access[cr]
}

// grant records that the server has let cr read the mailbox. sel is the successful SELECT or
// EXAMINE for a client, or nil.
func (b *box) grant(cr *pool.Credential, sel *conn.Select) {
	if cr == nil {
		return
	}
	b.mu.Lock()
	before, known := b.access[cr]
	now := before
	if sel != nil {
		now.openedAt = time.Now()
	}
	if sel != nil && !sel.ReadOnly {
		now.selected = &rights{sel.Permanent, sel.ServerReadOnly}
	}
	if !known {
		maps.DeleteFunc(b.access, func(other *pool.Credential, _ access) bool { return !other.Valid() })
	}
	if b.access == nil {
		b.access = map[*pool.Credential]access{}
	}
	b.access[cr] = now
	b.mu.Unlock()

	if before.selected != nil && !before.selected.same(now.selected) {
		cr.Renew() // other connections have selected the mailbox with the old rights
	}
}

// readers returns the credentials that have read the mailbox. Some may have been revoked.
func (b *box) readers() []*pool.Credential {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Collect(maps.Keys(b.access))
}

// reader returns the credential for work on the mailbox that no client has asked for. It is nil if
// no valid credential has read the mailbox. b.mu must not be held.
func (b *box) reader() *pool.Credential { return b.account.Oldest(b.readers()) }

// credentialFor returns the credential with which commands for the mailbox run in ctx, or nil.
func (b *box) credentialFor(ctx context.Context) *pool.Credential {
	return b.account.CredentialFor(ctx, b.reader())
}

// rightsLife limits the time in which the server is not asked for the same rights again.
const rightsLife = time.Second

// justOpened reports whether the server has opened the mailbox for cr a moment ago: by SELECT, if
// writes is set.
func (b *box) justOpened(cr *pool.Credential, writes bool) bool {
	a := b.accessOf(cr)
	if writes && a.selected == nil {
		return false
	}
	return time.Since(a.openedAt) < min(rightsLife, b.account.server.o.Trust)
}

// rightsKnown reports whether a client may open the mailbox without a new SELECT or EXAMINE.
func (b *box) rightsKnown(ctx context.Context) bool {
	return !b.account.can(imap.CapACL) && b.justOpened(b.credentialFor(ctx), b.writes.Load())
}

// confirmDeletion is forget for a mailbox of a shared account, in the background.
func (s *Store) confirmDeletion(b *box) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed || s.boxes[b.ID] != b {
		return
	}
	b.suspicions++
	if b.suspicions > 1 {
		return // the running goroutine asks once more
	}
	s.watchers.Go(func() {
		for b.stillExists() {
			if !s.repeatConfirmation(b) {
				return
			}
		}
		s.remove(b, mailbox.EventDeleted)
	})
}

// repeatConfirmation ends a round of confirmDeletion that has found the mailbox. It reports whether
// the mailbox was missed again meanwhile.
func (s *Store) repeatConfirmation(b *box) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.boxes[b.ID] != b {
		return false
	}
	if b.suspicions > 1 {
		b.suspicions = 1
		return true
	}
	b.suspicions = 0
	if w := b.currentWatcher(); w != nil && w.hasEnded() { // it had a credential without the right
		b.stopWatching()
		s.startWatching(b)
	}
	return false
}

// stillExists asks the server whether the mailbox's sessions can go on. They cannot if a credential
// that has read the mailbox has lost it, or if no credential finds it.
func (b *box) stillExists() bool {
	ctx, cancel := context.WithTimeout(context.Background(), findTime)
	defer cancel()
	readers := slices.DeleteFunc(b.readers(), func(cr *pool.Credential) bool { return !cr.Valid() })
	if len(readers) > 0 {
		return !slices.ContainsFunc(readers, func(cr *pool.Credential) bool { return b.missingFor(ctx, cr) })
	}
	return slices.ContainsFunc(b.account.AllCredentials(), func(cr *pool.Credential) bool { return !b.missingFor(ctx, cr) })
}

// missingFor reports whether the server denies cr the mailbox. It is false if there is no answer.
func (b *box) missingFor(ctx context.Context, cr *pool.Credential) bool {
	var status conn.Status
	err := b.account.Run(mailbox.WithCredential(ctx, cr), pool.Want{}, true, func(c *conn.Conn) error {
		status = conn.Status{Mailbox: b.name, Items: conn.StatusUIDValidity}
		return c.Do(ctx, append(unselect(c, b.name), &status)...)
	})
	if err == nil {
		b.grant(cr, nil)
		return false
	}
	kind := mailbox.KindOf(boxFault("find mailbox", b.name, err))
	return kind == mailbox.NonExistent || kind == mailbox.NoPerm || unexplained(err)
}

// cacheOwner returns the part of cache keys that keeps the clients of different credentials apart.
// fallback is for work without a client.
func cacheOwner(ctx context.Context, fallback uint64) uint64 {
	if cr, ok := mailbox.CredentialOf(ctx).(*pool.Credential); ok {
		return cr.Key()
	}
	return fallback
}

// alert shows a text of Starling's own to the clients of the credential in ctx.
func (acc *openAccount) alert(ctx context.Context, text string) {
	if cr := acc.CredentialFor(ctx, nil); cr != nil {
		cr.Alerts().Add(text)
	}
}

// hasEnded reports whether the watcher's goroutine has returned.
func (w *mailboxWatcher) hasEnded() bool {
	select {
	case <-w.done:
		return true
	default:
		return false
	}
}
