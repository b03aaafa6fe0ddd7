package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	stdlog "log"
	"net"
	"net/http"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/frontend"
)

// ErrAddressInUse is the cause of a failed start if a listener's address is taken.
var ErrAddressInUse = errors.New("another program listens there; stop it or give [[listen]] another address")

func listenOn(ctx context.Context, l config.Listen) (net.Listener, error) {
	network, address := l.Network()
	var lc net.ListenConfig
	if l.Protocol != config.ProtocolSASL {
		lc.KeepAlive = -1 // the node's frontend.Set chooses the probes
	}
	if network != "unix" {
		return lc.Listen(ctx, network, address)
	}
	mode, err := l.Mode()
	if err != nil {
		return nil, err
	}
	if err := removeStale(ctx, address); err != nil {
		return nil, err
	}
	ln, err := lc.Listen(ctx, network, address)
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(address, mode); err != nil {
		return nil, errors.Join(err, ln.Close())
	}
	return ln, nil
}

// removeStale removes a socket on which no process listens, for example after a server was killed.
func removeStale(ctx context.Context, path string) error {
	info, err := os.Lstat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if info.Mode()&fs.ModeSocket == 0 {
		return errors.New("a file that is no socket has this name")
	}
	conn, err := new(net.Dialer).DialContext(ctx, "unix", path)
	if err == nil {
		conn.Close()
		return nil // a process listens there, so the caller's Listen fails with EADDRINUSE
	}
	// A socket that was given to the MTA outlasts a stop under systemd, and refuses this process.
	if errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, fs.ErrPermission) && isUnbound(path) {
		return os.Remove(path)
	}
	return err
}

// isUnbound reports whether Linux knows no socket with this path. In doubt, the result is false.
func isUnbound(path string) bool {
	sockets, err := os.ReadFile("/proc/net/unix")
	return err == nil && !bytes.Contains(sockets, []byte(" "+path+"\n"))
}

// foreignAddress explains EADDRNOTAVAIL. Often the configuration was copied from another node.
const foreignAddress = "this machine does not have that IP address; use one of its own, or leave it out"

// listenTCP opens a listener that is not in [[listen]].
func listenTCP(ctx context.Context, address string) (net.Listener, error) {
	ln, err := new(net.ListenConfig).Listen(ctx, "tcp", address)
	if errors.Is(err, syscall.EADDRNOTAVAIL) {
		return nil, fmt.Errorf("%s: %s", address, foreignAddress)
	}
	return ln, err
}

// listenFault returns the error of a listener, with advice for the administrator if there is any.
func listenFault(l config.Listen, err error) error {
	network, _ := l.Network()
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		return fmt.Errorf("%s (%s): %w", l.Address, l.Protocol, ErrAddressInUse)
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		return fmt.Errorf("%s (%s): %s", l.Address, l.Protocol, foreignAddress)
	case errors.Is(err, fs.ErrPermission) && network != "unix":
		return fmt.Errorf("%s (%s): not permitted; ports below 1024 need root or CAP_NET_BIND_SERVICE", l.Address, l.Protocol)
	}
	return fmt.Errorf("%s (%s): %w", l.Address, l.Protocol, err)
}

// listenHTTP opens the listener with the key PROTOCOL.listen, unless its address is empty.
func (s *Server) listenHTTP(ctx context.Context, protocol, address string) error {
	if address == "" {
		return nil
	}
	ln, err := listenTCP(ctx, address)
	if err != nil {
		return atKey(protocol+".listen", err)
	}
	if protocol == ProtocolConsole {
		address = ln.Addr().String()
	}
	s.listeners = append(s.listeners, listener{ln, config.Listen{Address: address, Protocol: protocol}})
	return nil
}

// httpLimits are the limits of an HTTP listener.
type httpLimits struct {
	protocol    string // for the log
	connections int
	timeout     time.Duration
	answerDelay time.Duration // is added to the timeout of answers
	grace       time.Duration // for the requests that run when the node stops
}

// serveHTTP answers requests until ctx ends.
func (n *base) serveHTTP(ctx context.Context, ln net.Listener, h http.Handler, l httpLimits) error {
	requests, endRequests := context.WithCancel(context.WithoutCancel(ctx))
	defer endRequests()
	srv := &http.Server{
		Handler:        h,
		ReadTimeout:    l.timeout,
		WriteTimeout:   l.timeout + l.answerDelay,
		IdleTimeout:    l.timeout,
		MaxHeaderBytes: 16 << 10,
		ErrorLog:       stdlog.New(debugLines{n.log, l.protocol}, "", 0),
		ConnState:      frontend.TrackHTTP,
		BaseContext:    func(net.Listener) context.Context { return requests },
	}
	defer context.AfterFunc(ctx, func() {
		defer endRequests()
		defer srv.Close()
		grace, cancel := context.WithTimeout(requests, l.grace)
		defer cancel()
		_ = srv.Shutdown(grace) // Close ends the rest
	})()
	ln = frontend.HTTP(ln, l.protocol, frontend.Options{
		Public:   true,
		Limits:   frontend.Limits{Connections: l.connections},
		LimitKey: l.protocol + ".max_connections",
		Log:      n.log,
	})
	if err := srv.Serve(ln); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	<-requests.Done()
	return nil
}

// debugLines logs the messages of net/http at the level debug: most are about clients that hang up.
type debugLines struct {
	log  zerolog.Logger
	from string
}

// Write logs one line.
func (l debugLines) Write(p []byte) (int, error) {
	l.log.Debug().Str("from", l.from).Msg(strings.TrimSpace(string(p)))
	return len(p), nil
}
