package opensearch

import (
	"cmp"
	"context"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/mailbox"
)

var (
	hundred = imap.UIDSet{{Start: 1, Stop: 100}}
	needle  = imapwire.SearchText{In: imapwire.InBody, Text: "needle"}
)

// newFake returns an Index whose engine is a function.
func newFake(t *testing.T, o Options, answer http.HandlerFunc) *Index {
	s := httptest.NewServer(answer)
	t.Cleanup(s.Close)
	o.URL, o.Index, o.Request, o.Log = s.URL, "test", 1<<20, zerolog.Nop()
	if o.Timeout == 0 {
		o.Timeout = time.Minute
	}
	x, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(x.Close)
	return x
}

// TestFailures: a failure of the engine is an error of Search, never an empty result. After a
// failure of the whole engine, the next searches do not ask it.
func TestFailures(t *testing.T) {
	status := func(code int, text string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(code)
			_, _ = io.WriteString(w, text)
		}
	}
	for name, c := range map[string]struct {
		answer http.HandlerFunc
		want   string
		rests  bool
	}{
		"400":              {status(400, `{"error":{"type":"parsing_exception","reason":"unknown query"},"status":400}`), "400 Bad Request: parsing_exception: unknown query", false},
		"401":              {status(401, "Unauthorized"), "401 Unauthorized", true},
		"403":              {status(403, `{"error":{"type":"security_exception","reason":"no permissions"},"status":403}`), "security_exception: no permissions", true},
		"429":              {status(429, `{"error":"busy"}`), "429 Too Many Requests", true},
		"503":              {status(503, ""), "503 Service Unavailable", true},
		"a gateway's 400":  {status(400, "<html>"), "400 Bad Request", true},
		"a gateway's 404":  {status(404, "404 page not found"), "404 Not Found", true},
		"a gateway's JSON": {status(404, `{"error":{"code":404}}`), "404 Not Found", true},
		"a redirect":       {func(w http.ResponseWriter, r *http.Request) { http.Redirect(w, r, "/login", http.StatusFound) }, "302 Found", true},
		"another server":   {status(200, "<html>"), "not that of a search engine", true},
		"an empty page":    {status(200, "{}"), "incomplete", true},
		"timed out":        {status(200, `{"timed_out":true,"_shards":{"failed":0}}`), "incomplete", true},
		"a failed shard":   {status(200, `{"timed_out":false,"_shards":{"failed":1}}`), "incomplete", true},
		"half an answer": {func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Length", "100")
			_, _ = io.WriteString(w, `{"timed_out":false,"_shards":{"failed":0}}`)
		}, "unexpected EOF", true},
		"without end": {func(w http.ResponseWriter, _ *http.Request) {
			for {
				if _, err := io.WriteString(w, strings.Repeat(" ", 1<<16)); err != nil {
					return
				}
			}
		}, "more than", true},
	} {
		x := newFake(t, Options{}, c.answer)
		found, err := x.Search(t.Context(), mailbox.ID{1}, hundred, needle)
		if err == nil || !strings.Contains(err.Error(), c.want) || found != nil {
			t.Errorf("%s: %v, %v; want %q", name, found, err, c.want)
		}
		found, err = x.Search(t.Context(), mailbox.ID{1}, hundred, needle)
		if rests := err == nil && uidset.Count(found) == 100; rests != c.rests {
			t.Errorf("%s: then %v, %v", name, found, err)
		}
	}
}

// TestGatewayDeletesNothing: a deletion that has not reached the engine is tried again.
func TestGatewayDeletesNothing(t *testing.T) {
	for _, status := range []int{200, 400, 404, 409, 502} {
		x := newFake(t, Options{}, func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "<html>", status) })
		if err := x.remove(t.Context(), mailbox.ID{1}); mailbox.KindOf(err) != mailbox.Unavailable {
			t.Errorf("status %d, deleting a mailbox: %v", status, err)
		}
		if err := x.forget(t.Context(), mailbox.ID{1}, hundred); mailbox.KindOf(err) != mailbox.Unavailable {
			t.Errorf("status %d, deleting messages: %v", status, err)
		}
	}
}

