package message

import (
	"bytes"
	"io"
	"reflect"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf8"

	"github.com/starling-mail/starling/internal/format/message/messagetest"
)

func same(t testing.TB, what string, got, want *Message) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("%s differs:\n%.2000q\nwant\n%.2000q", what, got.AppendBinary(nil), want.AppendBinary(nil))
	}
}

// FuzzParse: every mail has a well-formed structure that agrees with its sections, does not depend
// on the sizes of the pieces written, and can be stored. Its text can be searched.
func FuzzParse(f *testing.F) {
	for _, o := range messagetest.Oddities() {
		if len(o.Mail) < 10_000 {
			f.Add([]byte(o.Mail), 7)
		}
	}
	f.Fuzz(func(t *testing.T, mail []byte, piece int) {
		m := parse(string(mail), 0)
		check(t, m, len(mail))
		same(t, "in pieces", parse(string(mail), 1+abs(piece)%50), m)
		small := Limits{Depth: 3, Parts: 4, Field: 40, Header: 100, Total: 300}
		limited := parseLimited(string(mail), 0, small)
		check(t, limited, len(mail))
		same(t, "limited, in pieces", parseLimited(string(mail), 1+abs(piece)%50, small), limited)

		stored := m.AppendBinary(nil)
		again, err := Decode(stored)
		if err != nil {
			t.Fatal(err)
		}
		same(t, "stored form", again, m)
		if env, err := DecodeEnvelope(stored); err != nil || !bytes.Equal(env, m.Envelope) {
			t.Fatalf("DecodeEnvelope: %q, %v", env, err)
		}
		if preview, err := DecodePreview(stored); err != nil || string(preview) != m.Preview {
			t.Fatalf("DecodePreview: %q, %v", preview, err)
		}
		if size, err := DecodeHeaderSize(stored); err != nil || size != m.Root.BodyStart {
			t.Fatalf("DecodeHeaderSize: %d, %v", size, err)
		}
		for _, needle := range []string{"text", "Grüße"} {
			x := NewMatcher(needle)
			x.Envelope(m, "FROM")
			if _, err := x.Text(m, bytes.NewReader(mail), true); err != nil {
				t.Fatal(err)
			}
		}
	})
}

func abs(n int) int {
	if n < 0 {
		return -(n + 1)
	}
	return n
}

// FuzzDecodeStored: Decode either returns an error or a usable structure.
func FuzzDecodeStored(f *testing.F) {
	for _, o := range messagetest.Oddities() {
		if len(o.Mail) < 10_000 {
			f.Add(parse(o.Mail, 0).AppendBinary(nil))
		}
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := Decode(b)
		if err != nil {
			return
		}
		if err := checkPart(&m.Root, 0, m.Size); err != nil {
			t.Fatal(err)
		}
		m.AppendBodyStructure(nil, true)
		again, err := Decode(m.AppendBinary(nil))
		if err != nil {
			t.Fatal(err)
		}
		same(t, "stored again", again, m)
	})
}

// FuzzDecodeHeader: every field becomes one line of UTF-8, and its addresses a valid list in IMAP.
func FuzzDecodeHeader(f *testing.F) {
	for _, s := range []string{"=?utf-8?q?=C3=A4?= =?utf-8?b?w6Q=?= <a@b>", "=?utf-7?q?+AOQ-?=", "=?iso-2022-kr?b?GyQpQw5IOA8=?= (x)", "Ann. B @ c . d, e: <f@g>;"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		if got := DecodeHeader(s); !utf8.ValidString(got) || strings.ContainsAny(got, "\r\n\x00") {
			t.Errorf("%q: %q", s, got)
		}
		if list := appendAddresses(nil, []byte(DecodeHeader(s))); len(s) < 10_000 {
			if _, err := parseIMAP(list); err != nil {
				t.Errorf("%q: %s: %v", s, list, err)
			}
		}
	})
}

// FuzzCharsets: the result of this package's own decoders does not depend on the sizes of the
// pieces read.
func FuzzCharsets(f *testing.F) {
	f.Add("a +AOQ- +2D3eAA b+-")
	f.Add("\x1b$)C\x0eH8\x0f a\n")
	f.Fuzz(func(t *testing.T, s string) {
		for _, label := range []string{"utf-7", "iso-2022-kr", "x-mac-ce"} {
			whole := charsetNamed(label).text([]byte(s))
			pieces, err := io.ReadAll(charsetNamed(label).reader(iotest.OneByteReader(strings.NewReader(s))))
			if string(pieces) != whole || err != nil || !utf8.ValidString(whole) {
				t.Errorf("%s %q: %q, in pieces %q, %v", label, s, whole, pieces, err)
			}
		}
	})
}
