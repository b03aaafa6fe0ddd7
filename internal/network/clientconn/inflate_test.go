package clientconn

import (
	"bytes"
	"compress/flate"
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
)

// A feed contains the data sent so far. Reading beyond its end is an error, because a connection
// would block there.
type feed struct{ bytes.Buffer }

var errStarved = errors.New("would wait")

func (f *feed) Read(p []byte) (int, error) {
	if f.Len() == 0 {
		return 0, errStarved
	}
	return f.Buffer.Read(p)
}

// TestPartialFlush reads data that zlib wrote with Z_PARTIAL_FLUSH, as mbsync does. Each piece must
// be readable before any byte of the next one arrives. For each piece, the file contains two
// lengths of 16 bits, the text and its compressed form.
func TestPartialFlush(t *testing.T) {
	data, err := os.ReadFile("testdata/partial_flush")
	if err != nil {
		t.Fatal(err)
	}
	sent := new(feed)
	i := newInflater(sent)
	for piece := 0; len(data) > 0; piece++ {
		n, m := int(binary.BigEndian.Uint16(data)), int(binary.BigEndian.Uint16(data[2:]))
		text, compressed := data[4:4+n], data[4+n:4+n+m]
		data = data[4+n+m:]
		sent.Write(compressed)
		got := make([]byte, n)
		if _, err := io.ReadFull(i, got); err != nil || !bytes.Equal(got, text) {
			t.Fatalf("piece %d of %d bytes: %.80q, %v", piece, n, got, err)
		}
	}
}

// TestInflate reads the output of the standard library at each level, so that all kinds of blocks,
// long codes and distant matches occur.
func TestInflate(t *testing.T) {
	if testing.Short() {
		t.Skip("long with the race detector, which has nothing to find in one goroutine")
	}
	r := rand.New(rand.NewPCG(1, 2))
	plain := append([]byte(text(r, 300_000)), bytes.Repeat([]byte{7}, 70_000)...)
	for range 100_000 {
		plain = append(plain, byte(r.Uint32()))
	}
	for level := flate.HuffmanOnly; level <= flate.BestCompression; level++ {
		var b bytes.Buffer
		w, err := flate.NewWriter(&b, level)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := w.Write(plain); err != nil {
			t.Fatal(err)
		}
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
		got, err := io.ReadAll(newInflater(&b))
		if err != nil || !bytes.Equal(got, plain) {
			t.Errorf("level %d: %d bytes, %v", level, len(got), err)
		}
	}
}

// TestWindowGrowsAndWraps sends flushed pieces that repeat earlier data at all distances.
func TestWindowGrowsAndWraps(t *testing.T) {
	for _, pieceSize := range []int{37, firstWindowSize, firstWindowSize + 1, windowSize - 1, windowSize} {
		plain := repetitiveData(rand.New(rand.NewPCG(1, uint64(pieceSize))), 3*windowSize)
		sent := new(feed)
		w, err := flate.NewWriter(sent, flate.BestCompression)
		if err != nil {
			t.Fatal(err)
		}
		i := newInflater(sent)
		total := 0
		for piece := range slices.Chunk(plain, pieceSize) {
			w.Write(piece)
			w.Flush()
			got := make([]byte, len(piece))
			if _, err := io.ReadFull(i, got); err != nil || !bytes.Equal(got, piece) {
				t.Fatalf("%d bytes at %d: got %.20x, %v; want %.20x", len(piece), total, got, err, piece)
			}
			total += len(piece)
			limit := min(max(2*total, firstWindowSize), windowSize)
			if cap(i.window) > limit {
				t.Fatalf("after %d bytes: got a window of %d, want at most %d", total, cap(i.window), limit)
			}
		}
	}
}

// repetitiveData returns at least size bytes: random ones, and copies from anywhere in the window.
func repetitiveData(r *rand.Rand, size int) []byte {
	var data []byte
	for len(data) < size {
		data = binary.BigEndian.AppendUint64(data, r.Uint64())
		farthest := min(len(data), windowSize)
		for _, distance := range []int{farthest, 1 + r.IntN(farthest)} {
			for range r.IntN(40) {
				data = append(data, data[len(data)-distance])
			}
		}
	}
	return data
}

// TestMatchBeforeStart sends a match that refers to data which the inflater has never got.
func TestMatchBeforeStart(t *testing.T) {
	dictionary := []byte("a UID FETCH 1:* (FLAGS)")
	for _, before := range []int{0, 1, firstWindowSize} {
		var sent bytes.Buffer
		w, err := flate.NewWriterDict(&sent, flate.BestCompression, dictionary)
		if err != nil {
			t.Fatal(err)
		}
		w.Write(make([]byte, before))
		w.Write(bytes.Repeat(dictionary, 10))
		w.Close()
		if _, err := io.ReadAll(newInflater(&sent)); err != errDeflate {
			t.Errorf("after %d bytes: got %v, want %v", before, err, errDeflate)
		}
	}
}

func BenchmarkInflate(b *testing.B) {
	plain := []byte(text(rand.New(rand.NewPCG(1, 2)), 1<<20))
	var compressed bytes.Buffer
	w, _ := flate.NewWriter(&compressed, 6)
	w.Write(plain)
	w.Close()
	b.SetBytes(int64(len(plain)))
	for b.Loop() {
		if n, err := io.Copy(io.Discard, newInflater(bytes.NewReader(compressed.Bytes()))); err != nil || n != int64(len(plain)) {
			b.Fatal(n, err)
		}
	}
}
