package guarded

import (
	"context"
	"errors"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

var errRevoked = errors.New("revoked")

// A lateNode is a Store and a Guard. Its login is revoked during each read, and it may not have heard of that.
type lateNode struct {
	mailstore.Body
	revoked, hasHeard bool
	openBodies        int
}

func (*lateNode) Confirmed() imap.UID { return 5 }

func (n *lateNode) Confirm(context.Context) error {
	if n.revoked {
		return errRevoked
	}
	return nil
}

func (n *lateNode) Recheck(ctx context.Context) error {
	if n.hasHeard {
		return n.Confirm(ctx)
	}
	return nil
}

func (n *lateNode) Close() error {
	n.openBodies--
	return nil
}

type lateStore struct{ node *lateNode }

func (s lateStore) Page(_ context.Context, _ mailbox.ID, uids imap.UIDSet, _ mailstore.Fields, _ int, p *mailstore.Page) error {
	s.node.revoked = true
	p.Rows = []mailstore.Row{{UID: uids[0].Start}, {UID: uids[0].Stop}}
	return nil
}

func (s lateStore) Body(context.Context, mailbox.ID, imap.UID) (mailstore.Body, error) {
	s.node.revoked = true
	s.node.openBodies++
	return s.node, nil
}

// TestReader: a newer message is confirmed after it was read, and an older one costs no query.
func TestReader(t *testing.T) {
	for _, c := range []struct {
		uid      imap.UID
		hasHeard bool
		want     error
	}{
		{5, false, nil},
		{5, true, errRevoked},
		{6, false, errRevoked},
	} {
		node := &lateNode{hasHeard: c.hasHeard}
		r := Reader{Store: lateStore{node}, Guard: node}
		var page mailstore.Page
		err := r.Page(t.Context(), mailbox.ID{}, imap.UIDSet{{Start: 1, Stop: c.uid}}, 0, 2, &page)
		if err != c.want || (len(page.Rows) == 0) != (c.want != nil) {
			t.Errorf("%+v: a page with %d rows, and %v", c, len(page.Rows), err)
		}
		node.revoked = false
		_, err = r.Body(t.Context(), mailbox.ID{}, c.uid)
		if err != c.want || (node.openBodies == 0) != (c.want != nil) {
			t.Errorf("%+v: %d open bodies, and %v", c, node.openBodies, err)
		}
	}
}
