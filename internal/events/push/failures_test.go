package push

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e/phone"
)

func (w *world) wantFailure(reason string) {
	w.Helper()
	list := w.Failures(w.Context())
	if reason == "" && len(list) == 0 {
		return
	}
	if reason == "" || len(list) != 1 || list[0].User != "ada" || list[0].Kind != Ntfy || !strings.Contains(list[0].Reason, reason) {
		w.Fatalf("%+v, want %q", list, reason)
	}
}

func TestFailuresOfServer(t *testing.T) {
	inWorld(t, func(w *world) {
		w.ntfy("t", "")
		w.phones.Answer("t", phone.Refuse(http.StatusBadGateway, ""))
		w.arrive("one")
		w.after(time.Hour, "t")
		w.wantFailure("502")
		w.phones.Answer("t", nil)
		w.pass(maxPause + time.Second)
		w.wantFailure("")
	})
}

func TestFailuresOfSuspendedDevice(t *testing.T) {
	inWorld(t, func(w *world) {
		w.ntfy("t", "")
		w.phones.Answer("t", phone.Refuse(http.StatusForbidden, ""))
		w.arrive("one")
		w.after(time.Hour, "t")
		w.wantFailure("suspended")
		w.must(w.Resume(w.Context(), w.user))
		w.pass(suspensionsLife)
		w.wantFailure("")
	})
}
