package signin

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"time"

	"golang.org/x/oauth2"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/proxy/oauth/oauthprovider"
)

// ErrNoDeviceFlow means that the provider has no device flow, or none for mail.
var ErrNoDeviceFlow = errors.New("the provider has no device flow for mail")

// Device signs the user in on another machine. It calls show with the page to open there and the
// code to enter, and waits until the user has done so or the code expires.
func (f *Flow) Device(ctx context.Context, show func(page, code string)) error {
	if f.Provider.DeviceURL == "" {
		return ErrNoDeviceFlow
	}
	config := f.config()
	code, err := f.requestCode(ctx, config)
	if err != nil {
		return oauthprovider.Explain(err)
	}
	if code.UserCode == "" || code.VerificationURI == "" {
		return errors.New("the provider's answer lacks the user code or the page for it")
	}
	show(code.VerificationURI, code.UserCode)

	token, err := f.poll(ctx, config, code)
	if err != nil && !code.Expiry.IsZero() && !time.Now().Before(code.Expiry) {
		return &oauthprovider.Error{Code: "expired_token"} // the answer to a further poll
	}
	if err != nil {
		return oauthprovider.Explain(err)
	}
	return f.finish(ctx, token)
}

// poll asks for the tokens until the user has entered the code. Package oauth2 gives up at any
// throttling other than slow_down.
func (f *Flow) poll(ctx context.Context, config *oauth2.Config, code *oauth2.DeviceAuthResponse) (*oauth2.Token, error) {
	ctx = context.WithValue(ctx, oauth2.HTTPClient, f.HTTP)
	if !code.Expiry.IsZero() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, code.Expiry)
		defer cancel()
	}
	for {
		token, err := config.DeviceAccessToken(ctx, code)
		refusal, refused := errors.AsType[*oauthprovider.Error](oauthprovider.Explain(err))
		if !refused || !refusal.Throttled() {
			return token, err
		}
		err = pause.Sleep(ctx, refusal.Pause())
		if err != nil {
			return nil, err
		}
	}
}

// requestCode begins the flow. A confidential client must authenticate here too (RFC 8628 §3.1),
// which package oauth2 leaves to its caller.
func (f *Flow) requestCode(ctx context.Context, config *oauth2.Config) (*oauth2.DeviceAuthResponse, error) {
	client := *f.HTTP
	var options []oauth2.AuthCodeOption
	switch {
	case config.Endpoint.AuthStyle == oauth2.AuthStyleInHeader:
		client.Transport = &basicAuth{next: f.HTTP.Transport, id: f.ClientID, secret: f.ClientSecret}
	case f.ClientSecret != "":
		options = append(options, oauth2.SetAuthURLParam("client_secret", f.ClientSecret))
	}
	return config.DeviceAuth(context.WithValue(ctx, oauth2.HTTPClient, &client), options...)
}

// basicAuth adds a client's credentials to each request (RFC 6749 §2.3.1).
type basicAuth struct {
	next       http.RoundTripper
	id, secret string
}

func (b *basicAuth) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.SetBasicAuth(url.QueryEscape(b.id), url.QueryEscape(b.secret))
	return b.next.RoundTrip(r)
}
