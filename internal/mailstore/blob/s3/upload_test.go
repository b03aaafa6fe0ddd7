package s3_test

import (
	"bytes"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/starling-mail/starling/e2e/s3test"
	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/internal/mailstore/blob/s3"
	"github.com/starling-mail/starling/mailbox"
)

// TestGoogle shows that blobs of one part and of several can be stored, read and deleted on a
// server that behaves like Google Cloud Storage.
func TestGoogle(t *testing.T) {
	o := options(t)
	o.Endpoint, o.Insecure, o.PathStyle, o.Transport = s3test.GoogleEndpoint, false, true, server.Google()
	s := open(t, o)
	for _, size := range []int{0, 1, 8<<20 - 1, 8 << 20, 8<<20 + 1, 17 << 20} {
		want := noise(size)
		id := put(t, s, want)
		b, err := s.Open(t.Context(), id)
		if err != nil {
			t.Fatal(err)
		}
		if got := read(t, b); !bytes.Equal(got, want) {
			t.Errorf("stored %d bytes, read %d", len(want), len(got))
		}
		if err := b.Close(); err != nil {
			t.Error(err)
		}
		if err := s.Delete(t.Context(), id); err != nil {
			t.Error(err)
		}
	}
	if all := list(t, s); len(all) != 0 {
		t.Errorf("blobs left after their deletion: %v", all)
	}
}

// busy is a transport that counts the requests in progress.
type busy struct {
	http.RoundTripper
	requests atomic.Int32
}

func (b *busy) RoundTrip(r *http.Request) (*http.Response, error) {
	b.requests.Add(1)
	defer b.requests.Add(-1)
	return b.RoundTripper.RoundTrip(r)
}

// TestSlowSender: no request is running while Put reads from a slow client, so the client cannot
// use up the time limit.
func TestSlowSender(t *testing.T) {
	for name, change := range map[string]func(*s3.Options){
		"S3":     func(*s3.Options) {},
		"Google": func(o *s3.Options) { o.Endpoint, o.Insecure, o.PathStyle = s3test.GoogleEndpoint, false, true },
	} {
		t.Run(name, func(t *testing.T) {
			o := options(t)
			tr := &busy{RoundTripper: new(http.Transport)}
			if change(&o); !o.Insecure {
				tr.RoundTripper = server.Google()
			}
			o.Transport = tr
			s := open(t, o)
			rest := bytes.NewReader(noise(17 << 20))
			n, err := s.Put(t.Context(), blob.NewID(), funcReader(func(b []byte) (int, error) {
				if tr.requests.Load() != 0 {
					t.Error("a request is running while the client is slow")
					return 0, io.ErrClosedPipe
				}
				return rest.Read(b)
			}))
			if n != 17<<20 || err != nil {
				t.Errorf("%d bytes, %v", n, err)
			}
		})
	}
}

// TestStalledSenders: they hold up no other upload, which then keeps its parts in a file.
func TestStalledSenders(t *testing.T) {
	o := options(t)
	o.TempDir = filepath.Join(t.TempDir(), "later")
	s := open(t, o)
	var stalled sync.WaitGroup
	var senders []*io.PipeWriter
	for range s3.MaxInMemory {
		r, w := io.Pipe()
		senders = append(senders, w)
		stalled.Go(func() { s.Put(t.Context(), blob.NewID(), r) })
		io.WriteString(w, "the beginning") // returns when Put has read it
	}
	want := noise(9 << 20)
	if _, err := s.Put(t.Context(), blob.NewID(), bytes.NewReader(want)); mailbox.KindOf(err) != mailbox.Unavailable {
		t.Errorf("a further upload without the directory: %v", err)
	}
	if err := os.Mkdir(o.TempDir, 0o700); err != nil {
		t.Fatal(err)
	}
	b, err := s.Open(t.Context(), put(t, s, want))
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	if !bytes.Equal(read(t, b), want) {
		t.Error("the blob has changed on its way through the file")
	}

	for _, w := range senders {
		w.CloseWithError(io.ErrClosedPipe)
	}
	stalled.Wait()
	if err := os.Remove(o.TempDir); err != nil {
		t.Fatal(err)
	}
	put(t, s, want) // from memory again
}
