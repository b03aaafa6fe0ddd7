package imapserver_test

import (
	"context"
	"sync"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/tracker"
	"github.com/starling-mail/starling/mailbox"
)

// A slowClaims is a store whose method ClaimRecent waits until the test closes the channel named
// may.
type slowClaims struct {
	tracker.Source
	may chan struct{}
}

func (s slowClaims) ClaimRecent(ctx context.Context, box mailbox.ID, upTo imap.UID) (imap.UID, error) {
	<-s.may
	return s.Source.ClaimRecent(ctx, box, upTo)
}

// TestNewsBeforeRecent shows that a client in IDLE gets EXISTS before the store has claimed \Recent
// for its session (RFC 3501 §2.3.2), because this claim takes a transaction.
func TestNewsBeforeRecent(t *testing.T) {
	may := make(chan struct{})
	h := newHostOver(t, imapserver.DefaultSettings(), func(s mailstore.Store) tracker.Source { return slowClaims{s, may} })
	release := sync.OnceFunc(func() { close(may) })
	t.Cleanup(release)
	c := h.login(h.listen(imapserver.ListenerOptions{}))
	c.idle()
	h.deliver(1, 100)
	if got := c.line(); got != "* 1 EXISTS" {
		t.Errorf("got %q, want EXISTS", got)
	}
	release()
	if got := c.line(); got != "* 1 RECENT" {
		t.Errorf("got %q, want RECENT", got)
	}
}
