package oauth

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"net/url"
)

// maxAnswer is the size of the largest answer that is read, in bytes.
const maxAnswer = 1 << 20

// get sends a request and decodes the answer, which must be JSON.
func get(client *http.Client, request *http.Request, into any) error {
	answer, err := client.Do(request)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		return &statusError{url: request.URL.Redacted(), status: answer.Status, code: answer.StatusCode}
	}
	if err := json.NewDecoder(io.LimitReader(answer.Body, maxAnswer)).Decode(into); err != nil {
		return fmt.Errorf("%s does not answer with JSON: %w", request.URL.Redacted(), err)
	}
	return nil
}

// A statusError is an answer with another status than 200.
type statusError struct {
	url, status string
	code        int
}

func (e *statusError) Error() string { return e.url + " answers " + e.status }

// secure reports whether nobody on the network can read or change the answers from a URL: it begins
// with https, or belongs to this machine.
func secure(address string) bool {
	u, err := url.Parse(address)
	if err != nil || u.Host == "" {
		return false
	}
	ip, err := netip.ParseAddr(u.Hostname())
	isLocal := err == nil && ip.IsLoopback() || u.Hostname() == "localhost"
	return u.Scheme == "https" || u.Scheme == "http" && isLocal
}
