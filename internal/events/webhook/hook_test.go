package webhook

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/events/durable"
	"github.com/starling-mail/starling/mailbox"
)

// A receiver records requests and answers them by a function.
type receiver struct {
	*httptest.Server
	mu     sync.Mutex
	got    []Event
	header http.Header // of the last request
	answer func(http.ResponseWriter, *http.Request)
}

func newReceiver(t *testing.T) *receiver {
	r := &receiver{answer: func(http.ResponseWriter, *http.Request) {}}
	r.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		b, err := io.ReadAll(req.Body)
		var e Event
		if err != nil || json.Unmarshal(b, &e) != nil {
			t.Errorf("%v: %s", err, b)
		}
		r.mu.Lock()
		r.got, r.header = append(r.got, e), req.Header
		answer := r.answer
		r.mu.Unlock()
		answer(w, req)
	}))
	t.Cleanup(r.Close)
	return r
}

// hook returns a Hook with the receiver's address and a secret path.
func (r *receiver) hook(t *testing.T, o Options) *Hook {
	o.URL, o.Names = r.URL+"/sesame?token=sesame", NewNames(newFakeStore())
	if o.Keys == nil {
		o.Keys = [][]byte{[]byte("key")}
	}
	if o.Timeout == 0 {
		o.Timeout = time.Minute
	}
	h := New(o)
	t.Cleanup(h.Close)
	return h
}

// answers sets the answer to later requests.
func (r *receiver) answers(f func(http.ResponseWriter, *http.Request)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.answer = f
}

func deliver(t *testing.T, h *Hook, events ...mailbox.Event) error {
	t.Helper()
	err := h.Handle(t.Context(), durable.Delivery{Events: events})
	if err != nil && strings.Contains(err.Error(), "sesame") {
		t.Errorf("the error shows a secret: %v", err)
	}
	return err
}

// TestHandle: chosen events arrive one by one and in order, with all headers.
func TestHandle(t *testing.T) {
	r := newReceiver(t)
	h := r.hook(t, Options{Kinds: []string{KindAdded, "mailbox"}, UserAgent: "Starling/1", Headers: http.Header{"Authorization": {"Bearer x"}},
		Users: func(name string) bool { return name == "ada@example.org" }})
	flagged := delivery(inbox, 2)
	flagged.Change.Added = nil
	theirs := delivery(mailbox.ID{2}, 7)
	theirs.Account = bob
	if err := deliver(t, h, delivery(inbox, 1), flagged, theirs, mailbox.Event{Kind: mailbox.EventQuotaChanged, Account: ada},
		mailbox.Event{Kind: mailbox.EventCreated, Account: ada, Name: "x"}, delivery(inbox, 3)); err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, e := range r.got {
		got = append(got, e.Kind+" "+e.Mailbox+" "+e.Added)
	}
	if want := []string{"messages INBOX 1", "mailbox.created x ", "messages INBOX 3"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
	for name, want := range map[string]string{"Authorization": "Bearer x", "User-Agent": "Starling/1", "Content-Type": "application/json", headerID: r.got[2].ID} {
		if got := r.header.Get(name); got != want {
			t.Errorf("%s: %q, want %q", name, got, want)
		}
	}
}

// TestAnswers: the status in the receiver's answer decides whether an event is accepted, is refused
// for ever, or must be sent again.
func TestAnswers(t *testing.T) {
	r := newReceiver(t)
	waiting, counting := r.hook(t, Options{Wait: true}), r.hook(t, Options{})
	for _, c := range []struct {
		status     int
		retryAfter string
		kind       mailbox.Kind // with Options.Wait; Other: accepted
		text       string
		pause      time.Duration
	}{
		{status: 200}, {status: 204}, {status: 299},
		{status: 302, kind: mailbox.Cannot, text: `302 Found to "http://elsewhere.example"; redirects are not followed`},
		{status: 400, kind: mailbox.Cannot, text: "400 Bad Request"},
		{status: 403, kind: mailbox.Cannot, text: "403 Forbidden"},
		{status: 408, kind: mailbox.Unavailable},
		{status: 429, retryAfter: "120", kind: mailbox.Unavailable, pause: 2 * time.Minute},
		{status: 500, kind: mailbox.Unavailable, text: "500 Internal Server Error"},
		{status: 503, retryAfter: "soon", kind: mailbox.Unavailable},
	} {
		r.answers(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Location", "http://elsewhere.example/sesame")
			if c.retryAfter != "" {
				w.Header().Set("Retry-After", c.retryAfter)
			}
			w.WriteHeader(c.status)
			io.WriteString(w, "sesame")
		})
		err := deliver(t, waiting, delivery(inbox, 1))
		if c.kind == mailbox.Other {
			if err != nil {
				t.Errorf("%d: %v", c.status, err)
			}
			continue
		}
		if mailbox.KindOf(err) != c.kind || !strings.Contains(err.Error(), c.text) {
			t.Errorf("%d: %v", c.status, err)
		}
		// Without Options.Wait, only a receiver that limits the rate makes events wait.
		counted := deliver(t, counting, delivery(inbox, 1))
		if waits := mailbox.KindOf(counted) == mailbox.Unavailable; counted == nil || waits != (c.status == 429) {
			t.Errorf("%d without Wait: %v", c.status, counted)
		}
		var busy interface{ RetryAfter() time.Duration }
		if errors.As(err, &busy) != (c.pause > 0) || c.pause > 0 && busy.RetryAfter() != c.pause {
			t.Errorf("%d: %#v, want a pause of %v", c.status, err, c.pause)
		}
	}
	r.answers(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusGone) })
	if err := deliver(t, waiting, delivery(inbox, 1)); !errors.Is(err, durable.ErrPause) {
		t.Error(err)
	}
}