// TestHangs: a search waits no longer for the engine than configured. After a client has hung up,
// the searches of others still use the engine.
func TestHangs(t *testing.T) {
	hang := func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body) // otherwise the server does not notice the end of the connection
		<-r.Context().Done()
	}
	x := newFake(t, Options{Timeout: 10 * time.Millisecond}, hang)
	if _, err := x.Search(t.Context(), mailbox.ID{1}, hundred, needle); mailbox.KindOf(err) != mailbox.Unavailable || x.retryAt.Load() == 0 {
		t.Errorf("error %v, retryAt %d", err, x.retryAt.Load())
	}
	x = newFake(t, Options{}, hang)
	ctx, stop := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer stop()
	if _, err := x.Search(ctx, mailbox.ID{1}, hundred, needle); err == nil || x.retryAt.Load() != 0 {
		t.Errorf("error %v, retryAt %d", err, x.retryAt.Load())
	}
}

// TestDown: errors about an engine that does not answer, or has an invalid URL, do not show the
// password in the URL.
func TestDown(t *testing.T) {
	x := newFake(t, Options{}, nil)
	x.client.url = "http://ada:sesame@" + x.client.host
	x.client.http.Transport = roundTrip(func(*http.Request) (*http.Response, error) { return nil, io.ErrUnexpectedEOF })
	_, err := x.Search(t.Context(), mailbox.ID{1}, hundred, needle)
	if mailbox.KindOf(err) != mailbox.Unavailable || strings.Contains(err.Error(), "sesame") {
		t.Error(err)
	}
	if _, err := New(Options{URL: "http://ada:sesame@host:port"}); err == nil || strings.Contains(err.Error(), "sesame") {
		t.Error(err)
	}
}

type roundTrip func(*http.Request) (*http.Response, error)

func (f roundTrip) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// TestDocumented: the manual names the index that operators must delete.
func TestDocumented(t *testing.T) {
	manual, err := os.ReadFile("../../../docs/guides/search.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{"creates an index named `starling-%s`", "delete the index and the template `starling-%s`"} {
		if text = fmt.Sprintf(text, format); !strings.Contains(string(manual), text) {
			t.Errorf("docs/guides/search.md lacks %q", text)
		}
	}
}

// TestNoRequest: a search sends no request if the engine could not exclude messages.
func TestNoRequest(t *testing.T) {
	x := newFake(t, Options{}, func(http.ResponseWriter, *http.Request) { t.Error("a request") })
	for _, c := range []struct {
		uids imap.UIDSet
		key  imapwire.SearchKey
	}{
		{hundred, imapwire.SearchText{In: imapwire.InBody, Text: "ab"}},
		{hundred, imapwire.SearchNot{Key: needle}},
		{hundred, imapwire.SearchOr{needle, imapwire.SearchSize{}}},
		{imap.UIDSet{{Start: 5, Stop: 9}}, needle},
	} {
		if found, err := x.Search(t.Context(), mailbox.ID{1}, c.uids, c.key); err != nil || uidset.Count(found) != uidset.Count(c.uids) {
			t.Errorf("%+v: %v, %v", c.key, found, err)
		}
	}
}

// TestLogin: requests have the password or the API key, over TLS with a private CA.
func TestLogin(t *testing.T) {
	var got string
	s := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		got = r.Header.Get("Authorization")
		http.Error(w, `{"error":{"type":"index_not_found_exception"}}`, http.StatusNotFound)
	}))
	defer s.Close()
	roots := x509.NewCertPool()
	roots.AddCert(s.Certificate())
	for want, o := range map[string]Options{"Basic YWRhOnNlc2FtZQ==": {User: "ada", Password: "sesame"}, "ApiKey abc": {APIKey: "abc"}, "": {}} {
		o.URL, o.Roots, o.Timeout = s.URL, roots, time.Minute
		x, err := New(o)
		if err != nil {
			t.Fatal(err)
		}
		if found, err := x.Search(t.Context(), mailbox.ID{1}, hundred, needle); err != nil || uidset.Count(found) != 100 || got != want {
			t.Errorf("%v, %v; header %q, want %q", found, err, got, want)
		}
		x.Close()
	}
}

