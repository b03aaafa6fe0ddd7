package console

import (
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/starling-mail/starling/imapserver"
)

// FuzzSearchKeys: a text that an administrator looks for cannot become a search key.
func FuzzSearchKeys(f *testing.F) {
	for _, text := range []string{"invoice", `"`, `\`, `x" ALL "`, "{5}", "größe", ""} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		_, err := imapserver.Finder{}.Parse(searchKeys(text))
		if valid := utf8.ValidString(text) && !strings.ContainsAny(text, "\r\n\x00"); valid && len(text) < 1000 && err != nil {
			t.Errorf("%q: %v", text, err)
		}
		if inner := strings.NewReplacer(`\\`, "", `\"`, "").Replace(quoted(text)); strings.Count(inner, `"`) != 2 {
			t.Errorf("%q is quoted as %s", text, quoted(text))
		}
	})
}
