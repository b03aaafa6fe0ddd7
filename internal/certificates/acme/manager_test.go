package acme

import (
	"bytes"
	"context"
	"crypto/x509"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/e2e/pebble"
)

// TestPebble: one of two nodes gets a certificate, although the authority can reach only the other
// one. Then both nodes have this certificate. After a failure the old one stays.
func TestPebble(t *testing.T) {
	authority := startPebble(t, pebble.Start)
	roots := rootsOf(t, authority)
	folder := Folder(t.TempDir())
	var changes [2]atomic.Int32
	var log bytes.Buffer
	node := func(i int, domains ...string) *Manager {
		logger := zerolog.New(&log)
		if i == 1 {
			logger = zerolog.Nop() // this node also logs from the goroutines of its HTTP server
		}
		return New(Options{
			Domains: domains, Email: "postmaster@example.org", Directory: authority.Directory, Roots: roots, Store: folder,
			File: filepath.Join(string(folder), string(rune('a'+i))+".pem"),
			Changed: func() error {
				changes[i].Add(1)
				return nil
			},
			Log: logger,
		})
	}
	first, second := node(0, "mail.example.org", "autoconfig.example.org"), node(1, "mail.example.org", "autoconfig.example.org")
	serve(t, authority.Questions, second)

	round := func(m *Manager, now bool) {
		t.Helper()
		if err := m.round(t.Context(), now); err != nil {
			t.Fatal(err)
		}
	}
	read := func(m *Manager) []byte {
		t.Helper()
		data, err := os.ReadFile(m.o.File)
		if err != nil {
			t.Fatalf("%v\n%s", err, log.String())
		}
		return data
	}
	round(first, false)
	issued := read(first)
	leaf := leafOf(issued)
	if leaf == nil || leaf.VerifyHostname("autoconfig.example.org") != nil || leaf.VerifyHostname("mail.example.org") != nil || !strings.Contains(leaf.Issuer.CommonName, "Pebble") {
		t.Fatalf("the certificate is %+v", leaf)
	}
	round(second, false)
	if !bytes.Equal(read(second), issued) {
		t.Error("the nodes have different certificates")
	}
	round(first, true) // the certificate is new, so nothing changes
	if a, b := changes[0].Load(), changes[1].Load(); a != 1 || b != 1 {
		t.Errorf("%d and %d changes, want one for each node", a, b)
	}

	// A further domain that does not lead here.
	wrong := node(0, "mail.example.org", "mail.example.com")
	for _, now := range []bool{false, false, true} {
		round(wrong, now)
	}
	if n := strings.Count(log.String(), `"there is no new certificate`); n != 2 || !strings.Contains(log.String(), "mail.example.com") {
		t.Errorf("%d failed attempts in the log, want one immediately and another by Retry:\n%s", n, log.String())
	}
	if !bytes.Equal(read(first), issued) {
		t.Error("the old certificate is gone after a failure")
	}

	// The disk is full when the certificate with another domain arrives.
	disk := &fullDisk{folder, true}
	changed := node(0, "imap.example.org", "mail.example.org")
	changed.o.Store = disk
	if err := changed.round(t.Context(), false); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("on a full disk: %v", err)
	}
	disk.full = false
	round(changed, false)
	if leaf := leafOf(read(first)); leaf == nil || leaf.VerifyHostname("imap.example.org") != nil {
		t.Errorf("after another domain was added, the certificate is for %v\n%s", leaf.DNSNames, log.String())
	}
	// Nodes with different domains do not replace each other's certificate.
	round(first, false)
	round(changed, false)
	if n := strings.Count(log.String(), "the authority has issued a new certificate"); n != 2 {
		t.Errorf("%d certificates, want one for each configuration:\n%s", n, log.String())
	}

	first.SetDomains([]string{"imap.example.org", "autoconfig.example.org"})
	round(first, false)
	leaf = leafOf(read(first))
	if leaf.VerifyHostname("imap.example.org") != nil || leaf.VerifyHostname("autoconfig.example.org") != nil {
		t.Errorf("after SetDomains, the certificate is for %v", leaf.DNSNames)
	}
}

// startPebble starts a certificate authority until the test ends.
func startPebble(t *testing.T, start func(context.Context, string) (*pebble.Server, error)) *pebble.Server {
	t.Helper()
	authority, err := start(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := authority.Close(); err != nil {
			t.Error(err)
		}
		if t.Failed() {
			t.Logf("Pebble:\n%s", authority.Log())
		}
	})
	return authority
}

func rootsOf(t *testing.T, authority *pebble.Server) *x509.CertPool {
	t.Helper()
	trusted, err := os.ReadFile(authority.CAFile)
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(trusted)
	return roots
}

// On a fullDisk, changes cannot be stored.
type fullDisk struct {
	Store
	full bool
}

