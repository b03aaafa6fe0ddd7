package push

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/cafile"
)

// requestTimeout is the time limit of one request.
const requestTimeout = 15 * time.Second

// newClient returns a client that follows no redirect, and shows the certificates to servers that
// ask for one.
func (s *Service) newClient(certificates ...tls.Certificate) *http.Client {
	t := http.DefaultTransport.(*http.Transport).Clone() // proxies, and time limits for dialling
	t.TLSClientConfig = &tls.Config{Certificates: certificates, MinVersion: tls.VersionTLS12}
	t.MaxResponseHeaderBytes, t.MaxConnsPerHost, t.MaxIdleConnsPerHost = 64<<10, 256, 16
	t.HTTP2 = &http.HTTP2Config{SendPingTimeout: requestTimeout} // otherwise all requests would keep using a dead connection
	return &http.Client{Transport: cafile.Follow(t, s.o.CAFile), Timeout: requestTimeout,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
}

// A refusal is an answer other than 2xx.
type refusal struct {
	status int
	pause  time.Duration // from Retry-After
	// Only Apple sends these.
	Reason    string `json:"reason"`
	Timestamp int64  `json:"timestamp"` // when the device's token became invalid, in milliseconds since 1970
}

func (r *refusal) Error() string {
	return strings.TrimSpace("the server answered " + strconv.Itoa(r.status) + " " + http.StatusText(r.status) + " " + r.Reason)
}

// temporary reports whether the same request may succeed later.
func (r *refusal) temporary() bool {
	return r.status == http.StatusRequestTimeout || r.status == http.StatusTooManyRequests || r.status >= 500
}

// ends reports whether Apple says that the device will never get a push again.
func (r *refusal) ends(d *Device) bool {
	unregistered := r.status == http.StatusGone && (r.Timestamp == 0 || !d.Renewed.After(time.UnixMilli(r.Timestamp)))
	return d.Kind == Apple && (unregistered || r.Reason == "BadDeviceToken")
}

// send makes one attempt to send a notice. Its errors show neither topics nor tokens. Text from mail
// is only in the notice's body: ntfy would decode a title once more, as it does with header fields.
func (s *Service) send(ctx context.Context, d *Device, id, title, text string) error {
	if !s.offers(d) {
		return errors.New("the device's server is no longer in the configuration")
	}
	base, header := strings.TrimSuffix(d.Server, "/"), make(http.Header)
	switch d.Kind {
	case Ntfy:
		if d.Token != "" {
			header.Set("Authorization", "Bearer "+d.Token)
		}
		// A repeated notice replaces the one with the same ID.
		return post(ctx, s.client, base+"/", header, map[string]any{"topic": d.Topic, "title": title, "message": text, "sequence_id": id})
	case Gotify:
		header.Set("X-Gotify-Key", d.Token)
		// With a priority below 4, Android would make no sound.
		return post(ctx, s.client, base+"/message", header, map[string]any{"title": title, "message": text, "priority": 5})
	}
	apple := s.apple.Load()
	header.Set("Apns-Topic", apple.Topic)
	header.Set("Apns-Push-Type", "background")
	header.Set("Apns-Collapse-Id", d.AppleAccount)
	header.Set("Apns-Expiration", strconv.FormatInt(time.Now().Add(noticeLife).Unix(), 10))
	return post(ctx, apple.client, strings.TrimSuffix(s.o.AppleURL, "/")+"/3/device/"+d.Token, header, map[string]any{"aps": map[string]string{"account-id": d.AppleAccount}})
}

// offers reports whether the operator allows the device's server.
func (s *Service) offers(d *Device) bool {
	return d.Kind == Apple && s.apple.Load() != nil || slices.Contains(s.o.Servers, Server{d.Kind, d.Server})
}

func post(ctx context.Context, client *http.Client, address string, header http.Header, content any) error {
	var body bytes.Buffer
	out := json.NewEncoder(&body)
	out.SetEscapeHTML(false) // six bytes for each "<" would exceed the limit of ntfy
	_ = out.Encode(content)  // strings and numbers cause no error
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, address, &body)
	if err != nil {
		return errors.Unwrap(err)
	}
	req.Header = header
	req.Header.Set("Content-Type", "application/json")
	resp, err := client.Do(req)
	if err != nil {
		return errors.Unwrap(err) // without the URL, which may have a token
	}
	defer resp.Body.Close()
	answer, _ := io.ReadAll(io.LimitReader(resp.Body, 16<<10)) // the status counts even without it
	if resp.StatusCode/100 == 2 {
		return nil
	}
	r := &refusal{status: resp.StatusCode}
	if json.Unmarshal(answer, r) != nil || header.Get("Apns-Topic") == "" {
		r.Reason = "" // other servers might repeat a secret
	}
	r.Reason = clip(r.Reason, 60)
	if seconds, err := strconv.ParseUint(resp.Header.Get("Retry-After"), 10, 31); err == nil {
		r.pause = time.Duration(seconds) * time.Second
	}
	return r
}
