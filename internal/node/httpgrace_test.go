package node

import (
	"context"
	"net"
	"net/http"
	"testing"
	"time"
)

// TestRequestsAtStop: a running request is answered within the grace, and cancelled without one.
func TestRequestsAtStop(t *testing.T) {
	for grace, isAnswered := range map[time.Duration]bool{time.Minute: true, 0: false} {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		ctx, stop := context.WithCancel(t.Context())
		closing := &closeNotifier{Listener: ln, closed: make(chan struct{}, 1)}
		handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			stop()
			<-closing.closed
			if !isAnswered {
				<-r.Context().Done()
			}
			if r.Context().Err() != nil {
				w.WriteHeader(http.StatusServiceUnavailable)
			}
		})
		served := make(chan error)
		limits := httpLimits{protocol: protocolAPI, connections: 1, timeout: time.Minute, grace: grace}
		go func() { served <- new(base).serveHTTP(ctx, closing, handler, limits) }()

		response, err := http.Get("http://" + ln.Addr().String())
		if err == nil {
			response.Body.Close()
		}
		if got := err == nil && response.StatusCode == http.StatusOK; got != isAnswered {
			t.Errorf("with a grace of %v: got %v, %v", grace, response, err)
		}
		if err := <-served; err != nil {
			t.Error(err)
		}
	}
}

// A closeNotifier tells when the server has stopped listening.
type closeNotifier struct {
	net.Listener
	closed chan struct{}
}

func (l *closeNotifier) Close() error {
	select {
	case l.closed <- struct{}{}:
	default:
	}
	return l.Listener.Close()
}
