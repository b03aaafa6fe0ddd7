package transfer

import (
	"io"
	"regexp"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// TestCRLFReader compares the reader with a regular expression, for any size of reads.
func TestCRLFReader(t *testing.T) {
	lineEnd := regexp.MustCompile("\r*\n")
	pieces := rapid.SampledFrom([]string{"\r", "\n", "\r\n", "a", "bc", strings.Repeat("d", firstLine-3)})
	rapid.Check(t, func(t *rapid.T) {
		text := strings.Join(rapid.SliceOfN(pieces, 0, 12).Draw(t, "text"), "")
		buffer := make([]byte, rapid.IntRange(1, 2*firstLine).Draw(t, "size of reads"))
		var got strings.Builder
		_, err := io.CopyBuffer(&got, newCRLFReader(strings.NewReader(text)), buffer)
		if want := lineEnd.ReplaceAllString(text, "\r\n"); err != nil || got.String() != want {
			t.Fatalf("got %q and the error %v, want %q", got.String(), err, want)
		}
	})
}