// TestRefusedChanges: if the engine refuses a change temporarily, the result is an error, so that
// the durable group tries again. A document that the engine will never accept is stored without its
// text. If the engine refuses that document too, the result is an error, and not another attempt.
func TestRefusedChanges(t *testing.T) {
	var bodies []string
	answers := []string{`{"errors":true,"items":[{"index":{"status":201}},{"index":{"status":400,"error":{"type":"mapper_parsing_exception","reason":"odd"}}}]}`, `{"errors":false,"items":[{"index":{"status":200}}]}`}
	x := newFake(t, Options{}, func(w http.ResponseWriter, r *http.Request) {
		b, _ := io.ReadAll(r.Body)
		bodies = append(bodies, string(b))
		_, _ = io.WriteString(w, answers[min(len(bodies), len(answers))-1])
	})
	send := func() error {
		bodies = nil
		b := &bulk{Index: x, box: mailbox.ID{1}, build: "b"}
		for uid := range imap.UID(2) {
			if err := b.index(t.Context(), &document{UID: uid + 1, Body: "text"}); err != nil {
				return err
			}
		}
		return b.send(t.Context())
	}
	if err := send(); err != nil || len(bodies) != 2 || !strings.Contains(bodies[1], `"uid":2,"any":true}`) || strings.Contains(bodies[1], "text") {
		t.Errorf("%v: %q", err, bodies)
	}
	for _, answer := range []string{`{"errors":true,"items":[{"index":{"status":201}},{"index":{"status":429,"error":{"type":"rejected_execution_exception"}}}]}`, `{"errors":false,"items":[]}`, `{}`} {
		answers = []string{answer}
		if err := send(); mailbox.KindOf(err) != mailbox.Unavailable {
			t.Errorf("%s: %v", answer, err)
		}
	}
	refused := `{"index":{"status":400,"error":{"type":"strict_dynamic_mapping_exception","reason":"odd"}}}`
	answers = []string{`{"errors":true,"items":[` + refused + `,` + refused + `]}`}
	if err := send(); mailbox.KindOf(err) != mailbox.Unavailable || !strings.Contains(err.Error(), "odd") || len(bodies) != 2 {
		t.Errorf("%v after %d requests, want an error after 2", err, len(bodies))
	}
}

// A deletion that the engine has not done is an outage, so the durable group repeats it without limit.
func TestRefusedDeletions(t *testing.T) {
	const blocked = `"error":{"type":"cluster_block_exception","reason":"read-only"}`
	for answer, repeats := range map[string]bool{
		`{"errors":true,"items":[{"delete":{"status":429,` + blocked + `}}]}`: true,
		`{"errors":true,"items":[{"delete":{"status":403,` + blocked + `}}]}`: true,
		`{"errors":true,"items":[{"delete":{"status":400}}]}`:                 true,
		`{"errors":false,"items":[{"delete":{"status":404}}]}`:                false,
		`{"errors":false,"items":[{"delete":{"status":200}}]}`:                false,
		`{"timed_out":false,"failures":[{"status":429}]}`:                     true,
		`{"timed_out":true,"failures":[]}`:                                    true,
		`{"timed_out":false,"failures":[]}`:                                   false,
	} {
		x := newFake(t, Options{}, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, answer) })
		var err error
		if strings.Contains(answer, "items") {
			b := &bulk{Index: x, box: mailbox.ID{1}, build: "b"}
			err = cmp.Or(b.delete(t.Context(), 1), b.send(t.Context()))
		} else {
			err = x.remove(t.Context(), mailbox.ID{1})
		}
		if (err != nil) != repeats || repeats && mailbox.KindOf(err) != mailbox.Unavailable {
			t.Errorf("%s: got %v", answer, err)
		}
	}
}

// TestNewKeyMustWrite: a key that can only search would stop the index.
func TestNewKeyMustWrite(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case strings.HasSuffix(r.URL.Path, "/_search"):
			io.WriteString(w, "{}")
		case r.Header.Get("Authorization") == "ApiKey reader":
			http.Error(w, "{}", http.StatusForbidden)
		default:
			io.WriteString(w, `{"deleted": 0}`)
		}
	}))
	defer s.Close()
	x, err := New(Options{URL: s.URL, APIKey: "old", Timeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	for key, works := range map[string]bool{"reader": false, "writer": true} {
		if err := x.ChangeSecret(t.Context(), "", key)(); (err == nil) != works {
			t.Errorf("%s: %v", key, err)
		}
	}
}
