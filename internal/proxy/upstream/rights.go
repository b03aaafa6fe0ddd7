package upstream

import (
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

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

// noteRights records the answer to a client's SELECT or EXAMINE.
func (b *box) noteRights(sel *imapclient.Select) {
	b.mu.Lock()
	before := b.rights
	if !sel.ReadOnly {
		b.rights = &rights{sel.Permanent, sel.ServerReadOnly}
	}
	changed := before != nil && !before.same(b.rights)
	b.mu.Unlock()
	if changed {
		b.session.Credential.Renew() // other connections have selected the mailbox with the old rights
	}
}

// MayUseMaster implements mailstore.Backend.
func (r remote) MayUseMaster() bool { return r.session == nil || r.session.account.hasMaster.Load() }
