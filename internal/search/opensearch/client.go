package opensearch

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/base/secret"
	"github.com/starling-mail/starling/internal/network/cafile"
	"github.com/starling-mail/starling/internal/network/httpclient"
	"github.com/starling-mail/starling/mailbox"
)

// maxAnswer limits the size of an answer in bytes. The longest answers list maxHits messages.
const maxAnswer = 8 << 20

// maxIdleConns is the number of unused connections that are kept for further requests.
const maxIdleConns = 16

var errIncomplete = errors.New("the answer of the search engine is incomplete")

// A client sends requests to the engine.
type client struct {
	url    string // without a slash at its end
	host   string // for errors
	header http.Header
	http   *http.Client

	authorization *secret.Value[string]
}

func newClient(o *Options) (*client, error) {
	u, err := url.Parse(o.URL)
	if err != nil {
		return nil, errors.New("the URL of the search engine is invalid") // the cause shows the URL, which may have a password
	}
	c := &client{
		url:           strings.TrimSuffix(o.URL, "/"),
		host:          u.Host,
		header:        http.Header{"Content-Type": {"application/json"}, "User-Agent": {o.UserAgent}},
		authorization: secret.New(authorization(o.User, o.Password, o.APIKey)),
		http: httpclient.New(httpclient.Options{
			Roots:         o.Roots,
			RenewedRoots:  cafile.Follow(o.RootsFile),
			NoCompression: true, // it would cost more time than it saves in a local network
			MaxIdleConns:  maxIdleConns,
		}),
	}
	return c, nil
}

// authorization returns the value of the header Authorization, or "" without credentials.
func authorization(user, password, apiKey string) string {
	switch {
	case apiKey != "":
		return "ApiKey " + apiKey
	case user != "":
		return "Basic " + base64.StdEncoding.EncodeToString([]byte(user+":"+password))
	}
	return ""
}

// ChangeSecret replaces Options.Password or Options.APIKey; see package secret. The trial reads and writes.
func (x *Index) ChangeSecret(ctx context.Context, password, apiKey string) secret.Outcome {
	next := authorization(x.o.User, password, apiKey)
	return x.client.authorization.Change(next, func(authorization string) (secret.Verdict, error) {
		verdict, err := x.client.exchange(ctx, authorization, http.MethodPost, "/"+x.name+"/_search?size=0", []byte("{}"), nil)
		if verdict != secret.Accepted {
			return verdict, err
		}
		// This needs the right to write, and changes nothing.
		const nothing = `{"query": {"match_none": {}}}`
		return x.client.exchange(ctx, authorization, http.MethodPost, "/"+x.name+"/_delete_by_query", []byte(nothing), nil)
	})
}

// judge returns the verdict on the credentials for an answer with this status.
func judge(status int, err error) secret.Verdict {
	switch {
	case status == http.StatusUnauthorized, status == http.StatusForbidden:
		return secret.Rejected
	case err == nil, refused(err, http.StatusNotFound): // the index need not exist
		return secret.Accepted
	}
	return secret.Unknown
}

// A refusal is an answer of the engine that is not 2xx.
type refusal struct {
	status int
	reason string // the engine's explanation
}

func (r *refusal) Error() string {
	return strings.TrimSuffix(fmt.Sprintf("the search engine answered %d %s: %s", r.status, http.StatusText(r.status), r.reason), ": ")
}

// refused reports whether err comes from an answer with this status.
func refused(err error, status int) bool {
	r, ok := errors.AsType[*refusal](err)
	return ok && r.status == status
}

// kind returns Cannot if the engine will never accept the request. A wrong password is a temporary
// failure, because an operator can correct the password.
func (r *refusal) kind() mailbox.Kind {
	switch r.status {
	case http.StatusBadRequest, http.StatusRequestEntityTooLarge:
		return mailbox.Cannot
	case http.StatusNotFound:
		return mailbox.NonExistent
	case http.StatusConflict:
		return mailbox.InUse
	}
	return mailbox.Unavailable
}

// do sends a request within a time limit, and decodes the answer into out unless that is nil. path
// may have a query. in is the body: nil, bytes, or a value for JSON.
func (c *client) do(ctx context.Context, limit time.Duration, method, path string, in, out any) (err error) {
	body, encoded := in.([]byte)
	if in != nil && !encoded {
		if body, err = json.Marshal(in); err != nil {
			return err
		}
	}
	limited, stop := context.WithTimeout(ctx, limit)
	defer stop()
	err = c.authorization.Use(limited, func(authorization string) (secret.Verdict, error) {
		return c.exchange(limited, authorization, method, path, body, out)
	})
	if err == nil {
		return nil
	}
	kind := mailbox.Unavailable
	if r, ok := errors.AsType[*refusal](err); ok {
		kind = r.kind()
	}
	if limited.Err() != nil && ctx.Err() == nil {
		err = fmt.Errorf("no answer within %v", limit)
	}
	return &mailbox.Error{Kind: kind, Op: "use search engine " + c.host, Err: err}
}

// exchange makes one request. The verdict concerns the credentials.
func (c *client) exchange(ctx context.Context, authorization, method, path string, body []byte, out any) (secret.Verdict, error) {
	req, err := http.NewRequestWithContext(ctx, method, c.url+path, bytes.NewReader(body))
	if err != nil {
		return secret.Unknown, cause(err)
	}
	req.Header = c.header.Clone()
	if authorization != "" {
		req.Header.Set("Authorization", authorization)
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return secret.Unknown, cause(err)
	}
	defer resp.Body.Close()
	err = readAnswer(resp, out)
	return judge(resp.StatusCode, err), err
}

func readAnswer(resp *http.Response, out any) error {
	answer, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswer+1))
	switch {
	case err != nil:
		return err
	case len(answer) > maxAnswer:
		return fmt.Errorf("the answer has more than %d bytes", maxAnswer)
	case resp.StatusCode < 200 || resp.StatusCode > 299:
		return refusalOf(resp.StatusCode, answer)
	case out == nil:
		out = new(struct{}) // a gateway's page is no success
	}
	if err := json.Unmarshal(answer, out); err != nil {
		return fmt.Errorf("the answer is not that of a search engine: %w", err)
	}
	return nil
}

// refusalOf returns the error for an answer that is not 2xx. It is a *refusal only if it comes from
// the engine: the 404 of a gateway does not mean that a document is missing.
func refusalOf(status int, answer []byte) error {
	var document struct{ Found *bool }
	aboutDocument := json.Unmarshal(answer, &document) == nil && document.Found != nil
	r := &refusal{status, reason(answer)}
	if r.reason != "" || aboutDocument || status == http.StatusRequestEntityTooLarge { // the engine's 413 has no body
		return r
	}
	return fmt.Errorf("the search engine or its gateway answered %d %s", status, http.StatusText(status))
}

// cause returns the error inside a url.Error, whose text has the URL and perhaps a password.
func cause(err error) error { return cmp.Or(errors.Unwrap(err), err) }

// reason returns the explanation in the answer to a refused request.
func reason(answer []byte) string {
	var a struct{ Error json.RawMessage }
	var e struct{ Type, Reason string }
	if json.Unmarshal(answer, &a) != nil || json.Unmarshal(a.Error, &e) != nil || e.Type == "" {
		return ""
	}
	return e.Type + ": " + strings.ToValidUTF8(e.Reason[:min(len(e.Reason), 300)], "")
}
