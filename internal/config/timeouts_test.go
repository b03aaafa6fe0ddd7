package config

import (
	"testing"
	"time"
)

// TestTimeoutsWithTwoDefaults: a value in the file replaces both defaults, even if it equals one.
func TestTimeoutsWithTwoDefaults(t *testing.T) {
	const upstream = "[[upstream]]\nname='a'\nusers=['*']\naddress='127.0.0.1'\n"
	for text, want := range map[string][4]time.Duration{
		"": {10 * time.Minute, 2 * time.Minute, 5 * time.Minute, time.Minute},
		"response_timeout='10m'\n[imap]\nwrite_timeout='5m'": {10 * time.Minute, 10 * time.Minute, 5 * time.Minute, 5 * time.Minute},
		"response_timeout='1s'\n[imap]\nwrite_timeout='1s'":  {time.Second, time.Second, time.Second, time.Second},
	} {
		c, err := Parse("config.toml", []byte(upstream+text))
		if err != nil {
			t.Fatal(err)
		}
		u := c.Upstreams[0]
		got := [4]time.Duration{u.ResponseTimeout, u.BackgroundTimeout, c.IMAP.WriteTimeout, c.IMAP.PeerWriteTimeout}
		if got != want {
			t.Errorf("%q: got %v, want %v", text, got, want)
		}
	}
}
