package httpclient

import (
	"crypto/x509"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// status returns the status of the response to a GET, or 0 if there is no response.
func status(client *http.Client, url string) int {
	response, err := client.Get(url)
	if err != nil {
		return 0
	}
	response.Body.Close()
	return response.StatusCode
}

func TestRedirects(t *testing.T) {
	mux := http.NewServeMux()
	mux.Handle("/old", http.RedirectHandler("/new", http.StatusTemporaryRedirect))
	mux.HandleFunc("/new", func(http.ResponseWriter, *http.Request) {})
	server := httptest.NewServer(mux)
	defer server.Close()

	for follow, want := range map[bool]int{false: http.StatusTemporaryRedirect, true: http.StatusOK} {
		got := status(New(Options{FollowRedirects: follow}), server.URL+"/old")
		if got != want {
			t.Errorf("FollowRedirects %v: status %d, want %d", follow, got, want)
		}
	}
}

// net/http never uses a proxy for loopback addresses, so this test inspects the transport.
func TestProxy(t *testing.T) {
	for _, noProxy := range []bool{false, true} {
		transport := New(Options{NoProxy: noProxy}).Transport.(*http.Transport)
		if direct := transport.Proxy == nil; direct != noProxy {
			t.Errorf("NoProxy %v: direct connections %v", noProxy, direct)
		}
	}
}

func TestLongHeaderIsRefused(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Padding", strings.Repeat("x", 2*maxHeaderBytes))
	}))
	defer server.Close()
	if got := status(New(Options{}), server.URL); got != 0 {
		t.Errorf("status %d, want an error", got)
	}
}

func TestRenewedRoots(t *testing.T) {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	trusting := x509.NewCertPool()
	trusting.AddCert(server.Certificate())

	var renewed *x509.CertPool
	client := New(Options{Roots: trusting, RenewedRoots: func() *x509.CertPool { return renewed }})
	for _, step := range []struct {
		name    string
		renewed *x509.CertPool
		want    int
	}{
		{"nil keeps Roots", nil, http.StatusOK},
		{"the CA is removed while a connection is open", x509.NewCertPool(), 0},
		{"the CA is back", trusting, http.StatusOK},
	} {
		renewed = step.renewed
		if got := status(client, server.URL); got != step.want {
			t.Errorf("%s: status %d, want %d", step.name, got, step.want)
		}
	}
}
