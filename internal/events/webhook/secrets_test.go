package webhook

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/mailbox"
)

func TestSignWithSeveralKeys(t *testing.T) {
	signature := func(keys ...[]byte) string {
		h := make(http.Header)
		sign(h, keys, "7d", time.Unix(1798131600, 0), []byte("{}"))
		return h.Get(headerSignature)
	}
	old, next := []byte("old"), []byte("new")
	if got := signature(old, next); got != signature(old)+" "+signature(next) {
		t.Errorf("signatures: %s", got)
	}
}

func TestChangeSecrets(t *testing.T) {
	r := newReceiver(t)
	demand := func(token string) {
		r.answers(func(w http.ResponseWriter, req *http.Request) {
			if req.Header.Get("Authorization") != token {
				w.WriteHeader(http.StatusUnauthorized)
			}
		})
	}
	demand("old")
	h := r.hook(t, Options{Headers: http.Header{"Authorization": {"old"}}})
	outcome := h.ChangeSecrets([][]byte{{1}, {2}}, http.Header{"Authorization": {"new"}})
	err := deliver(t, h, delivery(inbox, 1))
	if err != nil || outcome() == nil || strings.Count(r.header.Get(headerSignature), "v1,") != 2 {
		t.Errorf("before the receiver's change: %v, %v, %v", err, outcome(), r.header)
	}
	demand("new")
	err = deliver(t, h, delivery(inbox, 2))
	if err != nil || outcome() != nil {
		t.Errorf("after the receiver's change: %v, %v", err, outcome())
	}
}

func TestUnauthorized(t *testing.T) {
	type step struct {
		event  int
		status int
		waits  bool
	}
	for name, c := range map[string]struct {
		wait  bool
		steps []step
	}{
		"without waiting":     {false, []step{{1, 401, false}}},
		"another key":         {true, []step{{1, 200, false}, {2, 401, true}, {3, 401, true}, {2, 401, true}}},
		"a stopped receiver":  {true, []step{{1, 404, true}, {2, 404, true}, {1, 404, true}, {1, 200, false}}},
		"404 for one event":   {true, []step{{1, 404, true}, {2, 200, false}, {1, 404, false}}},
		"404 without waiting": {false, []step{{1, 404, false}}},
		"one refused event":   {true, []step{{1, 401, true}, {2, 200, false}, {1, 401, false}, {1, 401, false}, {3, 401, true}}},
	} {
		r := newReceiver(t)
		h := r.hook(t, Options{Wait: c.wait})
		for i, s := range c.steps {
			r.answers(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(s.status) })
			err := h.send(t.Context(), Event{ID: strings.Repeat("a", s.event)})
			waits := err != nil && mailbox.KindOf(err) == mailbox.Unavailable
			if waits != s.waits || (err == nil) != (s.status == 200) {
				t.Errorf("%s, step %d: %v", name, i, err)
			}
		}
	}
}

// A request that has begun before the receiver changed its key shows nothing about the new key.
func TestLateAcceptance(t *testing.T) {
	u := newRefusedEvents()
	slow := u.begin()
	u.begin()
	u.add("b")
	u.accepted("a", slow)
	if u.add("b") {
		t.Error("the event does not wait")
	}
}
