package monitor

import (
	"bytes"
	"context"
	"errors"
	"net/http"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/frontend/clientstage"
)

// TestReady: a node is not ready while State returns a reason or the store fails. It is alive all
// the time.
func TestReady(t *testing.T) {
	var state atomic.Value
	var failure atomic.Pointer[error]
	state.Store("")
	var trouble atomic.Value
	trouble.Store("")
	var log bytes.Buffer
	url := serve(t, Options{
		Sources: Sources{Trouble: func() string { return trouble.Load().(string) }},
		Log:     zerolog.New(zerolog.SyncWriter(&log)),
		State:   func() string { return state.Load().(string) },
		Store: func(context.Context) error {
			if err := failure.Load(); err != nil {
				return *err
			}
			return nil
		},
	})
	want := func(status int, body string) {
		t.Helper()
		if s, b := get(t, url+"/readyz"); s != status || b != body+"\n" {
			t.Errorf("%d %q, want %d %q", s, b, status, body)
		}
		if s, _ := get(t, url+"/healthz"); s != http.StatusOK {
			t.Errorf("not alive: %d", s)
		}
	}
	want(http.StatusOK, "ready")
	away := errors.New("dial tcp 10.0.0.1: connection refused")
	failure.Store(&away)
	want(http.StatusServiceUnavailable, "the store is not available")
	want(http.StatusServiceUnavailable, "the store is not available")
	failure.Store(nil)
	want(http.StatusOK, "ready")
	for _, why := range []string{"joining the cluster", "draining", "stopping"} {
		state.Store(why)
		want(http.StatusServiceUnavailable, why)
	}
	state.Store("")
	want(http.StatusOK, "ready")
	trouble.Store("mail cannot be stored: no space left on the disk")
	want(http.StatusOK, "ready, but mail cannot be stored: no space left on the disk")
	if _, b := get(t, url+"/metrics"); !strings.Contains(b, "\nstarling_store_trouble 1\n") {
		t.Error("no metric tells of the trouble")
	}
	trouble.Store("")
	want(http.StatusOK, "ready")
	if s := log.String(); strings.Count(s, "\n") != 2 || !strings.Contains(s, "connection refused") || !strings.Contains(s, "ready again") {
		t.Errorf("logged:\n%s", s)
	}
}

// TestProbe: simultaneous requests ask the store only once. While the store does not answer, it is
// not asked again.
func TestProbe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var asked atomic.Int32
		answer := make(chan error)
		p := newProbe(func(context.Context) error {
			asked.Add(1)
			return <-answer // the question ignores its context
		}, 2*time.Second, time.Second)

		results := make(chan error)
		for range 100 {
			go func() { results <- p.ask(t.Context()) }()
		}
		synctest.Wait()
		answer <- nil
		for range 100 {
			if err := <-results; err != nil {
				t.Error(err)
			}
		}
		if err := p.ask(t.Context()); err != nil || asked.Load() != 1 {
			t.Errorf("asked %d times, then %v", asked.Load(), err)
		}

		time.Sleep(time.Second) // the answer has expired
		for range 3 {
			if err := p.ask(t.Context()); err != errSilent {
				t.Errorf("a store that is silent: %v", err)
			}
		}
		if n := asked.Load(); n != 2 {
			t.Errorf("asked %d times, want 2", n)
		}
		gone, leave := context.WithCancel(t.Context())
		leave()
		if err := p.ask(gone); !errors.Is(err, context.Canceled) {
			t.Errorf("a caller whose context has ended got %v", err)
		}
		away := errors.New("away")
		closed := make(chan error)
		go func() { closed <- p.close(t.Context()) }()
		synctest.Wait()
		select {
		case err := <-closed:
			t.Errorf("closed while the store is being asked: %v", err)
		default:
		}
		answer <- away
		if err := <-closed; err != nil {
			t.Error(err)
		}
		if err := p.ask(t.Context()); err != away || asked.Load() != 2 {
			t.Errorf("asked %d times, then %v", asked.Load(), err)
		}
	})
}

func TestPprof(t *testing.T) {
	for on, want := range map[bool]int{false: http.StatusNotFound, true: http.StatusOK} {
		url := serve(t, Options{Pprof: on})
		for _, path := range []string{"/debug/pprof/", "/debug/pprof/heap", "/debug/pprof/cmdline"} {
			if status, _ := get(t, url+path); status != want {
				t.Errorf("pprof %v: %s is %d, want %d", on, path, status, want)
			}
		}
	}
}

func TestOnlyGet(t *testing.T) {
	url := serve(t, Options{})
	for _, path := range []string{"/healthz", "/readyz", "/metrics"} {
		resp, err := http.Post(url+path, "text/plain", strings.NewReader("x"))
		must(t, err)
		resp.Body.Close()
		if resp.StatusCode != http.StatusMethodNotAllowed {
			t.Errorf("POST %s: %d", path, resp.StatusCode)
		}
	}
	if status, _ := get(t, url+"/"); status != http.StatusNotFound {
		t.Errorf("/: %d", status)
	}
}

// TestUntrusted: untrusted clients get no answer.
func TestUntrusted(t *testing.T) {
	url := serve(t, Options{Trusted: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}})
	if resp, err := http.Get(url + "/healthz"); err == nil {
		resp.Body.Close()
		t.Errorf("answered %d", resp.StatusCode)
	}
}

// TestRefusedChecksAreRecorded: a load balancer would take the node out of service.
func TestRefusedChecksAreRecorded(t *testing.T) {
	loopback := []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}
	elsewhere := []netip.Prefix{netip.MustParsePrefix("192.0.2.1/32")}
	for _, test := range []struct {
		trusted []netip.Prefix
		path    string
		remedy  string // empty: no symptom
	}{
		{loopback, "/healthz", ""},
		{loopback, "/health", "GET /readyz"},
		{elsewhere, "/healthz", "admin.trusted"},
	} {
		stages := new(clientstage.Recorder)
		url := serve(t, Options{Trusted: test.trusted, Balancers: loopback, Stages: stages})
		for range 3 {
			response, err := http.Get(url + test.path)
			if err == nil {
				response.Body.Close()
			}
		}
		symptoms := stages.Symptoms()
		found := len(symptoms) == 1 && symptoms[0].Extent == clientstage.Most && strings.Contains(symptoms[0].Remedy, test.remedy)
		if found != (test.remedy != "") {
			t.Errorf("%+v: %+v", test, symptoms)
		}
	}
}
