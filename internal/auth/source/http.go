package source

import (
	"bytes"
	"cmp"
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"

	"github.com/starling-mail/starling/internal/base/secret"
	"github.com/starling-mail/starling/internal/network/httpclient"
)

// HTTPOptions configure a web service that knows the users.
type HTTPOptions struct {
	URL       string
	LookupURL string // for lookups without a password; empty: the service cannot do this
	Headers   http.Header
	Roots     *x509.CertPool // nil: those of the system
	UserAgent string
	// RenewedRoots, if not nil, replaces Roots for each question.
	RenewedRoots func() *x509.CertPool
}

// An HTTP is a Backend for web services. It sends a question as a JSON object by POST. Only an answer
// with "success": true counts, because maintenance pages and failing scripts have status 200 too.
type HTTP struct {
	o       HTTPOptions
	client  *http.Client
	headers *secret.Value[http.Header]
}

var _ Finder = (*HTTP)(nil)

// NewHTTP returns an HTTP.
func NewHTTP(o HTTPOptions) *HTTP {
	return &HTTP{o: o, client: newClient(o.Roots, o.RenewedRoots), headers: newHeaders(o.Headers)}
}

// ChangeHeaders replaces HTTPOptions.Headers; see package secret. Without a LookupURL, the next login
// is the trial.
func (h *HTTP) ChangeHeaders(ctx context.Context, headers http.Header) secret.Outcome {
	h.headers.Propose(headers)
	if h.o.LookupURL != "" {
		h.headers.Try(func(headers http.Header) (secret.Verdict, error) {
			return h.ask(ctx, headers, question{User: madeUpUser().User})
		})
	}
	return h.headers.Failure
}

// newClient returns a client for services that receive passwords. These are for one URL only, so
// the client uses no proxy and follows no redirect.
func newClient(roots *x509.CertPool, renewed func() *x509.CertPool) *http.Client {
	return httpclient.New(httpclient.Options{
		Roots:        roots,
		RenewedRoots: renewed,
		NoProxy:      true,
		MaxIdleConns: maxIdleHTTP,
	})
}

// maxIdleHTTP is the number of unused connections that are kept for further questions.
const maxIdleHTTP = 10

// A question is the JSON object that the service receives.
type question struct {
	User     string `json:"user"`
	Password string `json:"password,omitempty"`
	Address  string `json:"address,omitempty"` // of the mail client
}

// Verify implements Backend.
func (h *HTTP) Verify(ctx context.Context, l Login) (string, error) { return nameOf(ctx, h, l) }

// Lookup implements Backend.
func (h *HTTP) Lookup(ctx context.Context, user string) (string, error) {
	return nameOf(ctx, h, Login{User: user})
}

// Find implements Finder. The service may decide by the client's address, so its answer to a
// password is valid only there.
func (h *HTTP) Find(ctx context.Context, l Login) (e Entry, err error) {
	if l.Password == "" && h.o.LookupURL == "" {
		return e, ErrNoLookup
	}
	q := question{User: l.User, Password: l.Password}
	if l.Password != "" && l.Remote.IsValid() {
		q.Address = l.Remote.WithZone("").String()
	}
	err = h.headers.Use(ctx, func(headers http.Header) (secret.Verdict, error) {
		return h.ask(ctx, headers, q)
	})
	if err == nil && l.Password != "" {
		e.From = only(l.Remote)
	}
	return e, err
}

// Close implements Backend.
func (h *HTTP) Close() error {
	h.client.CloseIdleConnections()
	return nil
}

var (
	errNoSuccess    = errors.New(`the answer has status 200, but is not the expected JSON object {"success": true}`)
	errLookupFailed = errors.New(`the answer to a lookup has "success": false; ` +
		`expected is {"success": true}, or status 404 for an unknown user`)
)

// parseSuccess returns the field "success" of a body, whatever type the service claims for it.
func parseSuccess(body []byte) (bool, error) {
	const byteOrderMark = "\ufeff"
	var object map[string]json.RawMessage // a struct would ignore the case of the name
	err := json.Unmarshal(bytes.TrimPrefix(body, []byte(byteOrderMark)), &object)
	success := string(object["success"])
	if err != nil || success != "true" && success != "false" {
		return false, errNoSuccess
	}
	return success == "true", nil
}

// ask sends a question, which is a lookup if it has no password. The error is nil if the answer is
// a success. The verdict concerns the headers.
func (h *HTTP) ask(ctx context.Context, headers http.Header, q question) (secret.Verdict, error) {
	isLookup := q.Password == ""
	address := h.o.URL
	if isLookup {
		address = h.o.LookupURL
	}
	body, _ := json.Marshal(q) // never fails for texts
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, address, bytes.NewReader(body))
	if err != nil {
		return secret.Unknown, cause(err)
	}
	maps.Copy(r.Header, headers)
	r.Header.Set("Content-Type", "application/json")
	r.Header.Set("User-Agent", h.o.UserAgent)
	answer, content, err := send(h.client, r)
	if err != nil {
		return secret.Unknown, err
	}
	status := answer.StatusCode
	switch {
	case status == http.StatusOK:
		return judgeBody(content, isLookup)
	case status == http.StatusNotFound && isLookup:
		return secret.Accepted, ErrUnknown
	case status == http.StatusUnauthorized && !isLookup:
		return secret.Ambiguous, ErrRefused
	}
	err = fmt.Errorf("unexpected status %d %s", status, http.StatusText(status))
	if rejectsHeaders(status) {
		return secret.Rejected, err
	}
	return secret.Unknown, err
}

// judgeBody returns the result of ask for an answer with status 200.
func judgeBody(body []byte, isLookup bool) (secret.Verdict, error) {
	success, err := parseSuccess(body)
	switch {
	case err != nil:
		return secret.Unknown, err
	case success:
		return secret.Accepted, nil
	case isLookup: // a script may say that of its own failure, and mail would bounce
		return secret.Rejected, errLookupFailed
	}
	return secret.Ambiguous, ErrRefused
}

// maxBody is the number of bytes that are read of an answer's body.
const maxBody = 1 << 20

// send sends a request, and returns the answer and the beginning of its body.
func send(client *http.Client, r *http.Request) (*http.Response, []byte, error) {
	answer, err := client.Do(r)
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", r.URL.Host, cause(err))
	}
	defer answer.Body.Close()
	body, _ := io.ReadAll(io.LimitReader(answer.Body, maxBody)) // a part of a JSON object is invalid
	return answer, body, nil
}

// cause returns the error inside a url.Error, whose text shows the URL. The URL may have a key in
// its path or query.
func cause(err error) error { return cmp.Or(errors.Unwrap(err), err) }
