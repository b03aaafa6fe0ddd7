package lmtp

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/format/smtpclient"
)

// TestLineEndsAndDots: any number of CRs may precede the end of a line, and the next command is found.
func TestLineEndsAndDots(t *testing.T) {
	long := strings.Repeat("x", 4095) // its CR ends the buffer
	for sent, want := range map[string]string{
		"last\r\r\n":               "last\r\r\n",
		"a\r\r\n..b\r\r\r\n..\r\n": "a\r\r\n.b\r\r\r\n.\r\n",
		"\r\r\n":                   "\r\r\n",
		".\r\r\n.\rx\r\n":          "\r\r\n\rx\r\n",
		"a\r.\r\n":                 "a\r.\r\n",
		long + "\r\n..\r\n":        long + "\r\n.\r\n",
	} {
		s := newTestServer(t, nil)
		d := s.talk(t)
		d.begin("alice@example.org")
		d.send("DATA\r\n%s.\r\nQUIT\r\n", sent)
		for _, reply := range []string{"354 ", "250 ", "221 "} {
			d.expect(reply)
		}
		if mail := s.store.delivered("alice", "INBOX"); len(mail) != 1 || !strings.HasSuffix(mail[0], "\r\n"+want) {
			t.Errorf("%.30q: %.400q", sent, mail)
		}
	}
}

// FuzzData: dataReader reads the message that smtpclient.WriteData has written, and no byte more.
func FuzzData(f *testing.F) {
	for _, seed := range []string{"", ".", "a\r\r\n.\r\n", "\n.\n..\r", strings.Repeat("x", 15) + "\r\n.\r\n"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		io.Copy(io.Discard, dataReader(bufio.NewReaderSize(strings.NewReader(text), 16)))
		want, _ := io.ReadAll(crlfReader(strings.NewReader(text)))
		var wire bytes.Buffer
		if err := smtpclient.WriteData(&wire, bytes.NewReader(want)); err != nil {
			t.Fatal(err)
		}
		if len(want) > 0 && !bytes.HasSuffix(want, []byte("\n")) {
			want = append(want, "\r\n"...)
		}
		wire.WriteString("QUIT")
		in := bufio.NewReaderSize(&wire, 16)
		got, err := io.ReadAll(dataReader(in))
		if rest, _ := io.ReadAll(in); err != nil || !bytes.Equal(got, want) || string(rest) != "QUIT" {
			t.Errorf("%q, then %q: %v; want %q", got, rest, err, want)
		}
	})
}

// TestDataWithoutEnd: the end of the input must not pass for the end of the message.
func TestDataWithoutEnd(t *testing.T) {
	for _, input := range []string{"", "x", "x\r\n", "x\r\n."} {
		if _, err := io.ReadAll(dataReader(bufio.NewReader(strings.NewReader(input)))); !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("%q: got %v", input, err)
		}
	}
}
