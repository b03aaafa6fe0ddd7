package main

import (
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

func TestSkipFromLine(t *testing.T) {
	const date = " Mon Mar  2 10:00:00 2026"
	const line = "From a@example.net " + date + "\n"
	for _, c := range []struct{ dropped, kept string }{
		{dropped: line, kept: "From: a@example.net\n\ntext\n"},
		{dropped: line, kept: line},
		{dropped: line},
		{dropped: "From MAILER-DAEMON" + date + "\r\n", kept: "Subject: x\r\n"},
		{dropped: `From "a: b"@example.net` + date + "\n", kept: "Subject: x\n"},
		{kept: "From: a@example.net" + date + "\n"},
		{kept: "From \t : a@example.net" + date + "\n"},
		{kept: "From now on, no header\n"},
		{kept: "Subject: x\n\n" + line},
		{kept: "Subject: " + strings.Repeat("x", 100_000) + "\n"},
		{kept: "From"},
		{},
	} {
		input := c.dropped + c.kept
		message, err := readMessage(iotest.OneByteReader(strings.NewReader(input)))
		if err != nil {
			t.Fatal(err)
		}
		got, err := io.ReadAll(message)
		if err != nil || string(got) != c.kept {
			t.Errorf("%.80q: got %.80q and %v, want %.80q", input, got, err, c.kept)
		}
	}
	_, err := readMessage(iotest.ErrReader(io.ErrUnexpectedEOF))
	if err != io.ErrUnexpectedEOF {
		t.Errorf("got %v, want the input's error", err)
	}
}

// TestDeliverReadsFirst: the command opens the store only afterwards, and a node cannot start meanwhile.
func TestDeliverReadsFirst(t *testing.T) {
	for size, wantUnread := range map[int]int{100_000: 0, maxBuffered + 1: 1} {
		input := strings.NewReader(strings.Repeat("\n", size))
		message, err := readMessage(input)
		if err != nil || input.Len() != wantUnread {
			t.Fatalf("%d bytes: got %v with %d unread bytes, want %d", size, err, input.Len(), wantUnread)
		}
		if n, err := io.Copy(io.Discard, message); err != nil || n != int64(size) {
			t.Errorf("got %d bytes and %v, want %d", n, err, size)
		}
	}
}
