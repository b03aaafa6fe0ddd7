package setup

import (
	"testing"

	"github.com/starling-mail/starling/config"
)

func TestModeAdvice(t *testing.T) {
	for _, c := range []struct {
		address, mode string
		want          bool
	}{
		{"outlook.office365.com", "", true},
		{"IMAP.Gmail.com:993", "", true},
		{"imap.gmail.com", config.ModeTrack, false},
		{"imap.gmail.com", config.ModeRelay, false},
		{"imap.acme.com", "", false}, // it only ends like me.com
		{"127.0.0.1:143", "", false},
	} {
		if got := modeAdvice(&config.Upstream{Address: c.address, Mode: c.mode}) != ""; got != c.want {
			t.Errorf("%s with mode %q: advice is %v, want %v", c.address, c.mode, got, c.want)
		}
	}
}
