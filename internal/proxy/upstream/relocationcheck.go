package upstream

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/mirror"
	"github.com/starling-mail/starling/mailbox"
)

// The servers of a pool may differ in their software, or keep their indexes on local disks. Then each has
// mod-sequences of its own: a lower one would look like a restore, and a higher one would repeat old changes.
// So a relocation examines the next server before any watcher or command gets to see it.

// errOtherServer means that the clients' knowledge does not apply to the next server.
var errOtherServer = errors.New("the user's next server differs from the previous one")

// examine logs in with the credential of a session, and compares the server with the session's knowledge.
func (m *relocation) examine(ctx context.Context, sess *session) error {
	const op = "examine server"
	return m.pool.Arrive(ctx, sess.Session, m.stay.Load().Awaited(), func(c *imapclient.Conn) error {
		next := &session{server: sess.server}
		if err := next.learnFrom(ctx, c); err != nil {
			return Fault(op, err, false)
		}
		if !sess.hasSameTraits(next) {
			return fmt.Errorf("%w in its capabilities or namespaces", errOtherServer)
		}
		for name, b := range m.store.knownBoxes(sess) {
			continues, err := b.continuesOn(ctx, c)
			err = boxFault(op, name, err)
			kind := mailbox.KindOf(err)
			if err != nil && kind != mailbox.NonExistent && kind != mailbox.NoPerm {
				return err
			}
			if !continues {
				return fmt.Errorf("%w by more than new mail in %q", errOtherServer, name)
			}
		}
		return nil
	})
}

func (sess *session) hasSameTraits(other *session) bool {
	sameCapabilities := maps.Equal(sess.caps, other.caps) && sess.qresync == other.qresync
	sameIDs := sess.namesOnly == other.namesOnly && sess.unstableUIDs == other.unstableUIDs
	sameNames := sess.delimiter == other.delimiter && reflect.DeepEqual(sess.spaces, other.spaces)
	return sameCapabilities && sameIDs && sameNames
}

// continuesOn reports whether the mailbox is unchanged on the server of c, or has only gained mail.
func (b *box) continuesOn(ctx context.Context, c *imapclient.Conn) (bool, error) {
	var known nativeState
	if n, isNative := b.source.(*nativeSource); isNative {
		known = n.at()
	}
	s := &imapclient.Select{Mailbox: b.name, ReadOnly: true}
	if known.modseq > 0 {
		s.Since = &imapclient.Since{UIDValidity: b.uidValidity, ModSeq: known.modseq}
	}
	if err := c.Do(ctx, s); err != nil {
		return false, err
	}

	_, m := b.mirror()
	switch {
	case s.UIDValidity != b.uidValidity:
		return false, nil
	case known.modseq > 0:
		return known.precedes(s), nil
	case m != nil:
		return mirrorContinuesOn(ctx, c, m, s)
	}
	return true, nil // the watcher has not read the mailbox yet
}

// precedes reports whether s, which has the changes since this state, has only new messages.
func (known nativeState) precedes(s *imapclient.Select) bool {
	if s.Truncated || s.HighestModSeq < known.modseq || s.UIDNext < known.uidNext {
		return false
	}
	isOld := func(r imapclient.Row) bool { return r.UID < known.uidNext }
	return !slices.ContainsFunc(s.Changed, isOld) && s.Exists == known.messages+uint32(len(s.Changed))
}

// mirrorContinuesOn compares the messages of a mirror with those of the mailbox that s has selected on c.
func mirrorContinuesOn(ctx context.Context, c *imapclient.Conn, m *mirror.Mirror, s *imapclient.Select) (bool, error) {
	count, _, last := m.Known()
	if s.Exists < count || s.UIDNext != 0 && s.UIDNext < m.UIDNext() {
		return false, nil
	}
	if count == 0 {
		return true, nil
	}
	uids := imap.UIDSet{{Start: 1, Stop: last}}
	var page mailstore.Page
	m.Page(uids, int(count), &page)

	missing := page.Rows
	differs := false
	listing := c.Fetch(ctx, imapclient.Fetch{UIDs: uids, Items: "UID FLAGS"})
	for listing.Next() {
		row := listing.Row()
		switch {
		case row.UID == 0 || row.UID > last: // unsolicited
		case len(missing) > 0 && row.UID == missing[0].UID && row.Flags == missing[0].Flags:
			missing = missing[1:]
		default:
			differs = true
		}
	}
	if err := listing.Close(); err != nil {
		return false, err
	}
	return !differs && len(missing) == 0, nil
}
