// Package autoconfig tells mail clients the settings of their accounts by HTTP, so that users enter
// only their address and password. Thunderbird, Outlook and Apple's devices each have a format of
// their own.
//
// It has a listener of its own, because clients come from everywhere. The answers need no login,
// and contain nothing from the store, so they do not reveal whether a user exists. Apple's profiles
// are signed with the server's TLS certificate.
package autoconfig

import (
	"crypto/tls"
	"net/http"
	"strings"

	"github.com/rs/zerolog"
)

// Settings are the settings that clients receive.
type Settings struct {
	Name       string // of the mail service, shown to users
	IMAP       Server
	Submission Server // accepts mail from clients
	// LocalPart means that users log in with the part of their address before the @.
	LocalPart bool
	// Certificate returns the certificate that signs configuration profiles. If the result is nil,
	// the profiles are not signed.
	Certificate func() *tls.Certificate
	Log         zerolog.Logger
}

// A Server is a service that clients connect to.
type Server struct {
	Host     string
	Port     int
	StartTLS bool // otherwise TLS from the first byte
}

// NewHandler returns a handler for the requests of all clients.
func NewHandler(s Settings) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /mail/config-v1.1.xml", s.thunderbird)
	mux.HandleFunc("GET /.well-known/autoconfig/mail/config-v1.1.xml", s.thunderbird)
	mux.HandleFunc("POST /autodiscover/autodiscover.xml", s.outlook)
	mux.HandleFunc("GET /autodiscover/autodiscover.json", findOutlook)
	mux.HandleFunc("GET /autodiscover/autodiscover.json/v1.0/{address}", findOutlook)
	mux.HandleFunc("GET /apple.mobileconfig", s.apple)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r = r.Clone(r.Context())
		r.URL.Path, r.URL.RawPath = strings.ToLower(r.URL.Path), "" // Outlook also asks for /Autodiscover/Autodiscover.xml
		w.Header().Set("Cache-Control", "no-store")
		w.Header().Set("X-Content-Type-Options", "nosniff")
		mux.ServeHTTP(w, r)
	})
}

// LoginName returns the name with which the user of a mail address logs in.
func (s *Settings) LoginName(address string) string {
	if s.LocalPart {
		local, _, _ := strings.CutLast(address, "@")
		return local
	}
	return address
}

// maxAddress is the largest length of a mail address in SMTP, in bytes.
const maxAddress = 254

// domainOf returns the domain of a mail address, or "" if the address is not valid.
func domainOf(address string) string {
	local, domain, _ := strings.CutLast(address, "@")
	if local == "" || len(address) > maxAddress {
		return ""
	}
	return domain
}
