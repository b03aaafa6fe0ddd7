// Package pebble starts Pebble, the certificate authority with which Let's Encrypt tests clients of
// ACME, on free loopback ports. All names below example.org lead to this machine, and no others
// exist.
package pebble

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/miekg/dns"

	"github.com/starling-mail/starling/e2e/testhost"
)

// A Server is a running Pebble with its name server.
type Server struct {
	Directory string // URL
	CAFile    string // the authority of the directory's own certificate
	// Questions is the address at which the authority asks whether a domain leads here. It is free.
	Questions string

	management string // host:port
	process    *testhost.Process
	names      *dns.Server
	served     chan struct{}
}

// A customer's key, without which StartForCustomers creates no accounts.
const (
	KeyID = "customer-1"
	Key   = "zWNDZM6eQGHWpSRTPal5eIUYFTu7EajVIoguysqZ9wG44nMEtx3MUAsUDkMTQ12W"
)

// Start builds and starts Pebble, with its files in a directory. It issues certificates for 90 days, or
// with the profile "shortlived" for 6 days.
func Start(ctx context.Context, dir string) (*Server, error) { return start(ctx, dir, false) }

// StartForCustomers is like Start, but accounts need KeyID and Key.
func StartForCustomers(ctx context.Context, dir string) (*Server, error) {
	return start(ctx, dir, true)
}

func start(ctx context.Context, dir string, customers bool) (_ *Server, err error) {
	program := filepath.Join(dir, "pebble")
	pebble := testhost.Program{Package: "github.com/letsencrypt/pebble/v2/cmd/pebble"} // go.mod names the version
	if err := pebble.Build(ctx, program); err != nil {
		return nil, err
	}
	cert, key, err := testhost.SelfSigned(dir)
	if err != nil {
		return nil, err
	}
	address, err := testhost.FreeAddr()
	if err != nil {
		return nil, err
	}
	s := &Server{Directory: "https://" + address + "/dir", CAFile: cert, served: make(chan struct{})}
	if s.Questions, err = testhost.FreeAddr(); err != nil {
		return nil, err
	}
	if s.management, err = testhost.FreeAddr(); err != nil {
		return nil, err
	}
	_, digits, _ := net.SplitHostPort(s.Questions)
	port, err := strconv.Atoi(digits)
	if err != nil {
		return nil, err
	}
	const day = 24 * 60 * 60 // seconds
	text, err := json.Marshal(map[string]any{"pebble": map[string]any{
		"externalAccountBindingRequired": customers,
		"externalAccountMACKeys":         map[string]string{KeyID: Key},
		"profiles": map[string]any{
			"default":    map[string]any{"validityPeriod": 90 * day},
			"shortlived": map[string]any{"validityPeriod": 6 * day},
		},
		"listenAddress":           address,
		"managementListenAddress": s.management,
		"certificate":             cert,
		"privateKey":              key,
		"httpPort":                port,
		"keyAlgorithm":            "ecdsa",
		"retryAfter":              map[string]int{"authz": 1, "order": 1},
	}})
	if err != nil {
		return nil, err
	}
	file := filepath.Join(dir, "pebble.json")
	if err := os.WriteFile(file, text, 0o600); err != nil {
		return nil, err
	}
	if err := s.serveNames(); err != nil {
		return nil, err
	}
	// By default Pebble waits for random times, and refuses some requests.
	s.process, err = testhost.Start(ctx, []testhost.Endpoint{{Network: "tcp", Addr: address}, {Network: "tcp", Addr: s.management}},
		"env", "PEBBLE_VA_NOSLEEP=1", "PEBBLE_WFE_NONCEREJECT=0", program, "-config", file, "-dnsserver", s.names.Listener.Addr().String())
	if err != nil {
		return nil, errors.Join(err, s.closeNames())
	}
	return s, nil
}

// serveNames starts a name server.
func (s *Server) serveNames() error {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	s.names = &dns.Server{Listener: ln, Handler: dns.HandlerFunc(answer)}
	started := make(chan struct{})
	s.names.NotifyStartedFunc = func() { close(started) }
	go func() {
		defer close(s.served)
		s.names.ActivateAndServe()
	}()
	<-started
	return nil
}

func answer(w dns.ResponseWriter, request *dns.Msg) {
	reply := new(dns.Msg).SetReply(request)
	for _, q := range request.Question {
		switch {
		case !strings.HasSuffix(strings.ToLower(q.Name), ".example.org."):
			reply.Rcode = dns.RcodeNameError
		case q.Qtype == dns.TypeA:
			header := dns.RR_Header{Name: q.Name, Rrtype: dns.TypeA, Class: dns.ClassINET}
			reply.Answer = append(reply.Answer, &dns.A{Hdr: header, A: net.IPv4(127, 0, 0, 1)})
		}
	}
	w.WriteMsg(reply)
}

func (s *Server) closeNames() error {
	err := s.names.Shutdown()
	<-s.served
	return err
}

// AskForRenewal sets the period in which the authority wants a certificate to be renewed (RFC 9773).
func (s *Server) AskForRenewal(ctx context.Context, cert *x509.Certificate, from, until time.Time) error {
	period := map[string]any{
		"suggestedWindow": map[string]time.Time{"start": from.UTC(), "end": until.UTC()},
		"explanationURL":  "https://ca.example.org/incident",
	}
	info, err := json.Marshal(period)
	if err != nil {
		return err
	}
	body, err := json.Marshal(map[string]string{
		"Certificate": string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Raw})), "ARIResponse": string(info),
	})
	if err != nil {
		return err
	}
	trusted, err := os.ReadFile(s.CAFile)
	if err != nil {
		return err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(trusted)
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}
	defer transport.CloseIdleConnections()
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+s.management+"/set-renewal-info/", bytes.NewReader(body))
	if err != nil {
		return err
	}
	reply, err := transport.RoundTrip(request)
	if err != nil {
		return err
	}
	defer reply.Body.Close()
	if reply.StatusCode != http.StatusOK {
		return fmt.Errorf("pebble: %s", reply.Status)
	}
	return nil
}

// Log returns the output of Pebble.
func (s *Server) Log() string { return s.process.Log() }

// Close stops both servers.
func (s *Server) Close() error {
	s.process.Kill() // Pebble keeps nothing
	return s.closeNames()
}
