//go:build unix

package storage

import (
	"errors"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-imap/v2/imapclient"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/e2e/s3test"
)

// TestS3 stores large messages in an object store. Another node must read the same bytes, in whole
// messages and in parts. While the object store is down, large messages are refused temporarily,
// and small ones are accepted. Afterwards everything works again, and no acknowledged message is
// missing.
func TestS3(t *testing.T) {
	server, err := s3test.Start()
	if errors.Is(err, s3test.ErrMissing) && !e2e.Strict() {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := server.Close(); err != nil {
			t.Error(err)
		}
	})
	secret := e2e.WriteFile(t, t.TempDir(), "secret", server.SecretKey+"\n")
	nodes := e2e.StartNodes(t, 2, "2s", node.Settings{"store": {
		"kind": "postgres", "postgres": map[string]any{"dsn": e2e.StartPostgres(t).URL("postgres"), "connections": 4},
		"s3": map[string]any{
			"endpoint": server.Endpoint, "bucket": server.Bucket, "prefix": "mail/", "region": "us-east-1",
			"access_key": server.AccessKey, "secret_key": "file:" + secret, "tls": false, "path_style": true, "timeout": "10s", "retries": 1,
		},
	}})
	one, two := e2e.Login(t, nodes[0], nil), e2e.Login(t, nodes[1], nil)
	data := make([]byte, 5_000_000)
	rand.NewChaCha8([32]byte{1}).Read(data)
	large := e2e.WithAttachment("large", data)
	first := e2e.Append(t, one, "INBOX", large).UID
	e2e.Select(t, two, "INBOX")
	wantBody(t, two, first, large)

	// Read a part of a section.
	part := &imap.FetchItemBodySection{Part: []int{2}, Partial: &imap.SectionPartial{Offset: 3_000_000, Size: 777}, Peek: true}
	list, err := two.Fetch(imap.UIDSetNum(first), &imap.FetchOptions{BodySection: []*imap.FetchItemBodySection{part}}).Collect()
	if err != nil || len(list) != 1 || len(list[0].BodySection) != 1 {
		t.Fatalf("part of a section: %v", err)
	}
	encoded := large[strings.Index(large, e2e.Base64Of(data)[:76]):]
	if got := string(list[0].BodySection[0].Bytes); got != encoded[3_000_000:][:777] {
		t.Errorf("a wrong part of the section, with %d bytes", len(got))
	}

	server.Stop()
	unavailable := func(what string, err error) {
		t.Helper()
		if e, ok := errors.AsType[*imap.Error](err); !ok || e.Type != imap.StatusResponseTypeNo || e.Code != imap.ResponseCodeUnavailable {
			t.Errorf("%s without the object store: %v, want NO [UNAVAILABLE]", what, err)
		}
	}
	unavailable("a large message", e2e.TryStore(one, large))
	_, err = two.Fetch(imap.UIDSetNum(first), &imap.FetchOptions{BodySection: []*imap.FetchItemBodySection{{Peek: true}}}).Collect()
	if _, answered := errors.AsType[*imap.Error](err); err == nil || answered {
		t.Errorf("reading without the object store: %v, want a disconnection", err)
	}
	two = e2e.Login(t, nodes[1], nil)
	small := e2e.Append(t, one, "INBOX", e2e.Mail("small")).UID // the connection still works

	if err := server.Run(); err != nil {
		t.Fatal(err)
	}
	e2e.Within(t, e2e.Soon, "large messages are accepted again", func() bool { return e2e.TryStore(one, large) == nil })
	e2e.Select(t, two, "INBOX")
	uids := e2e.UIDsOf(t, two)
	if len(uids) != 3 || uids[0] != first || uids[1] != small {
		t.Fatalf("messages %v, want %d, %d and one more", uids, first, small)
	}
	wantBody(t, two, first, large)
	wantBody(t, two, small, e2e.Mail("small"))
	wantBody(t, two, uids[2], large)
	if out, err := nodes[1].Run(t.Context(), "", "check-store", "--deep"); err != nil || !strings.HasPrefix(out, "0 faults") {
		t.Errorf("check-store: %v\n%s", err, out)
	}
}

// wantBody reads a message in the selected mailbox and compares it with want.
func wantBody(t *testing.T, c *imapclient.Client, uid imap.UID, want string) {
	t.Helper()
	list, err := c.Fetch(imap.UIDSetNum(uid), &imap.FetchOptions{BodySection: []*imap.FetchItemBodySection{{Peek: true}}}).Collect()
	if err != nil || len(list) != 1 || len(list[0].BodySection) != 1 {
		t.Fatalf("message %d: %d messages, %v", uid, len(list), err)
	}
	if got := string(list[0].BodySection[0].Bytes); got != want {
		t.Errorf("message %d has the wrong text: %d bytes, want %d", uid, len(got), len(want))
	}
}
