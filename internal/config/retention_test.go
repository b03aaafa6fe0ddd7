package config

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// TestRetentionInMonths checks that "6m" is accepted, but does not delete mail after six minutes.
func TestRetentionInMonths(t *testing.T) {
	for setting, field := range map[string]func(*Config) time.Duration{
		"[store]\ndeleted_retention = %q":                           func(c *Config) time.Duration { return c.Store.DeletedRetention },
		"[store]\nremoved_retention = %q":                           func(c *Config) time.Duration { return c.Store.RemovedRetention },
		"[mailboxes]\ndefault = [{ name = 'Trash', expunge = %q }]": func(c *Config) time.Duration { return c.Mailboxes.Default[0].Expunge },
	} {
		parse := func(value string) *Config {
			doc := "[tls]\ncertificates = []\n[[listen]]\nprotocol = 'lmtp'\naddress = 'unix:lmtp'\n" + fmt.Sprintf(setting, value)
			c, err := Parse("f.toml", []byte(doc))
			if err != nil {
				t.Fatalf("%s: %v", doc, err)
			}
			return c
		}
		for _, value := range []string{"0s", "0m", "1s", "1800s", "6m0s", "0.5h", "90m", "3650d"} {
			c := parse(value)
			want, _ := ParseDuration(value)
			if got, warnings := field(c), AmbiguousRetentions(c); got != want || len(warnings) > 0 {
				t.Errorf(setting+": got %v and %q, want %v and no warning", value, got, warnings, want)
			}
		}
		t.Setenv("RETENTION", "6m")
		for _, value := range []string{"6m", "env:RETENTION"} {
			c := parse(value)
			warning := AmbiguousRetentions(c).Error()
			if field(c) < 3650*24*time.Hour || !strings.Contains(warning, `"360s"`) || !strings.Contains(warning, `"180d"`) {
				t.Errorf(setting+": got %v and %q, want many years and both spellings", value, field(c), warning)
			}
		}
	}
}
