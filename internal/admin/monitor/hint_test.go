package monitor

import (
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/starling-mail/starling/internal/testsupport/imaptest"
)

// TestStalledHintsLeaveRoomForHealthChecks: there are three times as many as admin.max_connections.
func TestStalledHintsLeaveRoomForHealthChecks(t *testing.T) {
	url := serve(t, Options{Sources: Sources{Hint: func(string) {}}})
	for _, request := range []string{"", "PUT /hint HTTP/1.1\r\n", "PUT /hint HTTP/1.1\r\nHost: x\r\nContent-Length: 20\r\n\r\n{"} {
		for range 30 {
			c, err := net.Dial("tcp", strings.TrimPrefix(url, "http://"))
			must(t, err)
			defer c.Close()
			io.WriteString(c, request)
		}
		if status, body := get(t, url+"/readyz"); status != http.StatusOK {
			t.Errorf("%q: %d %s", request, status, body)
		}
	}
}

// TestBurstOfHints: connections beyond the limit wait for their turn.
func TestBurstOfHints(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const burst = 100
		var hints atomic.Int64
		ln := imaptest.NewListener()
		serveOn(t, ln, Options{Sources: Sources{Hint: func(string) { hints.Add(1) }}})
		dial := func(context.Context, string, string) (net.Conn, error) {
			near, far := net.Pipe()
			ln.Offer(far)
			return near, nil
		}
		client := &http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
		send := func(method, path, body string, want int) {
			request, _ := http.NewRequest(method, "http://node"+path, strings.NewReader(body))
			response, err := client.Do(request)
			if err != nil {
				t.Error(err)
				return
			}
			defer response.Body.Close()
			if response.StatusCode != want {
				t.Errorf("%s: %s", path, response.Status)
			}
		}

		var sending sync.WaitGroup
		for range burst {
			sending.Go(func() { send(http.MethodPut, "/hint", `{"user": "ada"}`, http.StatusNoContent) })
		}
		send(http.MethodGet, "/readyz", "", http.StatusOK)
		sending.Wait()
		if n := hints.Load(); n != burst {
			t.Errorf("%d of %d hints have arrived", n, burst)
		}
	})
}

func TestFormsOfHints(t *testing.T) {
	hints := make(chan string, 1)
	url := serve(t, Options{Sources: Sources{Hint: func(user string) { hints <- user }}})
	for body, want := range map[string]string{
		`{"user": "ada"}`: "ada",
		`{"event": "mail_delivery_finished", "fields": {"user": "ada", "message_size": 7}}`: "ada",
		`{"fields": {}}`:          "",
		`{"fields": {"user": 7}}`: "",
		`user=ada`:                "",
	} {
		response, err := http.Post(url+"/hint", "application/json", strings.NewReader(body))
		must(t, err)
		response.Body.Close()
		var got string
		if len(hints) > 0 {
			got = <-hints
		}
		if refused := response.StatusCode == http.StatusBadRequest; got != want || refused != (want == "") {
			t.Errorf("%s: got %s and a hint for %q, want one for %q", body, response.Status, got, want)
		}
	}
}