// TestUnreachable: a receiver hangs, breaks off, sends endless headers or does not exist. The Hook
// waits no longer than the time limit. With Options.Wait, the event is sent again until it
// succeeds.
func TestUnreachable(t *testing.T) {
	r := newReceiver(t)
	for name, answer := range map[string]func(http.ResponseWriter, *http.Request){
		"hangs":      func(_ http.ResponseWriter, req *http.Request) { <-req.Context().Done() },
		"breaks off": func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
		"headers": func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("X", strings.Repeat("x", 128<<10))
		},
	} {
		r.answers(answer)
		if err := deliver(t, r.hook(t, Options{Timeout: 200 * time.Millisecond, Wait: true}), delivery(inbox, 1)); mailbox.KindOf(err) != mailbox.Unavailable {
			t.Errorf("%s: %v", name, err)
		}
	}
	waiting, counting := r.hook(t, Options{Wait: true}), r.hook(t, Options{})
	r.Close()
	if err := deliver(t, waiting, delivery(inbox, 1)); mailbox.KindOf(err) != mailbox.Unavailable || !strings.Contains(err.Error(), "refused") {
		t.Error(err)
	}
	if err := deliver(t, counting, delivery(inbox, 1)); err == nil || mailbox.KindOf(err) == mailbox.Unavailable {
		t.Errorf("without Wait: %v", err)
	}
}

// TestEndlessAnswer: the status alone accepts an event, however long the rest of the answer is.
func TestEndlessAnswer(t *testing.T) {
	r := newReceiver(t)
	r.answers(func(w http.ResponseWriter, req *http.Request) {
		for req.Context().Err() == nil {
			if _, err := w.Write(make([]byte, 4096)); err != nil {
				return
			}
		}
	})
	if err := deliver(t, r.hook(t, Options{}), delivery(inbox, 1)); err != nil {
		t.Error(err)
	}
}

// TestSign compares a signature with that of the reference library for JavaScript.
func TestSign(t *testing.T) {
	h := make(http.Header)
	sign(h, [][]byte{[]byte("0123456789abcdef0123456789abcdef")}, "7d", time.Unix(1798131600, 0), []byte(`{"kind":"messages"}`))
	if got := h.Get(headerSignature); got != "v1,rAmwZztBvMh1okRVt6iT00vH0Wof5PcWDRQLkL0SqAU=" || h.Get(headerTime) != "1798131600" {
		t.Errorf("%v", h)
	}
}

func TestCovers(t *testing.T) {
	for _, c := range []struct {
		kind, effect string
		want         bool
	}{{"messages", KindAdded, true}, {KindAdded, KindAdded, true}, {"mail", "mailbox.created", false}, {KindAdded, KindMessages, false}} {
		if New(Options{Kinds: []string{c.kind}}).chooses(c.effect) != c.want {
			t.Errorf("%q, %q", c.kind, c.effect)
		}
	}
}
