package postgres

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"net/http"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/e2e/s3test"
	"github.com/starling-mail/starling/internal/mailstore/blob/s3"
	"github.com/starling-mail/starling/mailbox"
)

// A gate passes requests on to the S3 server. While shut is set, all requests fail.
type gate struct {
	http.RoundTripper
	shut atomic.Bool
}

func (g *gate) RoundTrip(r *http.Request) (*http.Response, error) {
	if g.shut.Load() {
		return nil, errors.New("the object store is unreachable")
	}
	return g.RoundTripper.RoundTrip(r)
}

// TestBodiesInS3 runs two nodes with PostgreSQL and a real S3 server. Without the S3 server, large
// messages are refused, and small ones are accepted.
func TestBodiesInS3(t *testing.T) {
	server, err := s3test.Start()
	if errors.Is(err, s3test.ErrMissing) && os.Getenv("STARLING_E2E") == "" {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	way := &gate{RoundTripper: &http.Transport{}}
	url := database(t)
	var nodes []*Store
	for range 2 {
		b, err := s3.Open(t.Context(), s3.Options{Endpoint: server.Endpoint, Bucket: server.Bucket, Prefix: "mail/", AccessKey: server.AccessKey, SecretKey: server.SecretKey,
			Insecure: true, Region: "us-east-1", Transport: way, Retries: 1})
		if err != nil {
			t.Fatal(err)
		}
		nodes = append(nodes, open(t, Options{URL: url, Blobs: b, BodyGrace: time.Microsecond, MaintainEvery: time.Hour}))
	}
	_, inbox := addAccount(t, nodes[0], "ada")
	want := [][]byte{mail(1, 1000), mail(2, 300_000), mail(3, 12<<20)}
	for _, m := range want {
		add(t, nodes[0], inbox, m)
	}
	for i, m := range want {
		b, err := nodes[1].Body(t.Context(), inbox, imap.UID(i+1))
		if err != nil {
			t.Fatal(err)
		}
		p := make([]byte, 500)
		if n, _ := b.ReadAt(p, int64(len(m)/2)); !bytes.Equal(p[:n], m[len(m)/2:][:n]) || n == 0 {
			t.Errorf("message %d: the middle has changed", i)
		}
		b.Close()
		if got := body(t, nodes[1], inbox, imap.UID(i+1)); !bytes.Equal(got, m) {
			t.Errorf("message %d: %d bytes, want %d", i, len(got), len(m))
		}
	}
	way.shut.Store(true)
	if _, err := try(nodes[1], inbox, want[1]); mailbox.KindOf(err) != mailbox.Unavailable {
		t.Errorf("append without the object store: %v", err)
	}
	if _, err := nodes[1].Body(t.Context(), inbox, 2); mailbox.KindOf(err) != mailbox.Unavailable {
		t.Errorf("body without the object store: %v", err)
	}
	add(t, nodes[1], inbox, want[0])
	expunge(t, nodes[0], inbox)
	if err := nodes[1].Maintain(t.Context()); mailbox.KindOf(err) != mailbox.Unavailable {
		t.Errorf("maintenance without the object store: %v", err)
	}
	way.shut.Store(false)
	if err := nodes[1].Maintain(t.Context()); err != nil {
		t.Error(err)
	}
	if n := count(t, nodes[0]); n != 0 {
		t.Errorf("%d blobs are left", n)
	}
	shareBlob(t, nodes[0], nodes[1])
}

// shareBlob delivers one mail to three recipients at one node, and reads and deletes it at the other.
// The mail does not compress, so its blob has several chunks.
func shareBlob(t *testing.T, first, second *Store) {
	var boxes []mailbox.ID
	for _, name := range []string{"bob", "cy", "dan"} {
		_, box := addAccount(t, first, name)
		boxes = append(boxes, box)
	}
	noise := make([]byte, 2<<20)
	rand.NewChaCha8([32]byte{}).Read(noise)
	texts := deliver(t, first, append(mail(4, 1000), noise...), boxes...)
	for i := range boxes {
		if i == 2 { // the last recipient gets an object without frames
			setFormat(t, second, 1)
		}
		settle(t, second, 1)
		for j := i; j < len(boxes); j++ {
			if string(body(t, second, boxes[j], 1)) != texts[j] {
				t.Errorf("after %d expunges, the message of recipient %d has changed", i, j)
			}
		}
		expunge(t, second, boxes[i])
	}
	settle(t, first, 0)
}
