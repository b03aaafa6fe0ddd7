package tokenfile

import (
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/testsupport/docstest"
)

// TestFileOfManual reads the manual's credentials for Microsoft 365. It asks for no token.
func TestFileOfManual(t *testing.T) {
	var example string
	for _, block := range docstest.Blocks(t, "../../../../docs/guides/import.md") {
		if strings.Contains(block.Text, `"token_url"`) {
			example = block.Text
		}
	}
	if _, err := parseCredentials(example); err != nil {
		t.Error(err)
	}
}
