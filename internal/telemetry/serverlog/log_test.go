package serverlog

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
	"unicode"

	"github.com/starling-mail/starling/internal/config"
)

// TestLogControls: the log has no raw control characters, because clients choose some of its texts.
func TestLogControls(t *testing.T) {
	const hostile = "Grüße\x1b[2J\r\n\x7f\u009b2J"
	for _, format := range []string{"json", "console"} {
		var out bytes.Buffer
		log, _ := New(&out, config.Server{LogFormat: format, LogLevel: "info"})
		log.Info().Str("user", hostile).Strs("list", []string{hostile}).Msg(hostile)
		line, ended := strings.CutSuffix(out.String(), "\n")
		if !ended || strings.ContainsFunc(line, unicode.IsControl) || !strings.Contains(line, "Grüße") {
			t.Errorf("%s: %q", format, line)
		}
		if format != "json" {
			continue
		}
		var got struct{ User, Message string }
		if err := json.Unmarshal([]byte(line), &got); err != nil || got.User != hostile || got.Message != hostile {
			t.Errorf("%+v, %v", got, err)
		}
	}
}
