package push

import (
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e/phone"
)

// TestTroubleDelaysOnlyItsOwn: devices whose server hangs, limits or fails get all mails later, in
// one notice.
func TestTroubleDelaysOnlyItsOwn(t *testing.T) {
	inWorld(t, func(w *world) {
		trouble := map[string]http.HandlerFunc{"hangs": phone.Hang, "fails": phone.Refuse(503, ""), "limits": func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Retry-After", "600")
			w.WriteHeader(429)
		}}
		for topic, h := range trouble {
			w.ntfy(topic, "")
			w.phones.Answer(topic, h)
		}
		w.ntfy("good", "")
		w.arrive("one")
		w.after(time.Second, "good", "New mail")
		w.arrive("two")
		w.after(time.Second, "good", "New mail", "New mail")
		w.pass(9 * time.Minute)
		if limited, failed := w.phones.Asked("limits"), w.phones.Asked("fails"); limited != 1 || failed < 5 || failed > 20 {
			w.Errorf("%d requests after Retry-After, %d after 503", limited, failed)
		}
		for topic := range trouble {
			w.phones.Answer(topic, nil)
		}
		for topic := range trouble {
			w.after(6*time.Minute, topic, "2 new mails")
		}
	})
}

func TestRefusals(t *testing.T) {
	redirect := func(w http.ResponseWriter, r *http.Request) {
		http.Redirect(w, r, r.URL.Path, http.StatusTemporaryRedirect)
	}
	for _, tt := range []struct {
		answer  http.HandlerFunc
		result  string
		devices int
	}{
		{phone.Refuse(400, "BadDeviceToken"), "gone", 0},
		{phone.Refuse(410, "Unregistered"), "gone", 0},
		{func(w http.ResponseWriter, _ *http.Request) { // the device has registered since
			http.Error(w, `{"reason": "Unregistered", "timestamp": 1000}`, http.StatusGone)
		}, "failed", 1},
		{phone.Refuse(400, "DeviceTokenNotForTopic"), "failed", 1},
		{phone.Refuse(403, "BadCertificate"), "failed", 1},
		{redirect, "failed", 1},
		{phone.Refuse(503, "Shutdown"), "failed", 1}, // after a day
	} {
		inWorld(t, func(w *world) {
			w.register(deviceToken)
			list, err := w.devices(w.Context(), w.user.Account)
			w.must(err)
			key := noticeKey{w.user.Account, list[0].ID}
			w.phones.Answer(deviceToken, tt.answer)
			w.arrive("one")
			w.after(time.Minute, deviceToken)
			w.must(w.changeNotice(w.Context(), key, func(n *notice) { n.Since = n.Since.Add(-noticeLife) })) // a day of sweeps would take long
			w.after(time.Minute, deviceToken)
			w.hasDevices(tt.devices)
			counts := w.Stats()
			if asked := w.phones.Asked(deviceToken); counts[Outcome{Apple, tt.result}] != 1 || asked != 1+int(counts[Outcome{Apple, "delayed"}]) || len(w.entries.list(noticeEntry)) > 0 {
				w.Errorf("%d requests: %v, want %s", asked, counts, tt.result)
			}
		})
	}
}

func TestWithdrawnServer(t *testing.T) {
	inWorld(t, func(w *world) {
		d, o := w.ntfy("t", ""), w.o
		w.Close()
		o.Servers = nil
		w.Service = w.node(o)
		w.arrive("one")
		if err := w.Test(w.Context(), w.user, d.ID); err == nil {
			w.Error("the test was sent")
		}
		w.after(time.Minute, "t")
	})
}

type unreachable struct{}

func (unreachable) RoundTrip(*http.Request) (*http.Response, error) {
	return nil, errors.New("no route")
}

// TestErrorsShowNoSecret: neither a server's answer nor a URL brings a token into an error.
func TestErrorsShowNoSecret(t *testing.T) {
	inWorld(t, func(w *world) {
		w.phones.Answer("secret", phone.Refuse(403, "no access to secret"))
		if err := w.Test(w.Context(), w.user, w.ntfy("secret", "").ID); err == nil || strings.Contains(err.Error(), "secret") {
			w.Errorf("ntfy: %v", err)
		}
		w.Certificate().client.Transport = unreachable{}
		if err := w.send(w.Context(), &Device{Kind: Apple, Token: deviceToken}, payload{}); err == nil || strings.Contains(err.Error(), deviceToken) {
			w.Errorf("Apple: %v", err)
		}
	})
}

// TestOnlyAppleEndsDevices: other devices do not register again, so no answer removes them.
func TestOnlyAppleEndsDevices(t *testing.T) {
	inWorld(t, func(w *world) {
		w.ntfy("t", "")
		w.phones.Answer("t", phone.Refuse(410, ""))
		w.arrive("one")
		w.after(time.Minute, "t")
		w.hasDevices(1)
	})
}
