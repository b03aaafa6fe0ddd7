package imapserver

import (
	"slices"
	"strings"
	"testing"
)

func TestResponseScanner(t *testing.T) {
	responses := []string{
		"* 1 EXISTS\r\n",
		"* 1 RECENT\r\n",
		"* 1 FETCH (BODY[1] {12}\r\na)\r\n{99}\r\n\r\n BODY[2] {0}\r\n BINARY[3] ~{2}\r\n\r\n)\r\n",
		"* OK a text with {braces}\r\n",
		"* SEARCH" + strings.Repeat(" 1", 30) + "\r\n",
	}
	var output []byte
	ends := map[int]bool{}
	for _, response := range responses {
		output = append(output, response...)
		ends[len(output)] = true
	}
	for size := 1; size <= len(output); size++ {
		var s responseScanner
		sent := 0
		for piece := range slices.Chunk(output, size) {
			s.scan(piece)
			sent += len(piece)
			if s.inResponse == ends[sent] {
				t.Fatalf("in pieces of %d bytes, inResponse is %t after %q", size, s.inResponse, output[:sent])
			}
		}
	}
}

func BenchmarkResponseScanner(b *testing.B) {
	output := []byte(strings.Repeat("* 123456 FETCH (UID 123456 FLAGS (\\Seen))\r\n", 250_000))
	for b.Loop() {
		var s responseScanner
		for piece := range slices.Chunk(output, writeBuffer) {
			s.scan(piece)
		}
	}
}
