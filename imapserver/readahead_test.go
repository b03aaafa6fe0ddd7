package imapserver_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/testsupport/imaptest"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// A numberedSource is a backend where the text of each message is its UID, with nine digits. It
// notes the requests.
type numberedSource struct {
	size  string        // RFC822.SIZE of all messages
	pause chan struct{} // if set, answers with several bodies wait until it is closed
	fails string        // answer with several bodies: "" all right, "error", "panic", or NO after all bodies: "late", "expunged"

	mu    sync.Mutex
	asked []string
}

func (r *numberedSource) Fetch(ctx context.Context, _ mailbox.ID, uids imap.UIDSet, items *imapwire.FetchItems) mailstore.Relayed {
	what := ""
	if items.Size {
		what = "size "
	}
	r.mu.Lock()
	r.asked = append(r.asked, what+uids.String())
	r.mu.Unlock()
	answer := &scripted{source: &scriptedSource{}, items: items}
	for _, uid := range uidset.List(uids) {
		item := size(r.size)
		if !items.Size {
			item = text(fmt.Sprintf("%09d", uid), nil)
		}
		answer.next = append(answer.next, scriptedMessage{uid, []mailstore.RelayedItem{item}})
	}
	if !items.Size && len(answer.next) > 1 {
		if r.pause != nil {
			select {
			case <-r.pause:
			case <-ctx.Done():
			}
		}
		switch r.fails {
		case "panic":
			panic("planted fault")
		case "late":
			answer.source.failure = &mailbox.Error{Kind: mailbox.Unavailable}
		case "expunged":
			answer.source.failure = &mailbox.Error{Kind: mailbox.Expunged}
		case "error":
			answer.next, answer.source.failure = nil, &mailbox.Error{Kind: mailbox.Unavailable}
		}
	}
	return answer
}

// take returns the requests since the last call of take.
func (r *numberedSource) take() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	defer func() { r.asked = nil }()
	return r.asked
}

// openNumbered opens a mailbox with 60 messages of the source.
func openNumbered(t *testing.T, source *numberedSource, settings imapserver.Settings) (*imaptest.Conn, *fakeUpstream) {
	store := &fakeUpstream{backend: &fakeBackend{source: source}, mail: slices.Repeat([]string{"\r\n"}, 60)}
	conn := serveUpstream(t, store, settings).Connect()
	conn.Send(". LOGIN alice secret\r\n. SELECT INBOX\r\n")
	synctest.Wait()
	conn.Received()
	return conn, store
}

