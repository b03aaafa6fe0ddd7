package node

import (
	"testing"

	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/format/imapwire"
)

// TestExplicitCommandLimits: a value in the file counts as chosen, even if it equals the default.
func TestExplicitCommandLimits(t *testing.T) {
	for _, test := range []struct {
		keys          string
		line, command bool
	}{
		{"", false, false},
		{"max_line = '2MiB'", true, false},
		{"max_command = '2MiB'", false, true},
	} {
		c, err := config.Parse("config.toml", []byte("[imap]\n"+test.keys))
		if err != nil {
			t.Fatal(err)
		}
		want := imapwire.DefaultLimits()
		want.ExplicitLine = test.line
		want.ExplicitCommand = test.command
		if got := settings(c).Command; got != want {
			t.Errorf("%q: got %+v, want %+v", test.keys, got, want)
		}
	}
}
