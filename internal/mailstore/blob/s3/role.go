package s3

import (
	"bytes"
	"cmp"
	"context"
	"encoding/xml"
	"io"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/rs/zerolog"
	"golang.org/x/time/rate"

	"github.com/starling-mail/starling/internal/network/httpclient"
)

const (
	// renewalPause is the time between two attempts to renew credentials that are still valid.
	renewalPause = time.Minute
	// renewalTimeout limits such an attempt, because all requests wait for it.
	renewalTimeout = 2 * time.Second
	// refusalPause is the shortest time between two renewals that the object store causes.
	refusalPause = time.Second
)

// A role supplies the credentials of the machine's role. It keeps valid ones while their service
// fails; package minio would drop them after four fifths of their life.
type role struct {
	credentials.IAM
	log      zerolog.Logger
	last     credentials.Value // guarded by the lock of credentials.Credentials, like IAM
	refused  atomic.Bool       // the object store has called last expired
	refusals rate.Sometimes
}

// newRole returns the role at a service. That is no object store, so it needs a client of its own:
// that of the bucket would take its answers for a gateway's pages.
func newRole(o Options, url string) *role {
	client := httpclient.New(httpclient.Options{})
	client.Transport = timed{o.Transport, o.Timeout}
	return &role{
		Endpoint: url, Client: client,
		log:      o.Log,
		refusals: rate.Sometimes{Interval: refusalPause},
	}
}

// IsExpired implements credentials.Provider.
func (r *role) IsExpired() bool { return r.refused.Load() || r.IAM.IsExpired() }

// RetrieveWithCredContext implements credentials.Provider.
func (r *role) RetrieveWithCredContext(cc *credentials.CredContext) (credentials.Value, error) {
	refused := r.refused.Swap(false)
	if !refused && time.Until(r.last.Expiration) > renewalTimeout {
		ctx, cancel := context.WithTimeout(cmp.Or(cc.Context, context.Background()), renewalTimeout)
		defer cancel()
		limited := *cc
		limited.Context = ctx
		cc = &limited
	}
	renewed, err := r.IAM.RetrieveWithCredContext(cc)
	if err == nil {
		r.last = renewed
		return renewed, nil
	}
	left := time.Until(r.last.Expiration)
	if left <= 0 {
		return renewed, err
	}
	r.log.Warn().Err(err).Time("valid_until", r.last.Expiration).
		Msg("cannot renew the credentials of the role for S3: the previous ones stay in use")
	r.SetExpiration(time.Now().Add(min(left, renewalPause)), 0)
	return r.last, nil
}

// watchingToken tells a role when the object store refuses its credentials, which may end before
// their time.
type watchingToken struct {
	http.RoundTripper
	role *role
}

// maxErrorHead is the number of bytes of an error response that are searched for its code.
const maxErrorHead = 1 << 10

// RoundTrip implements http.RoundTripper.
func (w watchingToken) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := w.RoundTripper.RoundTrip(r)
	if err != nil || resp.StatusCode != http.StatusBadRequest && resp.StatusCode != http.StatusForbidden {
		return resp, err
	}
	head, _ := io.ReadAll(io.LimitReader(resp.Body, maxErrorHead)) // the next reader gets the error
	var answer struct{ Code string }
	_ = xml.Unmarshal(head, &answer) // the code precedes the end of a long response
	if refusesToken(answer.Code) {
		w.role.refusals.Do(func() { w.role.refused.Store(true) })
	}
	resp.Body = struct {
		io.Reader
		io.Closer
	}{io.MultiReader(bytes.NewReader(head), resp.Body), resp.Body}
	return resp, nil
}
