package opensearch

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/memory"
	"github.com/starling-mail/starling/mailbox"
)

// A damaged store has mailboxes that cannot be read.
type damaged struct {
	*memory.Store
	asked int
}

func (s *damaged) Index(context.Context, mailbox.ID) (mailstore.Index, error) {
	s.asked++
	return mailstore.Index{}, &mailbox.Error{Kind: mailbox.Corrupt, Op: "read index"}
}

// TestDamagedMailboxes: a rebuild goes on after a mailbox that cannot be read.
func TestDamagedMailboxes(t *testing.T) {
	store := &damaged{Store: memory.New(memory.Options{}).Open(memory.Node{Publish: func([]mailbox.Event) {}})}
	u, err := store.AddUser(t.Context(), mailbox.User{Name: "ada"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := store.Create(t.Context(), u.Account, "other", nil); err != nil {
		t.Fatal(err)
	}
	x := newFake(t, Options{Store: store}, func(w http.ResponseWriter, r *http.Request) {
		answer := `{}`
		switch {
		case strings.HasSuffix(r.URL.Path, "/_mapping"):
			answer = `{"test-v3":{"mappings":{"_meta":{"starling":"v3"}}}}`
		case strings.HasSuffix(r.URL.Path, "/_search"):
			answer = `{"hits":{"hits":[]}}`
		}
		_, _ = io.WriteString(w, answer)
	})
	if err := x.Group().Rebuild(t.Context(), ""); err != nil || store.asked != 2 {
		t.Errorf("%v after %d mailboxes, want 2", err, store.asked)
	}
}

// inboxOf returns a store with n messages in one mailbox.
func inboxOf(t *testing.T, n int) (*memory.Store, mailbox.ID) {
	t.Helper()
	store := memory.New(memory.Options{}).Open(memory.Node{Publish: func([]mailbox.Event) {}})
	u, err := store.AddUser(t.Context(), mailbox.User{Name: "ada"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	inbox, err := store.Lookup(t.Context(), u.Account, mailbox.Inbox)
	if err != nil {
		t.Fatal(err)
	}
	for range n {
		d, err := store.Receive(t.Context(), strings.NewReader("Subject: x\r\n\r\ntext\r\n"), 1000)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := store.Append(t.Context(), inbox.ID, []mailstore.Incoming{{Draft: d}}); err != nil {
			t.Fatal(err)
		}
		d.Discard()
	}
	return store, inbox.ID
}

// TestContested: another process is always faster, so changes of the index conflict many times. The
// update must succeed nevertheless, because the index grows.
func TestContested(t *testing.T) {
	store, inbox := inboxOf(t, 60)
	done := 1
	x := newFake(t, Options{Store: store}, func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		switch {
		case strings.HasSuffix(r.URL.Path, "/_bulk"):
			items := strings.Repeat(`,{"index":{"status":201}}`, strings.Count(string(body), "\n")/2)
			fmt.Fprintf(w, `{"errors":false,"items":[%s]}`, items[1:])
		case r.Method == http.MethodGet:
			fmt.Fprintf(w, `{"found":true,"_seq_no":%d,"_primary_term":1,"_source":{"build":"b","done":%d}}`, done, done)
		case done < 50:
			done++
			http.Error(w, `{"error":{"type":"version_conflict_engine_exception"}}`, http.StatusConflict)
		default:
			done = 60
			fmt.Fprint(w, `{"_seq_no":60,"_primary_term":1}`)
		}
	})
	if err := x.update(inbox).run(t.Context()); err != nil || done != 60 {
		t.Errorf("%v after message %d", err, done)
	}
}

// A lostBody is a store that has lost the body of the message with UID 2.
type lostBody struct{ *memory.Store }

func (s lostBody) Body(ctx context.Context, box mailbox.ID, uid imap.UID) (mailstore.Body, error) {
	if uid == 2 {
		return nil, &mailbox.Error{Kind: mailbox.Corrupt, Op: "read body"}
	}
	return s.Store.Body(ctx, box, uid)
}

// TestCompleteNamesDamage: the operator learns of a message that cannot be read, after the others
// were indexed.
func TestCompleteNamesDamage(t *testing.T) {
	store, inbox := inboxOf(t, 3)
	x := newFake(t, Options{Store: lostBody{store}}, func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if strings.HasSuffix(r.URL.Path, "/_bulk") {
			items := strings.Repeat(`,{"index":{"status":201}}`, strings.Count(string(body), "\n")/2)
			fmt.Fprintf(w, `{"errors":false,"items":[%s]}`, items[1:])
			return
		}
		fmt.Fprint(w, `{"found":true,"_seq_no":1,"_primary_term":1,"_source":{"build":"b","done":0}}`)
	})
	done := 0
	err := x.Maintainer(0, func(n int) { done += n }).Complete(t.Context(), inbox)
	if err == nil || !strings.HasPrefix(err.Error(), "message 2 cannot be indexed") || done != 3 {
		t.Errorf("after %d messages: %v", done, err)
	}
}

// TestBehind: a search requests the indexing of a mailbox that lacks many messages, for example after
// an interrupted rebuild.
func TestBehind(t *testing.T) {
	store, inbox := inboxOf(t, behind)
	indexed := make(chan struct{})
	done := sync.OnceFunc(func() { close(indexed) })
	x := newFake(t, Options{Store: store}, func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		switch {
		case strings.HasSuffix(r.URL.Path, "/_search"):
			fmt.Fprint(w, `{"timed_out":false,"_shards":{"failed":0}}`)
		case strings.HasSuffix(r.URL.Path, "/_mapping"):
			fmt.Fprint(w, `{"test-v3":{"mappings":{"_meta":{"starling":"v3"}}}}`)
		case strings.HasSuffix(r.URL.Path, "/_bulk"):
			items := strings.Repeat(`,{"index":{"status":201}}`, strings.Count(string(body), "\n")/2)
			fmt.Fprintf(w, `{"errors":false,"items":[%s]}`, items[1:])
		case r.Method == http.MethodGet:
			http.Error(w, `{"found":false}`, http.StatusNotFound)
		default:
			if strings.Contains(string(body), fmt.Sprintf(`"done":%d`, pageLen)) {
				done()
			}
			fmt.Fprint(w, `{"_seq_no":1,"_primary_term":1}`)
		}
	})
	uids := imap.UIDSet{{Start: 1, Stop: behind}}
	if found, err := x.Search(t.Context(), inbox, uids, needle); err != nil || uidset.Count(found) != behind {
		t.Fatal(found, err)
	}
	<-indexed
}
