package oauthprovider

import (
	"crypto/x509"
	"net/http"
	"time"

	"github.com/starling-mail/starling/internal/network/httpclient"
)

// connectTimeout limits connecting to a provider. Nothing is lost if that fails.
const connectTimeout = 5 * time.Second

// NewClient returns a client for requests with refresh tokens. It follows no redirect, which could
// take a token to another host, and keeps no connection. It has no time limit for the answer. roots
// is httpclient.Options.RenewedRoots, and may be nil.
func NewClient(roots func() *x509.CertPool) *http.Client {
	client := httpclient.New(httpclient.Options{ConnectTimeout: connectTimeout, RenewedRoots: roots})
	client.Transport = singleUse{client.Transport}
	return client
}

// singleUse makes a connection for each request. A handshake shows that the provider is alive before
// it gets a refresh token, whereas a request on a dead connection has an unknown outcome.
type singleUse struct{ transport http.RoundTripper }

func (t singleUse) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Close = true
	return t.transport.RoundTrip(r)
}
