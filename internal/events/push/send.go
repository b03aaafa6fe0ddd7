package push

import (
	"bytes"
	"context"
	"crypto/md5"
	"crypto/tls"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/network/cafile"
	"github.com/starling-mail/starling/internal/network/httpclient"
	"github.com/starling-mail/starling/mailbox"
)

const (
	requestTimeout = 15 * time.Second
	maxAnswer      = 16 << 10 // bytes that are read of an answer's body
	maxReason      = 60       // bytes of Apple's reason in an error
	gotifyPriority = 5        // below 4, Android would make no sound
	maxConns       = 256      // to each server
	maxIdleConns   = 16
)

// newClient returns a client that follows no redirect, and shows the certificates to servers that
// ask for one.
func (s *Service) newClient(certificates ...tls.Certificate) *http.Client {
	return httpclient.New(httpclient.Options{
		Timeout:      requestTimeout,
		PingAfter:    requestTimeout,
		RenewedRoots: cafile.Follow(s.o.CAFile),
		Certificates: certificates,
		MaxConns:     maxConns,
		MaxIdleConns: maxIdleConns,
	})
}

// A payload is the content of a notice.
type payload struct {
	id          string // equal in each attempt
	title, text string
	folders     []string // that have changed
}

// send makes one attempt to send a notice. Its errors show neither topics nor tokens. Text from
// mail is only in the notice's body: ntfy would decode a title once more, as it does with header
// fields.
func (s *Service) send(ctx context.Context, d *Device, p payload) error {
	if !s.offers(d) {
		return errors.New("the device's server is no longer in the configuration")
	}
	switch d.Kind {
	case Ntfy:
		return s.sendToNtfy(ctx, d, p)
	case Gotify:
		return s.sendToGotify(ctx, d, p)
	}
	return s.sendToApple(ctx, d, p)
}

// offers reports whether the operator allows the device's server.
func (s *Service) offers(d *Device) bool {
	if d.Kind == Apple {
		return s.o.AppleCertificate != "" // also before Start has read it
	}
	return slices.Contains(s.o.Servers, Server{d.Kind, d.Server})
}

func (s *Service) sendToNtfy(ctx context.Context, d *Device, p payload) error {
	header := make(http.Header)
	if d.Token != "" {
		header.Set("Authorization", "Bearer "+d.Token)
	}
	// A repeated notice replaces the one with the same sequence_id.
	body := map[string]string{"topic": d.Topic, "title": p.title, "message": p.text, "sequence_id": p.id}
	return post(ctx, s.client, d.Server, "/", header, body)
}

func (s *Service) sendToGotify(ctx context.Context, d *Device, p payload) error {
	header := make(http.Header)
	header.Set("X-Gotify-Key", d.Token)
	body := map[string]any{"title": p.title, "message": p.text, "priority": gotifyPriority}
	return post(ctx, s.client, d.Server, "/message", header, body)
}

// applePayload is the member aps of a push to Apple Mail.
type applePayload struct {
	Account string `json:"account-id"`
	// Folders has the MD5 of each changed folder's name. Without it, Apple Mail fetches only INBOX.
	Folders []string `json:"m,omitempty"`
}

func (s *Service) sendToApple(ctx context.Context, d *Device, p payload) error {
	certificate := s.apple.Load()
	aps := applePayload{Account: d.AppleAccount}
	if !slices.Equal(p.folders, []string{mailbox.Inbox}) {
		for _, name := range p.folders {
			sum := md5.Sum([]byte(d.Spelling.of(name)))
			aps.Folders = append(aps.Folders, hex.EncodeToString(sum[:]))
		}
	}
	header := make(http.Header)
	header.Set("Apns-Topic", certificate.Topic)
	header.Set("Apns-Push-Type", "background")
	header.Set("Apns-Collapse-Id", d.AppleAccount)
	header.Set("Apns-Expiration", strconv.FormatInt(time.Now().Add(noticeLife).Unix(), 10))
	return post(ctx, certificate.client, s.o.AppleURL, "/3/device/"+d.Token, header, map[string]applePayload{"aps": aps})
}

// post sends JSON to a path of a server. An answer other than 2xx is a *refusal.
func post(ctx context.Context, client *http.Client, server, path string, header http.Header, content any) error {
	var body bytes.Buffer
	encoder := json.NewEncoder(&body)
	encoder.SetEscapeHTML(false) // six bytes for each "<" would exceed the limit of ntfy
	_ = encoder.Encode(content)  // strings and numbers cause no error
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, strings.TrimSuffix(server, "/")+path, &body)
	if err != nil {
		return errors.Unwrap(err) // without the URL, which may have a token
	}
	req.Header = header
	req.Header.Set("Content-Type", "application/json")
	resp, err := client.Do(req)
	if err != nil {
		return errors.Unwrap(err)
	}
	defer resp.Body.Close()
	answer, _ := io.ReadAll(io.LimitReader(resp.Body, maxAnswer)) // the status counts even without it
	if resp.StatusCode/100 == 2 {
		return nil
	}
	r := &refusal{status: resp.StatusCode}
	fromApple := header.Get("Apns-Topic") != ""
	if fromApple { // the answers of other servers might repeat a secret
		_ = json.Unmarshal(answer, r) // the status counts even without a reason
		r.Reason = clip(r.Reason, maxReason)
	}
	r.retryAfter = httpclient.RetryAfter(resp.Header, time.Now())
	return r
}

// A refusal is an answer other than 2xx.
type refusal struct {
	status     int
	retryAfter time.Duration
	// Only Apple sends these.
	Reason    string `json:"reason"`
	Timestamp int64  `json:"timestamp"` // when the device's token became invalid, in milliseconds since 1970
}

func (r *refusal) Error() string {
	return strings.TrimSpace(fmt.Sprintf("the server answered %d %s %s", r.status, http.StatusText(r.status), r.Reason))
}

// temporary reports whether the same request may succeed later.
func (r *refusal) temporary() bool {
	switch r.status {
	case http.StatusRequestTimeout, http.StatusTooManyRequests:
		return true
	}
	return r.status >= http.StatusInternalServerError
}

// deniesAccess reports whether the server refuses the device's own credentials. From Apple, these
// answers concern the operator's certificate.
func (r *refusal) deniesAccess(d *Device) bool {
	if d.Kind == Apple {
		return false
	}
	return r.status == http.StatusUnauthorized || r.status == http.StatusForbidden
}

// unregisters reports whether Apple says that the device will never get a push again.
func (r *refusal) unregisters(d *Device) bool {
	if d.Kind != Apple {
		return false
	}
	if r.status == http.StatusGone {
		registeredSince := r.Timestamp != 0 && d.Renewed.After(time.UnixMilli(r.Timestamp))
		return !registeredSince
	}
	return r.Reason == "BadDeviceToken"
}
