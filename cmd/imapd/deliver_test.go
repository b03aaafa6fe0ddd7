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
		{kept: "Subject: " + strings.Repeat("x", 2*maxFromLine) + "\n"},
		{kept: "From"},
		{},
	} {
		input := c.dropped + c.kept
		message, err := skipFromLine(iotest.OneByteReader(strings.NewReader(input)))
		if err != nil {
			t.Fatal(err)
		}
		got, err := io.ReadAll(message)
		if err != nil || string(got) != c.kept {
			t.Errorf("%.80q: got %.80q and %v, want %.80q", input, got, err, c.kept)
		}
	}
	_, err := skipFromLine(iotest.ErrReader(io.ErrUnexpectedEOF))
	if err != io.ErrUnexpectedEOF {
		t.Errorf("got %v, want the input's error", err)
	}
}
