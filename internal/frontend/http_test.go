package frontend

import (
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"
)

// TestNewHTTPClientKeepsItsGrace: an older client begins its request just when it was to yield.
func TestNewHTTPClientKeepsItsGrace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := HTTP(nil, "http", Options{Yielding: true, Limits: Limits{Connections: 2}}).(*httpListener)
		connect := func() *httpConn {
			near, _ := net.Pipe()
			c := l.admit(near).(*httpConn)
			t.Cleanup(func() { c.Close() })
			return c
		}
		older := connect()
		time.Sleep(requestGrace)
		newer := connect()

		l.frontend.awaitRoom()
		TrackHTTP(older, http.StateActive)
		connect()
		synctest.Wait()

		if err := newer.SetDeadline(time.Time{}); err != nil {
			t.Errorf("the newer connection: %v", err)
		}
		if older.SetDeadline(time.Time{}) == nil {
			t.Error("the older connection is still open")
		}
	})
}
