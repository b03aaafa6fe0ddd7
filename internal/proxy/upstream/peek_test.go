package upstream

import (
	"strings"
	"testing"
)

// TestTextOfCutDownload: a text that the limit of the download has cut counts as truncated.
func TestTextOfCutDownload(t *testing.T) {
	const header = "Subject: long\r\n\r\n"
	var m Peeked
	m.parse(strings.NewReader(header+strings.Repeat(strings.Repeat("x", 1022)+"\r\n", MaxPeeked/1024)), MaxPeeked)
	if m.Text == "" || !m.TextTruncated {
		t.Errorf("%d bytes, truncated: %t", len(m.Text), m.TextTruncated)
	}
}
