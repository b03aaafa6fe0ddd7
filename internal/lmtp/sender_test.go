package lmtp

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	"github.com/rs/zerolog"
)

// headers maps the beginnings of messages to the identifiers that readSentAs finds.
var headers = map[string]sentAs{
	"Received: from a.example (a.example [192.0.2.1])\r\n\tby mx.example.org (Postfix, from userid 0; id 7) with ESMTPS id 4cZQ1n0xVbz1\r\n\tfor <alice@example.org>; Tue, 3 Mar 2026 10:00:00 +0000 (UTC)\r\n" +
		"Received: by a.example id other; Tue, 3 Mar 2026 09:59:59 +0000\r\nMessage-Id: <1@a.example>\r\n\r\nReceived: by x id y\r\n": {"<1@a.example>", "4cZQ1n0xVbz1"},
	"Received: from b.example by mx.example.org with esmtp (Exim 4.98)\r\n\t(envelope-from <x@b.example>)\r\n\tid 1tp2Xy-000000001Ab-0abc\r\n\tfor alice@example.org;\r\n\tTue, 03 Mar 2026 10:00:00 +0000\r\nSubject: x\r\n\r\n": {"", "1tp2Xy-000000001Ab-0abc"},
	"Message-ID:\r\n <2@b.example>\r\nReceived: by x; id\r\n\r\n": {"<2@b.example>", ""},
	"Received: by x id": {}, "Received: ) id a": {queueID: "a"}, "": {}, "\r\n\r\nMessage-ID: <3@x>\r\n": {},
}

func TestSentAs(t *testing.T) {
	for header, want := range headers {
		if got := readSentAs([]byte(header)); got != want {
			t.Errorf("%q: got %+v, want %+v", header, got, want)
		}
	}
	if got := readSentAs([]byte("Message-ID: " + strings.Repeat("x", 1000))); len(got.messageID) != maxLogged {
		t.Errorf("the Message-ID for the log has %d bytes", len(got.messageID))
	}
}

func FuzzSentAs(f *testing.F) {
	for header := range headers {
		f.Add([]byte(header))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if got := readSentAs(b); len(got.messageID) > maxLogged || len(got.queueID) > maxLogged || strings.ContainsAny(got.queueID, " \r\n") {
			t.Errorf("%+v", got)
		}
	})
}

// TestLogOfDelivery checks the log lines that docs/reference/logs.md describes.
func TestLogOfDelivery(t *testing.T) {
	var log bytes.Buffer
	s := newTestServer(t, func(o *Options) { o.Log = zerolog.New(&log) })
	const mail = "Received: by mx.example.org id 4cZQ; Tue, 3 Mar 2026 10:00:00 +0000\nMessage-ID: <1@a.example>\n\nHello\n"
	if err := s.Deliver(t.Context(), "alice", "carol@example.com", strings.NewReader(mail)); err != nil {
		t.Fatal(err)
	}
	var line map[string]any
	if err := json.Unmarshal(log.Bytes(), &line); err != nil {
		t.Fatal(err)
	}
	for field, want := range map[string]any{
		"message": "mail delivered", "user": "alice@example.org", "mailbox": "INBOX", "message_id": "<1@a.example>", "queue_id": "4cZQ", "from": "carol@example.com",
	} {
		if line[field] != want {
			t.Errorf("%s is %v, want %v", field, line[field], want)
		}
	}
}
