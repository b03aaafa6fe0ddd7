package main

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/events/durable"
	"github.com/starling-mail/starling/internal/events/webhook"
	"github.com/starling-mail/starling/mailbox"
)

// TestReceiver sends events as Starling does. A repeated event must be handled only once, unless an
// error occurred before.
func TestReceiver(t *testing.T) {
	key := []byte("0123456789abcdef0123456789abcdef")
	var got []string
	fail := false
	srv := httptest.NewServer(newReceiver(key, func(e event) error {
		if fail {
			return errors.New("no")
		}
		got = append(got, e.User+" "+e.Kind+" "+e.Mailbox)
		return show(e)
	}))
	defer srv.Close()
	names := webhook.NewNames(nil)
	account := mailbox.AccountID{1}
	names.OnEvents([]mailbox.Event{{Kind: mailbox.EventCredentialsChanged, Account: account, Name: "ada"}})
	send := func(key []byte, n int64) error {
		h := webhook.New(webhook.Options{URL: srv.URL, Keys: [][]byte{key}, Names: names, Timeout: time.Minute})
		defer h.Close()
		return h.Handle(t.Context(), durable.Delivery{Events: []mailbox.Event{{Kind: mailbox.EventSubscribed, Account: account, Name: "news", Seq: n}}})
	}
	fail = true
	if err := send(key, 1); err == nil || !strings.Contains(err.Error(), "503") {
		t.Errorf("after an error of the receiver: %v", err)
	}
	fail = false
	for _, n := range []int64{1, 1, 2} {
		if err := send(key, n); err != nil {
			t.Error(err)
		}
	}
	if want := []string{"ada mailbox.subscribed news", "ada mailbox.subscribed news"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
	if err := send(key[1:], 3); err == nil || !strings.Contains(err.Error(), "401") {
		t.Errorf("with another key: %v", err)
	}
}

// TestOldRequest checks that an old request is refused, even with a valid signature.
func TestOldRequest(t *testing.T) {
	r := newReceiver([]byte("key"), nil)
	h := http.Header{"Webhook-Id": {"1"}, "Webhook-Timestamp": {"1798131600"}, "Webhook-Signature": {"v1,x v1,NxZABWl+HqgoTkxT1a+Ns9AMSbM2viwii9DsxYzmm/M="}}
	at := time.Unix(1798131600, 0)
	for _, c := range []struct {
		now  time.Time
		body string
		want bool
	}{{at, "{}", true}, {at.Add(maxAge), "{}", true}, {at.Add(maxAge + time.Second), "{}", false}, {at.Add(-maxAge - time.Second), "{}", false}, {at, "{ }", false}} {
		if got := r.signed(h, []byte(c.body), c.now); got != c.want {
			t.Errorf("%v %q: %v", c.now, c.body, got)
		}
	}
}

func TestRemember(t *testing.T) {
	r := newReceiver(nil, nil)
	for i := range maxSeen + 10 {
		r.remember(strconv.Itoa(i))
	}
	if len(r.seen) > maxSeen || len(r.order) > maxSeen {
		t.Errorf("%d IDs are kept", len(r.seen))
	}
}
