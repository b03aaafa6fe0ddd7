package s3_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"time"

	"github.com/starling-mail/starling/e2e/s3test"
	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/internal/mailstore/blob/s3"
	"github.com/starling-mail/starling/mailbox"
)

// server is the S3 server of all tests.
var server struct {
	sync.Mutex
	*s3test.Server
	count int
}

func TestMain(m *testing.M) {
	code := m.Run()
	if server.Server != nil {
		if err := server.Close(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			code = 1
		}
	}
	os.Exit(code)
}

// start starts a server. If MinIO is not installed, start skips the test. With
// STARLING_E2E, the test fails instead.
func start(t testing.TB) *s3test.Server {
	t.Helper()
	s, err := s3test.Start()
	if errors.Is(err, s3test.ErrMissing) && os.Getenv("STARLING_E2E") == "" {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// options returns options for a Store on the common server, with a new prefix.
func options(t testing.TB) s3.Options {
	t.Helper()
	server.Lock()
	defer server.Unlock()
	if server.Server == nil {
		server.Server = start(t)
	}
	server.count++
	return s3.Options{Endpoint: server.Endpoint, Bucket: server.Bucket, Prefix: fmt.Sprint("test", server.count, "/"),
		AccessKey: server.AccessKey, SecretKey: server.SecretKey, Insecure: true, Region: "us-east-1"}
}

func open(t testing.TB, o s3.Options) *s3.Store {
	t.Helper()
	s, err := s3.Open(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func put(t testing.TB, s blob.Store, b []byte) blob.ID {
	t.Helper()
	id := blob.NewID()
	n, err := s.Put(t.Context(), id, bytes.NewReader(b))
	if err != nil || n != int64(len(b)) {
		t.Fatalf("put %d bytes: %d, %v", len(b), n, err)
	}
	return id
}

func read(t testing.TB, b blob.Blob) []byte {
	t.Helper()
	got, err := io.ReadAll(io.NewSectionReader(b, 0, b.Size()))
	if err != nil {
		t.Fatal(err)
	}
	return got
}

// list returns all listed blobs.
func list(t *testing.T, s blob.Store) map[blob.ID]int64 {
	t.Helper()
	all := make(map[blob.ID]int64)
	for info, err := range s.List(t.Context()) {
		if err != nil {
			t.Fatal(err)
		}
		if time.Since(info.Modified).Abs() > time.Hour {
			t.Errorf("%s was stored at %v", info.ID, info.Modified)
		}
		all[info.ID] = info.Size
	}
	return all
}

// noise returns random bytes.
func noise(n int) []byte {
	b := make([]byte, n)
	rand.NewChaCha8([32]byte{byte(n)}).Read(b)
	return b
}

func TestStore(t *testing.T) {
	o := options(t)
	s := open(t, o)
	if all := list(t, s); len(all) != 0 {
		t.Errorf("an empty store lists %v", all)
	}
	want := make(map[blob.ID][]byte)
	for _, size := range []int{0, 1, 5000, 1 << 20, 1<<20 + 1, 8<<20 - 1, 8 << 20, 8<<20 + 1, 20_000_000} {
		b := noise(size)
		want[put(t, s, b)] = b
	}
	s = open(t, o) // the blobs stay, and another Store sees them
	all := list(t, s)
	for id, b := range want {
		o, err := s.Open(t.Context(), id)
		if err != nil {
			t.Fatal(err)
		}
		if o.Size() != int64(len(b)) || all[id] != int64(len(b)) || !bytes.Equal(read(t, o), b) {
			t.Errorf("stored %d bytes, read %d, listed %d", len(b), o.Size(), all[id])
		}
		for range 2 {
			if err := s.Delete(t.Context(), id); err != nil {
				t.Error(err)
			}
		}
		if _, err := s.Open(t.Context(), id); mailbox.KindOf(err) != mailbox.NonExistent {
			t.Errorf("open of a deleted blob: %v", err)
		}
		if !bytes.Equal(read(t, o), b) {
			t.Errorf("%d bytes: content changed by deletion while open", len(b))
		}
		for range 2 {
			if err := o.Close(); err != nil {
				t.Error(err)
			}
		}
		if _, err := s.Open(t.Context(), id); mailbox.KindOf(err) != mailbox.NonExistent {
			t.Errorf("open of a deleted and closed blob: %v", err)
		}
	}
	if len(all) != len(want) {
		t.Errorf("list of %d blobs, want %d", len(all), len(want))
	}
	if all := list(t, s); len(all) != 0 {
		t.Errorf("list after all are deleted: %v", all)
	}
	if err := s.Delete(t.Context(), blob.NewID()); err != nil {
		t.Errorf("delete of a blob that never existed: %v", err)
	}
}

// TestReadAt shows that ReadAt returns the right bytes at random offsets, on several goroutines.
func TestReadAt(t *testing.T) {
	o := options(t)
	o.Chunk = 1000
	s := open(t, o)
	want := noise(12_345)
	b, err := s.Open(t.Context(), put(t, s, want))
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			for range 30 {
				off, n := rand.IntN(len(want)+100), rand.IntN(4000)
				p := make([]byte, n)
				got, err := b.ReadAt(p, int64(off))
				rest := want[min(off, len(want)):]
				short := n > len(rest)
				if !bytes.Equal(p[:got], rest[:min(n, len(rest))]) || (err == io.EOF) != short || err != nil && err != io.EOF {
					t.Errorf("read of %d bytes at offset %d: %d bytes, %v", n, off, got, err)
				}
			}
		})
	}
	wg.Wait()
	if _, err := b.ReadAt(make([]byte, 1), -1); err == nil || err == io.EOF {
		t.Errorf("read before the beginning: %v", err)
	}
}

func TestReadRange(t *testing.T) {
	s := open(t, options(t))
	want := noise(1000)
	id := put(t, s, want)
	for _, offset := range []int{0, 1, 900, 999, 1000, 2000} {
		p := make([]byte, 100)
		n, err := s.ReadRange(t.Context(), id, p, int64(offset))
		if rest := want[min(offset, len(want)):]; err != nil || !bytes.Equal(p[:n], rest[:min(len(p), len(rest))]) {
			t.Errorf("at offset %d: %d bytes, %v", offset, n, err)
		}
	}
}

// TestPutFails: if the reader fails or the context ends, nothing is stored, and an error of the
// reader is returned unchanged.
func TestPutFails(t *testing.T) {
	s := open(t, options(t))
	cause := errors.New("the client went away")
	for _, size := range []int{0, 100, 8 << 20, 18 << 20} {
		_, err := s.Put(t.Context(), blob.NewID(), io.MultiReader(bytes.NewReader(make([]byte, size)), iotest.ErrReader(cause)))
		if err != cause {
			t.Errorf("reader's error after %d bytes: %v", size, err)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := s.Put(ctx, blob.NewID(), strings.NewReader("some")); mailbox.KindOf(err) != mailbox.Unavailable {
		t.Errorf("ended context: %v", err)
	}
	ctx, cancel = context.WithCancel(t.Context())
	defer cancel()
	if _, err := s.Put(ctx, blob.NewID(), io.MultiReader(bytes.NewReader(make([]byte, 18<<20)), funcReader(func([]byte) (int, error) {
		cancel()
		return 0, io.EOF
	}))); mailbox.KindOf(err) != mailbox.Unavailable {
		t.Errorf("context that ends during the upload: %v", err)
	}
	if all := list(t, s); len(all) != 0 {
		t.Errorf("list: %v", all)
	}
}

type funcReader func([]byte) (int, error)

func (f funcReader) Read(b []byte) (int, error) { return f(b) }

// faulty is a transport that fails on demand.
type faulty struct {
	http.RoundTripper
	fault    atomic.Pointer[func(*http.Request) (*http.Response, error)]
	requests atomic.Int32
}

func (f *faulty) RoundTrip(r *http.Request) (*http.Response, error) {
	f.requests.Add(1)
	if fault := f.fault.Load(); fault != nil {
		if resp, err := (*fault)(r); resp != nil || err != nil {
			return resp, err
		}
	}
	return f.RoundTripper.RoundTrip(r)
}

func (f *faulty) set(fault func(*http.Request) (*http.Response, error)) { f.fault.Store(&fault) }

func status(code int) func(r *http.Request) (*http.Response, error) {
	return func(r *http.Request) (*http.Response, error) {
		return &http.Response{StatusCode: code, Status: http.StatusText(code), Request: r, Header: make(http.Header), Body: http.NoBody, ProtoMajor: 1, ProtoMinor: 1}, nil
	}
}

// TestFaults: each failure of network and server gives an error of kind Unavailable, and the store
// works again afterwards.
func TestFaults(t *testing.T) {
	o := options(t)
	tr := &faulty{RoundTripper: &http.Transport{}}
	o.Transport, o.Retries, o.Timeout, o.Chunk = tr, 1, 2*time.Second, 1000
	s := open(t, o)
	want := noise(5000)
	id := put(t, s, want)
	opened, err := s.Open(t.Context(), id)
	if err != nil {
		t.Fatal(err)
	}
	defer opened.Close()
	read(t, opened) // afterwards the open blob has its last chunk in memory
	for name, fault := range map[string]func(*http.Request) (*http.Response, error){
		"no network":       func(*http.Request) (*http.Response, error) { return nil, errors.New("connection refused") },
		"server error":     status(http.StatusInternalServerError),
		"busy":             status(http.StatusServiceUnavailable),
		"disk full":        status(http.StatusInsufficientStorage),
		"credentials gone": status(http.StatusForbidden),
		"no answer": func(r *http.Request) (*http.Response, error) {
			<-r.Context().Done()
			return nil, r.Context().Err()
		},
		"truncated answers": func(r *http.Request) (*http.Response, error) {
			if r.Method == http.MethodHead || r.Method == http.MethodDelete || r.Method == http.MethodPut {
				return nil, io.ErrUnexpectedEOF
			}
			resp, err := tr.RoundTripper.RoundTrip(r)
			if err == nil {
				resp.Body = io.NopCloser(io.MultiReader(io.LimitReader(resp.Body, 300), iotest.ErrReader(io.ErrUnexpectedEOF)))
			}
			return resp, err
		},
	} {
		tr.set(fault)
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		_, err := s.Put(ctx, blob.NewID(), bytes.NewReader(want))
		cancel()
		if mailbox.KindOf(err) != mailbox.Unavailable {
			t.Errorf("%s: put: %v", name, err)
		}
		if _, err := s.Open(t.Context(), id); mailbox.KindOf(err) != mailbox.Unavailable {
			t.Errorf("%s: open: %v", name, err)
		}
		if _, err := opened.ReadAt(make([]byte, 10), 1500); mailbox.KindOf(err) != mailbox.Unavailable {
			t.Errorf("%s: read: %v", name, err)
		}
		if err := s.Delete(t.Context(), put2(t, s, tr, fault)); mailbox.KindOf(err) != mailbox.Unavailable {
			t.Errorf("%s: delete: %v", name, err)
		}
		if name != "truncated answers" {
			listed := error(nil)
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
			for _, err := range s.List(ctx) {
				listed = err
			}
			cancel()
			if mailbox.KindOf(listed) != mailbox.Unavailable {
				t.Errorf("%s: list: %v", name, listed)
			}
		}
		tr.fault.Store(nil)
		if got := read(t, opened); !bytes.Equal(got, want) {
			t.Errorf("%s: after this fault, the blob has %d bytes", name, len(got))
		}
	}
	o.Bucket = "other"
	tr.fault.Store(nil)
	if _, err := s3.Open(t.Context(), o); mailbox.KindOf(err) != mailbox.NonExistent {
		t.Errorf("open with a missing bucket: %v", err)
	}
}

// TestRefused: a server that refuses the credentials is distinguished from one that is down.
func TestRefused(t *testing.T) {
	o := options(t)
	down := o
	o.Region = "" // the first request asks for it, as by default
	o.SecretKey += "x"
	if _, err := s3.Open(t.Context(), o); mailbox.KindOf(err) != mailbox.Unavailable || !s3.Refused(err) {
		t.Errorf("wrong secret key: %v", err)
	}
	down.Retries = 1
	down.Transport = &faulty{RoundTripper: new(http.Transport)}
	down.Transport.(*faulty).set(status(http.StatusServiceUnavailable))
	if _, err := s3.Open(t.Context(), down); mailbox.KindOf(err) != mailbox.Unavailable || s3.Refused(err) {
		t.Errorf("server without service: %v", err)
	}
}

// put2 stores a blob without faults. Afterwards, requests through tr have the given fault.
func put2(t *testing.T, s *s3.Store, tr *faulty, fault func(*http.Request) (*http.Response, error)) blob.ID {
	tr.fault.Store(nil)
	defer tr.set(fault)
	return put(t, s, []byte("x"))
}

// TestRequests: a message of some megabytes is stored by one request, and opened with its first
// chunk by one request.
func TestRequests(t *testing.T) {
	o := options(t)
	tr := &faulty{RoundTripper: &http.Transport{}}
	o.Transport = tr
	s := open(t, o)
	id := put(t, s, noise(3<<20)) // the first Put needs more requests
	count := func(what string, want int32, f func()) {
		t.Helper()
		before := tr.requests.Load()
		f()
		if n := tr.requests.Load() - before; n != want {
			t.Errorf("%s: %d requests, want %d", what, n, want)
		}
	}
	count("put", 1, func() { put(t, s, noise(3<<20)) })
	var b blob.Blob
	count("open", 1, func() {
		var err error
		if b, err = s.Open(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		b.ReadAt(make([]byte, 1<<20), 0)
	})
	count("table of frames", 1, func() {
		b.ReadAt(make([]byte, 9), b.Size()-9)
		b.ReadAt(make([]byte, 600), b.Size()-600)
		b.ReadAt(make([]byte, 50_000), 0)
	})
	count("read", 2, func() { read(t, b) })
	b.Close()
}
