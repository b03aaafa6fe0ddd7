// Package phone stands in for the servers of ntfy, Gotify and Apple. It enforces the limits and
// gives the errors that their documentation describes.
package phone

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/json"
	"encoding/pem"
	"io"
	"math/big"
	"mime"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

// Topic is the topic of the certificates for Apple.
const Topic = "com.apple.mobilemail.push.org.example"

// Gotify knows the tokens that begin with KnownToken. ntfy needs AccessToken for topics that begin
// with "private".
const (
	KnownToken  = "Aknown"
	AccessToken = "tk_access"
)

// A Notice was accepted for a topic or token. For Apple, Text has the ID of the account and the
// hashes of the folders, and Title is the serial number of the certificate.
type Notice struct{ Title, Text string }

// A Server answers for ntfy at /ntfy, for Gotify at /gotify, and for Apple at /apple.
type Server struct {
	URL    string // set by Start
	CAFile string

	mu      sync.Mutex
	spent   time.Time // when ntfy will again accept a full burst
	notices map[string][]Notice
	asked   map[string]int
	answers map[string]http.HandlerFunc
}

// New returns a Server that does not listen.
func New() *Server {
	return &Server{notices: make(map[string][]Notice), asked: make(map[string]int), answers: make(map[string]http.HandlerFunc)}
}

// Start returns a Server on a loopback port, with TLS and HTTP/2.
func Start(t testing.TB) *Server {
	s := New()
	h := httptest.NewUnstartedServer(s)
	h.EnableHTTP2, h.TLS = true, &tls.Config{ClientAuth: tls.RequestClientCert}
	h.StartTLS()
	t.Cleanup(h.Close)
	s.URL, s.CAFile = h.URL, filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(s.CAFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: h.Certificate().Raw}), 0o644); err != nil {
		t.Fatal(err)
	}
	return s
}

// WriteCertificate writes a certificate for Apple and its key to a file.
func WriteCertificate(t testing.TB, file, topic string, serial int64, until time.Time) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	c := &x509.Certificate{
		SerialNumber: big.NewInt(serial),
		NotBefore:    until.AddDate(-1, 0, 0),
		NotAfter:     until,
		Subject: pkix.Name{
			CommonName: "Apple Push Services: " + topic,
			ExtraNames: []pkix.AttributeTypeAndValue{{Type: uid, Value: topic}},
		},
	}
	cert, err := x509.CreateCertificate(rand.Reader, c, c, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	secret, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert})
	text = append(text, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret})...)
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
}

var uid = asn1.ObjectIdentifier{0, 9, 2342, 19200300, 100, 1, 1}

// Notices returns the accepted notices for a topic or token.
func (s *Server) Notices(to string) []Notice {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.notices[to])
}

// Asked returns the number of valid requests for a topic or token.
func (s *Server) Asked(to string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.asked[to]
}

// Answer lets h answer the valid requests for a topic or token; nil: they are accepted again.
func (s *Server) Answer(to string, h http.HandlerFunc) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.answers[to] = h
}

// Hang never answers.
func Hang(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }

// Refuse answers with an error in Apple's form. The timestamp is the present time.
func Refuse(status int, reason string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		json.NewEncoder(w).Encode(map[string]any{"reason": reason, "timestamp": time.Now().UnixMilli()})
	}
}

func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}
	to, n, refuse := "", Notice{}, Refuse(http.StatusNotFound, "BadPath")
	switch path := r.URL.Path; {
	case r.Method != http.MethodPost:
		refuse = Refuse(http.StatusMethodNotAllowed, "MethodNotAllowed")
	case path == "/ntfy/":
		to, n, refuse = s.ntfy(r, body)
	case path == "/gotify/message":
		to, n, refuse = gotify(r, body)
	case strings.HasPrefix(path, "/apple/3/device/"):
		to, n, refuse = apple(r, body)
	}
	if refuse == nil {
		s.mu.Lock()
		s.asked[to]++
		refuse = s.answers[to]
		if refuse == nil {
			s.notices[to] = append(s.notices[to], n)
		}
		s.mu.Unlock()
	}
	if refuse != nil {
		refuse(w, r)
	}
}

var (
	ntfyName   = regexp.MustCompile(`^[-_A-Za-z0-9]{1,64}$`)
	appleToken = regexp.MustCompile(`^[[:xdigit:]]{64}$`)
)

