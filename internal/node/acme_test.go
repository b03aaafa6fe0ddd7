package node

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/e2e/testhost"
	"github.com/starling-mail/starling/internal/certificates/acme"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// TestACMELifeCycle: the certificate is no fault before the first start, and a stop is no failure
// of the listener.
func TestACMELifeCycle(t *testing.T) {
	t.Parallel()
	s := newTestSite(t)
	c := s.configure(`acme = { domains = ["mail.example.org"], accept_terms = true, directory = "https://127.0.0.1:1/", listen = "127.0.0.1:0" }`)
	s.must(Check(c))
	s.start(c, Options{})
	testwait.Until(t, "the listener is open", func() bool { return s.lines.has(`"protocol":"acme"`) })
	s.stop()
	if s.lines.has("cannot ask this server") {
		t.Error("the stop is logged as a failure")
	}
}

// busyDatabase has shared files, which another node is changing.
type busyDatabase struct {
	localStore
	sharedFiles
}

func (busyDatabase) ChangeSharedFile(context.Context, string, func([]byte) ([]byte, error)) error {
	return &mailbox.Error{Kind: mailbox.InUse}
}

func TestACMEInDatabase(t *testing.T) {
	c := config.Default()
	c.Server.DataDir = t.TempDir()
	n := bareNode(c, zerolog.Nop())
	n.local = busyDatabase{}
	keep := func(old []byte) ([]byte, error) { return old, nil }
	if err := n.acmeStore(c).Update(t.Context(), keep); !errors.Is(err, acme.ErrBusy) {
		t.Error(err)
	}
}

// startRefusingCA starts an ACME server that opens accounts, and refuses orders. It logs the payloads.
func startRefusingCA(t *testing.T, payloads *siteLog) *httptest.Server {
	ca := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var signed struct{ Payload string }
		_ = json.NewDecoder(r.Body).Decode(&signed) // only a POST has one
		payload, _ := base64.RawURLEncoding.DecodeString(signed.Payload)
		fmt.Fprintf(payloads, "%s\n", payload)

		refuse := func(problem string) {
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(http.StatusBadRequest)
			fmt.Fprintf(w, `{"type": "urn:ietf:params:acme:error:%s"}`, problem)
		}
		w.Header().Set("Replay-Nonce", "nonce")
		w.Header().Set("Content-Type", "application/json")
		switch {
		case r.URL.Path == "/order":
			refuse("rejectedIdentifier")
		case bytes.Contains(payload, []byte("onlyReturnExisting")):
			refuse("accountDoesNotExist")
		case r.URL.Path == "/account":
			w.Header().Set("Location", "https://"+r.Host+"/account/1")
			fmt.Fprint(w, `{"status": "valid"}`)
		default:
			fmt.Fprintf(w, `{"newNonce": "%[1]s/nonce", "newAccount": "%[1]s/account", "newOrder": "%[1]s/order",
				"meta": {"profiles": {"shortlived": "6 days"}}}`, "https://"+r.Host)
		}
	}))
	t.Cleanup(ca.Close)
	return ca
}

// TestSettingsReachCA also checks what a node serves while it has no certificate from the CA.
func TestSettingsReachCA(t *testing.T) {
	t.Parallel()
	var payloads siteLog
	ca := startRefusingCA(t, &payloads)
	s := newTestSite(t)
	s.write("ca.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: ca.Certificate().Raw})))
	challenges, err := testhost.FreeAddr()
	s.must(err)
	s.start(s.configureInstead(fmt.Sprintf(`listen = [{ address = "127.0.0.1:0", protocol = "imaps" }]
		[acme]
		directory = %q
		listen = %q
		ca_file = "ca.pem"
		accept_terms = true
		domains = ["mail.example.org"]
		email = "postmaster@example.org"
		profile = "shortlived"
		eab_kid = "customer"
		eab_hmac_key = "MDEyMzQ1Njc4OTAxMjM0NTY3ODkwMTIzNDU2Nzg5"`, ca.URL, challenges)), Options{})

	testwait.Until(t, "the log has the reason", func() bool { return s.lines.hasLine("there is no new certificate", "rejectedIdentifier") })
	for _, want := range []string{"mailto:postmaster@example.org", "externalAccountBinding", "mail.example.org", "shortlived"} {
		if !payloads.has(want) {
			t.Errorf("the CA has not got %q", want)
		}
	}
	if !s.servesName("mail.example.org", tls.VersionTLS13) {
		t.Error("clients get no self-signed certificate")
	}
	answer, err := ca.Client().Get("http://" + challenges + "/.well-known/acme-challenge/token")
	s.must(err)
	defer answer.Body.Close()
	if text, err := io.ReadAll(answer.Body); !bytes.HasPrefix(text, []byte("token.")) {
		t.Errorf("the challenge gets %q, %v", text, err)
	}

	s.reload()
	testwait.Until(t, "a reload tries again", func() bool { return s.lines.count("there is no new certificate") == 2 })
}

// TestSharedACMECertificate: the certificate that another node has got is served, and is in acme.pem.
func TestSharedACMECertificate(t *testing.T) {
	t.Parallel()
	s := newTestSite(t)
	_, err := acme.Placeholder(s.path("issued.pem"), []string{"mail.example.org", "issued.example.org"})
	s.must(err)
	issued, err := os.ReadFile(s.path("issued.pem"))
	s.must(err)
	folder := acme.Folder(t.TempDir())
	s.must(folder.Update(t.Context(), func([]byte) ([]byte, error) {
		return fmt.Appendf(nil, `{"certificates": {"https://127.0.0.1:1 mail.example.org": {"pem": %q}}}`, issued), nil
	}))
	c := s.configureInstead(fmt.Sprintf(`listen = [{ address = "127.0.0.1:0", protocol = "imaps" }]
		acme = { domains = ["mail.example.org"], directory = "https://127.0.0.1:1", listen = "127.0.0.1:0", accept_terms = true, folder = %q }`, folder))
	s.start(c, Options{})
	testwait.Until(t, "the certificate is served", func() bool { return s.servesName("issued.example.org", tls.VersionTLS13) })
	if got, err := os.ReadFile(s.path("acme.pem")); !bytes.Equal(got, issued) {
		t.Errorf("acme.pem has %q, %v", got, err)
	}
}
