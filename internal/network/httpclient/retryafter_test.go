package httpclient

import (
	"net/http"
	"testing"
	"time"
)

func TestRetryAfter(t *testing.T) {
	now := time.Date(2026, 12, 24, 18, 0, 0, 0, time.UTC)
	for value, want := range map[string]time.Duration{
		"120":                           2 * time.Minute,
		"Thu, 24 Dec 2026 18:00:30 GMT": 30 * time.Second,
		"Thu, 24 Dec 2026 17:00:00 GMT": 0,
		"":                              0,
		"-1":                            0,
		"99999999999":                   0,
	} {
		if got := RetryAfter(http.Header{"Retry-After": {value}}, now); got != want {
			t.Errorf("%q: got %v, want %v", value, got, want)
		}
	}
}
