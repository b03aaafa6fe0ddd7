package message

import (
	"bytes"
	"io"
	"math/rand/v2"
	"strings"
	"testing"
)

// A countingReader counts the octets that are read from a mail.
type countingReader struct {
	io.ReaderAt
	octets int
}

func (r *countingReader) ReadAt(b []byte, offset int64) (int, error) {
	n, err := r.ReaderAt.ReadAt(b, offset)
	r.octets += n
	return n, err
}

// TestDecodedFrom compares pieces with the whole part. The bodies are full of broken encodings, so that
// checkpoints fall into all states of the decoder.
func TestDecodedFrom(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	bits := []string{"QUJD", "A", "AA", "=", "=4", "=00", "=\r\n", "\r\n", " ", " \t ", "!"}
	for _, encoding := range []string{"base64", "quoted-printable", "8bit"} {
		for _, size := range []int{0, 5, minCheckpointStep, 20 * minCheckpointStep} {
			var body strings.Builder
			for body.Len() < size {
				body.WriteString(bits[random.IntN(len(bits))])
			}
			mail := &countingReader{ReaderAt: strings.NewReader(body.String())}
			part := &Part{Encoding: encoding, End: int64(size)}
			whole, _ := part.Decoded(mail)
			want, _ := io.ReadAll(whole)
			x, err := part.Index(mail)
			if err != nil || x.Size != int64(len(want)) || x.Lines != int64(bytes.Count(want, []byte("\n"))) || x.HasNUL != bytes.Contains(want, []byte{0}) {
				t.Fatalf("%s, %d octets: index with the size %d, want %d: %v", encoding, size, x.Size, len(want), err)
			}
			offsets := []int64{x.Size, random.Int64N(x.Size + 1)}
			for _, c := range x.checkpoints {
				offsets = append(offsets, c.decoded, max(c.decoded-1, 0))
			}
			for _, offset := range offsets {
				mail.octets = 0
				r, err := part.DecodedFrom(mail, x, offset)
				got, _ := io.ReadAll(io.LimitReader(r, 100))
				if err != nil || !bytes.Equal(got, want[offset:min(offset+100, x.Size)]) || mail.octets > 2*minCheckpointStep {
					t.Fatalf("%s, %d octets, from %d: got %q after reading %d octets: %v", encoding, size, offset, got, mail.octets, err)
				}
			}
		}
	}
}
