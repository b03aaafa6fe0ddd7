package monitor

import (
	"context"
	"errors"
	"log"
	"net"
	"net/http"
	"net/http/pprof"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/frontend"
	"github.com/starling-mail/starling/internal/frontend/clientstage"
)

// Options configure a Server.
type Options struct {
	Sources Sources
	// State returns the reason why clients should not be sent to this node, in a few words such as
	// "draining". If it returns "", the result of Store decides.
	State func() string
	// Store returns an error if the store cannot serve clients. At most one call runs at a time.
	Store        func(context.Context) error
	ProbeTimeout time.Duration // time limit for Store; its answer is valid for ProbeLife
	ProbeLife    time.Duration
	// ServesInOutage, if set, is called after an error of Store. It reports whether clients should come
	// nevertheless, because no other node could do better. It may take a few seconds.
	ServesInOutage func(context.Context) bool

	Trusted        []netip.Prefix // addresses that may connect
	MaxConnections int
	Timeout        time.Duration // time limit for a request, for its answer, and for an idle connection
	Pprof          bool          // serve /debug/pprof/

	// Stages, if set, records refused health checks. Balancers are the addresses of known load balancers.
	Stages    *clientstage.Recorder
	Balancers []netip.Prefix

	Log zerolog.Logger
}

// A Server answers requests about a node by HTTP. Several may run in one process.
type Server struct {
	o     Options
	http  *http.Server
	mux   atomic.Pointer[http.ServeMux] // nil until Started
	probe *probe
	away  atomic.Bool // the last answer of the store was an error
}

// connKey is the key of a request's net.Conn in its context.
type connKey struct{}

// maxHeader is the largest size of a request's header, in bytes.
const maxHeader = 16 << 10

// NewStarting is like New, for a node that is still starting. Until Started, /healthz answers 200
// and all other paths 503, and the Server calls no function of o.
func NewStarting(o Options) *Server {
	s := &Server{o: o, probe: newProbe(o.Store, o.ProbeTimeout, o.ProbeLife)}
	s.probe.tolerates = o.ServesInOutage
	s.http = &http.Server{
		Handler:        http.HandlerFunc(s.answer),
		ReadTimeout:    o.Timeout,
		WriteTimeout:   o.Timeout, // pprof extends it by the duration of the profile
		IdleTimeout:    o.Timeout,
		MaxHeaderBytes: maxHeader,
		ErrorLog:       log.New(lines{o.Log}, "", 0),
		ConnState:      frontend.TrackHTTP,
		ConnContext:    func(ctx context.Context, nc net.Conn) context.Context { return context.WithValue(ctx, connKey{}, nc) },
	}
	return s
}

func (s *Server) answer(w http.ResponseWriter, r *http.Request) {
	mux := s.mux.Load()
	switch {
	case mux != nil:
		if nc, ok := r.Context().Value(connKey{}).(net.Conn); ok {
			_, pattern := mux.Handler(r)
			frontend.RecordRequest(nc, pattern != "")
		}
		mux.ServeHTTP(w, r)
	case r.URL.Path == "/healthz":
		alive(w, r)
	default:
		say(w, http.StatusServiceUnavailable, "starting")
	}
}

func alive(w http.ResponseWriter, _ *http.Request) { say(w, http.StatusOK, "alive") }

// Started gives a Server of NewStarting its sources. Call it once.
func (s *Server) Started(sources Sources) {
	s.o.Sources = sources
	mux := http.NewServeMux()
	mux.HandleFunc("GET /healthz", alive)
	mux.HandleFunc("GET /readyz", s.ready)
	registry := prometheus.NewRegistry()
	registry.MustRegister( // panics only for duplicates
		sources,
		collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
	)
	mux.Handle("GET /metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{
		ErrorLog:            logger{s.o.Log},
		ErrorHandling:       promhttp.ContinueOnError,
		MaxRequestsInFlight: 2,
		EnableOpenMetrics:   true,
	}))
	if sources.Hint != nil {
		mux.HandleFunc("PUT /hint", s.hint)
		mux.HandleFunc("POST /hint", s.hint)
	}
	if s.o.Pprof {
		mux.HandleFunc("GET /debug/pprof/", pprof.Index)
		mux.HandleFunc("GET /debug/pprof/cmdline", pprof.Cmdline)
		mux.HandleFunc("GET /debug/pprof/profile", pprof.Profile)
		mux.HandleFunc("GET /debug/pprof/symbol", pprof.Symbol)
		mux.HandleFunc("GET /debug/pprof/trace", pprof.Trace)
	}
	s.mux.Store(mux)
}

// ready reports whether load balancers should send clients to this node.
func (s *Server) ready(w http.ResponseWriter, r *http.Request) {
	if why := s.o.State(); why != "" {
		say(w, http.StatusServiceUnavailable, why)
		return
	}
	err := s.probe.ask(r.Context())
	if r.Context().Err() != nil {
		return // the client has gone
	}
	// Load balancers send many requests, so only changes are logged.
	away := err != nil
	wasAway := s.away.Swap(away)
	switch {
	case away && !wasAway:
		s.o.Log.Warn().Err(err).Msg("the store is not ready")
	case wasAway && !away:
		s.o.Log.Info().Msg("the store is ready again")
	}
	if errors.Is(err, errTolerated) {
		say(w, http.StatusOK, "ready, but the store is not available")
		return
	}
	if err != nil {
		say(w, http.StatusServiceUnavailable, "the store is not available") // only the log has the cause
		return
	}
	if trouble := s.o.Sources.Trouble; trouble != nil {
		if t := trouble(); t != "" { // clients can still read and delete, and so make room on a full disk
			say(w, http.StatusOK, "ready, but "+t)
			return
		}
	}
	say(w, http.StatusOK, "ready")
}

// say sends a response of one line.
func say(w http.ResponseWriter, status int, line string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	_, _ = w.Write([]byte(line + "\n")) // the client may have gone
}

// Serve answers the clients of ln until Close is called or ln fails. It closes ln.
func (s *Server) Serve(ln net.Listener) error {
	ln = frontend.HTTP(ln, clientstage.Admin, frontend.Options{
		Stages:     s.o.Stages,
		Balancers:  s.o.Balancers,
		Trusted:    s.o.Trusted,
		Yielding:   true, // health checks must get in, however many hints arrive
		Limits:     frontend.Limits{Connections: s.o.MaxConnections},
		LimitKey:   "admin.max_connections",
		TrustedKey: "admin.trusted",
		Log:        s.o.Log,
	})
	if err := s.http.Serve(ln); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// Close stops the Server. It waits until all running requests are answered, or until ctx ends.
func (s *Server) Close(ctx context.Context) error {
	err := s.http.Shutdown(ctx)
	if err != nil {
		err = errors.Join(err, s.http.Close())
	}
	return errors.Join(err, s.probe.close(ctx))
}

// lines logs the messages of net/http, mostly about clients that hang up.
type lines struct{ log zerolog.Logger }

// Write logs one line.
func (l lines) Write(p []byte) (int, error) {
	l.log.Debug().Str("from", "net/http").Msg(string(p))
	return len(p), nil
}

// A logger receives the errors of promhttp.
type logger struct{ log zerolog.Logger }

// Println logs an error.
func (l logger) Println(v ...any) { l.log.Error().Interface("error", v).Msg("metrics") }