func (s *Server) ntfy(r *http.Request, body []byte) (to string, n Notice, refuse http.HandlerFunc) {
	var m struct {
		Topic, Title, Message string
		Sequence              string `json:"sequence_id"`
	}
	switch err := json.Unmarshal(body, &m); {
	case len(body) > 8192, len(m.Message) > 4096:
		refuse = Refuse(http.StatusRequestEntityTooLarge, "")
	case err != nil, !ntfyName.MatchString(m.Topic), len(m.Title) > 1024, m.Sequence != "" && !ntfyName.MatchString(m.Sequence):
		refuse = Refuse(http.StatusBadRequest, "")
	case strings.HasPrefix(m.Topic, "private") && r.Header.Get("Authorization") != "Bearer "+AccessToken:
		refuse = Refuse(http.StatusForbidden, m.Topic)
	case !s.allow():
		refuse = Refuse(http.StatusTooManyRequests, "")
	}
	if decoded, err := new(mime.WordDecoder).DecodeHeader(m.Title); err == nil {
		m.Title = decoded
	}
	return m.Topic, Notice{m.Title, m.Message}, refuse
}

// allow is the rate limit of ntfy for one sender: 60 requests at once, then one in 5 seconds.
func (s *Server) allow() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	owed := max(time.Until(s.spent), 0) + 5*time.Second
	if owed > 60*5*time.Second {
		return false
	}
	s.spent = time.Now().Add(owed)
	return true
}

func gotify(r *http.Request, body []byte) (to string, n Notice, refuse http.HandlerFunc) {
	var m struct {
		Title, Message string
		Priority       int
	}
	to = r.Header.Get("X-Gotify-Key")
	switch err := json.Unmarshal(body, &m); {
	case !strings.HasPrefix(to, KnownToken):
		refuse = Refuse(http.StatusUnauthorized, "")
	case err != nil, m.Message == "", r.Header.Get("Content-Type") != "application/json":
		refuse = Refuse(http.StatusBadRequest, "")
	}
	return to, Notice{m.Title, m.Message}, refuse
}

func apple(r *http.Request, body []byte) (to string, n Notice, refuse http.HandlerFunc) {
	if r.TLS == nil || len(r.TLS.PeerCertificates) == 0 {
		return "", n, Refuse(http.StatusForbidden, "MissingProviderToken")
	}
	cert, topic := r.TLS.PeerCertificates[0], r.Header.Get("Apns-Topic")
	var m struct {
		APS struct {
			Account string   `json:"account-id"`
			Folders []string `json:"m"`
		}
	}
	_, expiry := strconv.ParseUint(r.Header.Get("Apns-Expiration"), 10, 40)
	to = strings.TrimPrefix(r.URL.Path, "/apple/3/device/")
	switch err := json.Unmarshal(body, &m); {
	case r.ProtoMajor != 2:
		refuse = Refuse(http.StatusHTTPVersionNotSupported, "")
	case time.Now().After(cert.NotAfter):
		refuse = Refuse(http.StatusForbidden, "BadCertificate")
	case !slices.ContainsFunc(cert.Subject.Names, func(a pkix.AttributeTypeAndValue) bool { return a.Type.Equal(uid) && a.Value == topic }):
		refuse = Refuse(http.StatusBadRequest, "TopicDisallowed")
	case !appleToken.MatchString(to), strings.Trim(to, "0") == "":
		refuse = Refuse(http.StatusBadRequest, "BadDeviceToken")
	case r.Header.Get("Apns-Push-Type") != "background":
		refuse = Refuse(http.StatusBadRequest, "InvalidPushType")
	case r.Header.Get("Apns-Priority") == "10":
		refuse = Refuse(http.StatusBadRequest, "BadPriority")
	case len(r.Header.Get("Apns-Collapse-Id")) > 64:
		refuse = Refuse(http.StatusBadRequest, "BadCollapseId")
	case expiry != nil:
		refuse = Refuse(http.StatusBadRequest, "BadExpirationDate")
	case len(body) > 4096:
		refuse = Refuse(http.StatusRequestEntityTooLarge, "PayloadTooLarge")
	case err != nil, m.APS.Account == "":
		refuse = Refuse(http.StatusBadRequest, "PayloadEmpty")
	}
	return to, Notice{cert.SerialNumber.String(), strings.Join(append([]string{m.APS.Account}, m.APS.Folders...), " ")}, refuse
}
