package nodemsg

import (
	"bytes"
	"testing"
)

type fields struct {
	kind   byte
	short  uint32
	long   uint64
	number uint64
	text   string
}

func read(r *Reader) fields {
	return fields{kind: r.Byte(), short: r.Uint32(), long: r.Uint64(), number: r.Uvarint(300), text: r.Text()}
}

const message = "k" + "\x00\x00\x01\x02" + "\x01\x00\x00\x00\x00\x00\x00\x03" + "\xac\x02" + "\x02hi"

func TestFields(t *testing.T) {
	r := NewReader([]byte(message))
	got := read(r)
	want := fields{kind: 'k', short: 0x102, long: 1<<56 + 3, number: 300, text: "hi"}
	if err := r.End(); err != nil || got != want {
		t.Errorf("got %+v, %v; want %+v", got, err, want)
	}
}

func TestWrongLength(t *testing.T) {
	inputs := []string{message + "x"}
	for n := range len(message) {
		inputs = append(inputs, message[:n])
	}
	for _, input := range inputs {
		r := NewReader([]byte(input))
		read(r)
		if err := r.End(); err != ErrMalformed {
			t.Errorf("%q: %v", input, err)
		}
	}
}

func TestFailureIsFinal(t *testing.T) {
	for name, fail := range map[string]func(*Reader){
		"number above its limit": func(r *Reader) { r.Uvarint(4) },
		"too many items":         func(r *Reader) { r.Count(8) },
		"negative length":        func(r *Reader) { r.Bytes(-1) },
		"invalid value":          (*Reader).Fail,
	} {
		r := NewReader([]byte("\x05" + message))
		fail(r)
		if r.Err() != ErrMalformed {
			t.Errorf("%s: error %v", name, r.Err())
		}
		if got := read(r); got != (fields{}) {
			t.Errorf("%s: afterwards %+v", name, got)
		}
	}
}

func FuzzReader(f *testing.F) {
	f.Add([]byte(message))
	f.Add(bytes.Repeat([]byte{0xff}, 32))
	f.Fuzz(func(t *testing.T, input []byte) {
		r := NewReader(input)
		got := read(r)
		if r.End() == nil && (got.number > 300 || !bytes.HasSuffix(input, []byte(got.text))) {
			t.Errorf("accepted as %+v", got)
		}
	})
}