// TestReadAhead: if a client reads one message after another, the next ones are requested from the
// backend together, and only once.
func TestReadAhead(t *testing.T) {
	up, down := make([]int, 60), make([]int, 60)
	for i := range 60 {
		up[i], down[i] = i+1, 60-i
	}
	for name, c := range map[string]struct {
		read  []int
		size  string
		ahead int64
		want  string
		cache int64
	}{
		"older to newer":            {up, "9", 1 << 10, "1 2 3 4,size 5:36,5:36,size 37:52,37:52,size 53:60,53:60", 400_000},
		"newer to older":            {down, "9", 1 << 10, "60 59 58 57,size 25:56,25:56,size 9:24,9:24,size 1:8,1:8", 400_000},
		"with gaps":                 {[]int{2, 1, 4, 3, 6, 8, 10, 5, 12, 14}, "9", 1 << 10, "2 1 4 3 6 8 10,size 11:42,11:42,5", 400_000},
		"up to the limit":           {up[:9], "9", 45, "1 2 3 4,size 5:36,5:9,size 10:39,10:12", 400_000},
		"up to a part of the cache": {up[:4], "10000", 1 << 20, "1 2 3 4,size 5:36,5:14", 400_000},
		"too large":                 {up[:5], "25001", 1 << 20, "1 2 3 4,size 5:36,5,size 6:37", 400_000},
		"in no order":               {[]int{1, 20, 2, 21, 3, 4, 5, 40, 41, 39}, "9", 1 << 10, "1 20 2 21 3 4 5 40 41 39", 400_000},
		"the same again and again":  {[]int{7, 7, 7, 7, 7, 7}, "9", 1 << 10, "7", 400_000},
		"cache is too small":        {up[:6], "9", 1 << 10, "1 2 3 4 5 6", 200_000},
		"switched off":              {up[:9], "9", 0, "1 2 3 4 5 6 7 8 9", 400_000},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				testwait.LimitBubble(t)
				source := &numberedSource{size: c.size}
				settings := imapserver.DefaultSettings()
				settings.ReadAhead, settings.BodyCache = c.ahead, c.cache
				conn, _ := openNumbered(t, source, settings)
				for _, n := range c.read {
					conn.Send(fmt.Sprintf(". FETCH %d BODY.PEEK[]\r\n", n))
					synctest.Wait()
					if got, want := conn.Received(), fmt.Sprintf("* %d FETCH (BODY[] {9}\r\n%09d)\r\n. OK FETCH completed\r\n", n, n); got != want {
						t.Fatalf("got %q, want %q", got, want)
					}
				}
				want := strings.FieldsFunc(c.want, func(r rune) bool { return r == ',' })
				want = slices.Concat(strings.Fields(want[0]), want[1:])
				if got := source.take(); !slices.Equal(got, want) {
					t.Errorf("the upstream was asked for %q, want %q", got, want)
				}
			})
		})
	}
}

// TestReadAheadWaits: a client that requests a message while it is being read in advance waits for
// it. Other commands do not wait. The cache keeps nothing of an answer without OK.
func TestReadAheadWaits(t *testing.T) {
	again := []string{"5", "size 6:37", "6:37"}
	for fails, want := range map[string][]string{"": nil, "error": again, "panic": again, "late": again, "expunged": again} {
		synctest.Test(t, func(t *testing.T) {
			testwait.LimitBubble(t)
			source := &numberedSource{size: "9", pause: make(chan struct{}), fails: fails}
			conn, store := openNumbered(t, source, imapserver.DefaultSettings())
			conn.Send(". FETCH 1 BODY.PEEK[]\r\n. FETCH 2 BODY.PEEK[]\r\n. FETCH 3 BODY.PEEK[]\r\n. FETCH 4 BODY.PEEK[]\r\n. NOOP\r\n")
			synctest.Wait()
			if got := conn.Received(); !strings.HasSuffix(got, ". OK NOOP completed\r\n") {
				t.Fatalf("got %q", got)
			}
			source.take()
			conn.Send(". FETCH 5 BODY.PEEK[]\r\n")
			synctest.Wait()
			if got := conn.Received(); got != "" {
				t.Errorf("the client did not wait: got %q", got)
			}
			close(source.pause)
			synctest.Wait()
			if got := conn.Received(); got != "* 5 FETCH (BODY[] {9}\r\n000000005)\r\n. OK FETCH completed\r\n" {
				t.Errorf("got %q", got)
			}
			if got := source.take(); !slices.Equal(got, want) {
				t.Errorf("with failure %q, the upstream was asked for %q, want %q", fails, got, want)
			}
			if log := store.log.String(); strings.Contains(log, "planted fault") != (fails == "panic") {
				t.Errorf("with failure %q, the log is %q", fails, log)
			}
		})
	}
}

// TestReadAheadShutdown: the server stops although it is reading messages in advance.
func TestReadAheadShutdown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		conn, _ := openNumbered(t, &numberedSource{size: "9", pause: make(chan struct{})}, imapserver.DefaultSettings())
		for n := range 4 {
			conn.Send(fmt.Sprintf(". FETCH %d BODY.PEEK[]\r\n", n+1))
		}
		synctest.Wait() // the cleanup of serveUpstream stops the server
	})
}
