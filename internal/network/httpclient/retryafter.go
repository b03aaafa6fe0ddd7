package httpclient

import (
	"net/http"
	"strconv"
	"time"
)

// RetryAfter reads the header of that name, which has seconds or a date (RFC 9110 §10.2.3). It returns 0 if
// there is no valid value.
func RetryAfter(header http.Header, now time.Time) time.Duration {
	const secondsBits = 31 // so that the Duration cannot overflow
	value := header.Get("Retry-After")
	if seconds, err := strconv.ParseUint(value, 10, secondsBits); err == nil {
		return time.Duration(seconds) * time.Second
	}
	if at, err := http.ParseTime(value); err == nil {
		return max(0, at.Sub(now))
	}
	return 0
}