func (d *fullDisk) Update(ctx context.Context, change func([]byte) ([]byte, error)) error {
	return d.Store.Update(ctx, func(old []byte) ([]byte, error) {
		data, err := change(old)
		if err == nil && d.full {
			err = syscall.ENOSPC
		}
		return data, err
	})
}

// serve answers HTTP requests at an address until the test ends.
func serve(t *testing.T, address string, h http.Handler) {
	t.Helper()
	ln, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	srv := &http.Server{Handler: h}
	done := make(chan struct{})
	go func() {
		defer close(done)
		srv.Serve(ln)
	}()
	t.Cleanup(func() {
		srv.Close()
		<-done
	})
}

// TestDue: a certificate is renewed when a third of its life is left.
func TestDue(t *testing.T) {
	file := filepath.Join(t.TempDir(), "a.pem")
	if created, err := Placeholder(file, []string{"mail.example.org"}); err != nil || !created {
		t.Fatal(created, err)
	}
	if created, err := Placeholder(file, []string{"mail.example.org"}); err != nil || created {
		t.Errorf("second placeholder: %v, %v", created, err)
	}
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	c := certificate{PEM: string(data)}
	leaf := leafOf(data)
	half := leaf.NotAfter.Add(-leaf.NotAfter.Sub(leaf.NotBefore) / 2)
	if c.due(half.Add(-time.Minute)) || !c.due(half.Add(time.Minute)) {
		t.Error("a certificate for one day is not due when half of its life is left")
	}
	if !new(certificate).due(half) {
		t.Error("there is no certificate, but none is due")
	}
}

// TestRenewal: the authority determines when a certificate is renewed, but it is never so late that
// warnings begin.
func TestRenewal(t *testing.T) {
	const day = 24 * time.Hour
	from := time.Date(2027, 3, 1, 0, 0, 0, 0, time.UTC)
	for _, c := range []struct{ life, asked, want time.Duration }{
		{90 * day, 0, 60 * day},
		{64 * day, 0, 64 * day * 2 / 3},
		{6 * day, 0, 3 * day},
		{90 * day, day, day}, // will be revoked
		{90 * day, 62 * day, 62 * day},
		{90 * day, 89 * day, 63 * day},
		{6 * day, 4 * day, 4 * day},
	} {
		leaf := &x509.Certificate{NotBefore: from, NotAfter: from.Add(c.life)}
		var issued certificate
		if c.asked > 0 {
			issued.Renew = from.Add(c.asked)
		}
		if got := issued.renewal(leaf).Sub(from); got != c.want {
			t.Errorf("life %v, the authority asks for a renewal after %v: renewal after %v, want %v", c.life, c.asked, got, c.want)
		}
	}
}

