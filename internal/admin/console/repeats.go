package console

import (
	"bytes"
	"context"
	"crypto/sha256"
	"maps"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/base/lru"
)

const (
	// answerLife is how long a node repeats its answer to a form.
	answerLife = time.Hour
	// maxAnswers limits the size of the remembered answers, in bytes. Most of them are redirects.
	maxAnswers = 4 << 20
	// answerOverhead is the size of an answer without its body.
	answerOverhead = maxNotice * 2
	// changeTimeout limits a change, which no longer ends with its request.
	changeTimeout = 15 * time.Minute
)

// An answer is an http.ResponseWriter that records. Its fields may be read once complete is closed.
type answer struct {
	complete chan struct{}
	began    time.Time
	status   int
	header   http.Header
	body     bytes.Buffer
}

func (a *answer) Header() http.Header         { return a.header }
func (a *answer) WriteHeader(status int)      { a.status = status }
func (a *answer) Write(p []byte) (int, error) { return a.body.Write(p) }

// answers has the answers to the latest forms, by a hash of the login and the fields.
type answers struct {
	mu     sync.Mutex
	byForm lru.Map[[sha256.Size]byte, *answer]
}

// once passes a form on only once. After a reload or a second click, it repeats the first answer. The
// field "form" has another value on each page, so a user can still make the same change again.
func (s *Server) once(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.PostFormValue("form") == "" || isLive(r) {
			next.ServeHTTP(w, r)
			return
		}
		parts := []string{cookieOf(r, s.clientOf(r), loginCookie), r.URL.Path, r.PostForm.Encode()}
		key := sha256.Sum256([]byte(strings.Join(parts, " ")))
		a, isFirst := s.answers.begin(key)
		if isFirst {
			s.answers.record(key, a, next, r)
		}
		select {
		case <-a.complete:
			maps.Copy(w.Header(), a.header.Clone())
			w.WriteHeader(a.status)
			_, _ = w.Write(a.body.Bytes()) // the client may have gone
		case <-r.Context().Done():
		}
	})
}

// begin returns the answer to a form. If isFirst is true, the caller must record it.
func (m *answers) begin(key [sha256.Size]byte) (a *answer, isFirst bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if known := m.byForm.Get(key); known != nil && time.Since((*known).began) < answerLife {
		return *known, false
	}
	a = &answer{complete: make(chan struct{}), began: time.Now(), status: http.StatusInternalServerError, header: http.Header{}}
	*m.byForm.At(key, answerOverhead) = a
	return a, true
}

// record lets next answer. It finishes the change even if the browser cancels the request, as it does at
// a second click.
func (m *answers) record(key [sha256.Size]byte, a *answer, next http.Handler, r *http.Request) {
	defer close(a.complete)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), changeTimeout)
	defer cancel()
	next.ServeHTTP(a, r.WithContext(ctx))

	m.mu.Lock()
	defer m.mu.Unlock()
	if a.status >= http.StatusBadRequest { // such as for a request without a login
		m.byForm.Remove(key)
		return
	}
	*m.byForm.At(key, answerOverhead+int64(a.body.Len())) = a
	for m.byForm.Size() > maxAnswers {
		m.byForm.RemoveOldest()
	}
}