// TestRenewalInformation: an authority that knows only its customers issues a certificate for six
// days. When the authority wants to revoke it, the next question leads to a new one.
func TestRenewalInformation(t *testing.T) {
	authority := startPebble(t, pebble.StartForCustomers)
	folder := Folder(t.TempDir())
	var log bytes.Buffer
	m := New(Options{
		Domains: []string{"mail.example.org"}, Directory: authority.Directory, Roots: rootsOf(t, authority), Store: folder,
		Profile: "shortlived", Binding: Binding{KeyID: pebble.KeyID, MACKey: pebble.Key},
		File: filepath.Join(string(folder), "a.pem"), Changed: func() error { return nil }, Log: zerolog.New(&log),
	})
	serve(t, authority.Questions, m)
	present := func() (*state, *x509.Certificate) {
		t.Helper()
		if err := m.round(t.Context(), false); err != nil {
			t.Fatal(err)
		}
		s, err := m.load(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		leaf := leafOf([]byte(s.Certificates[m.request].PEM))
		if leaf == nil {
			t.Fatalf("no certificate:\n%s", log.String())
		}
		return s, leaf
	}
	_, first := present()
	if life := first.NotAfter.Sub(first.NotBefore).Round(time.Hour); life != 6*24*time.Hour {
		t.Errorf("the certificate is valid for %v, want 6 days", life)
	}
	s, same := present()
	c := s.Certificates[m.request]
	if !same.Equal(first) || c.Renew.Before(first.NotBefore.Add(2*24*time.Hour)) || c.Renew.After(first.NotAfter) || time.Until(c.Ask) < 5*time.Hour {
		t.Errorf("after the first question: renewal at %v, next question at %v", c.Renew, c.Ask)
	}

	if err := authority.AskForRenewal(t.Context(), first, time.Now().Add(-time.Hour), time.Now().Add(-time.Minute)); err != nil {
		t.Fatal(err)
	}
	if _, same := present(); !same.Equal(first) {
		t.Error("the certificate was renewed before the time of the next question")
	}
	c.Ask = time.Time{}
	if _, err := m.update(t.Context(), func(s *state) error {
		s.Certificates[m.request] = c
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	if _, second := present(); second.Equal(first) || !strings.Contains(log.String(), "https://ca.example.org/incident") {
		t.Errorf("the certificate was not renewed, or the log does not say why:\n%s", log.String())
	}
}

// TestPaused: after a failure the next attempt waits. It does not wait until a far date that a
// wrong clock has left.
func TestPaused(t *testing.T) {
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for next, want := range map[time.Duration]bool{-time.Minute: false, 0: false, time.Minute: true, longestPause: true, longestPause + time.Minute: false} {
		if got := (certificate{Next: now.Add(next)}).paused(now); got != want {
			t.Errorf("next attempt after %v: %v, want %v", next, got, want)
		}
	}
}

func TestPause(t *testing.T) {
	for failures, want := range map[int]time.Duration{1: 15 * time.Minute, 2: 30 * time.Minute, 6: 8 * time.Hour, 7: 12 * time.Hour, 1000: 12 * time.Hour} {
		if got := pauseAfter(failures); got != want {
			t.Errorf("after %d failures: %v, want %v", failures, got, want)
		}
	}
}

// TestFolder: one node at a time changes the shared data, and a failed change keeps the old data.
func TestFolder(t *testing.T) {
	f := Folder(t.TempDir())
	ctx := t.Context()
	if data, err := f.Load(ctx); data != nil || err != nil {
		t.Fatalf("an empty folder has %q, %v", data, err)
	}
	err := f.Update(ctx, func(old []byte) ([]byte, error) {
		if err := f.Update(ctx, func([]byte) ([]byte, error) { return []byte("other"), nil }); !errors.Is(err, ErrBusy) {
			t.Errorf("the update of another node: %v, want ErrBusy", err)
		}
		return []byte("first"), nil
	})
	if err != nil {
		t.Fatal(err)
	}
	failure := errors.New("failure")
	if err := f.Update(ctx, func([]byte) ([]byte, error) { return []byte("second"), failure }); !errors.Is(err, failure) {
		t.Errorf("a failed update: %v", err)
	}
	if data, err := f.Load(ctx); string(data) != "first" || err != nil {
		t.Errorf("the folder has %q, %v", data, err)
	}
}

// A slowStore answers each Load only after its channel was closed.
type slowStore struct {
	Store
	ready chan struct{}
}

func (s slowStore) Load(ctx context.Context) ([]byte, error) {
	<-s.ready
	return s.Store.Load(ctx)
}

// TestParallelQuestions: an authority asks several times at the same time, and each question gets
// an answer, although the node must load the account first.
func TestParallelQuestions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := slowStore{Folder(t.TempDir()), make(chan struct{})}
		m := New(Options{Store: store, Directory: "https://ca.example.org/", Log: zerolog.Nop()})
		if _, err := m.update(t.Context(), m.newAccount); err != nil {
			t.Fatal(err)
		}
		var answers [3]*httptest.ResponseRecorder
		var asking sync.WaitGroup
		for i := range answers {
			answers[i] = httptest.NewRecorder()
			asking.Go(func() {
				m.ServeHTTP(answers[i], httptest.NewRequestWithContext(t.Context(), "GET", "/.well-known/acme-challenge/abc", nil))
			})
		}
		synctest.Wait() // all questions have arrived
		close(store.ready)
		asking.Wait()
		for i, a := range answers {
			if a.Code != http.StatusOK || a.Body.String() != answers[0].Body.String() {
				t.Errorf("question %d: %d %q", i, a.Code, a.Body.String())
			}
		}
	})
}

// TestAnswers: only tokens get an answer, and damaged data is an error.
func TestAnswers(t *testing.T) {
	f := Folder(t.TempDir())
	m := New(Options{Store: f, Directory: "https://ca.example.org/", Log: zerolog.Nop()})
	ask := func(path string) int {
		w := httptest.NewRecorder()
		m.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), "GET", path, nil))
		return w.Code
	}
	const folder = "/.well-known/acme-challenge/"
	if got := ask(folder + "abc"); got != http.StatusNotFound {
		t.Errorf("without an account: %d", got)
	}
	if _, err := m.update(t.Context(), m.newAccount); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]int{
		folder + "abc_-9": 200, folder: 404, folder + "a%2Fb": 404, folder + "a.b": 404, "/": 404, folder + strings.Repeat("a", 129): 404,
	} {
		if got := ask(path); got != want {
			t.Errorf("%s: %d, want %d", path, got, want)
		}
	}
	for _, damaged := range []string{"{", `{"accounts":{"https://ca.example.org/":"x"}}`} {
		if err := os.WriteFile(f.file(), []byte(damaged), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := m.round(t.Context(), false); err == nil || !strings.Contains(err.Error(), "damaged") {
			t.Errorf("%s: %v, want an error", damaged, err)
		}
	}
}
