package signin

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strconv"
	"strings"

	"golang.org/x/oauth2"

	"github.com/starling-mail/starling/internal/proxy/oauth/oauthprovider"
)

// A Terminal is the user's side of a sign-in with a browser.
type Terminal struct {
	// Show gets the URL that the user must open.
	Show func(address string)
	// Pasted has the lines that the user enters. A browser on another machine cannot follow the
	// redirect, so the user copies its URL. The channel may be nil, and may be closed.
	Pasted <-chan string
	// Reject gets the reason why a line is not the redirect. The sign-in goes on.
	Reject func(error)
}

// Browser signs the user in by the authorization code flow. It waits for the redirect on a
// loopback port (0: any free one) and on the terminal, until ctx ends.
func (f *Flow) Browser(ctx context.Context, port int, terminal Terminal) error {
	state := rand.Text()
	receiver, err := listen(f.Provider.RedirectHost, port, state)
	if err != nil {
		return fmt.Errorf("listen for the browser's redirect: %w", err)
	}
	defer receiver.close()

	config := f.config()
	config.RedirectURL = "http://" + net.JoinHostPort(f.Provider.RedirectHost, strconv.Itoa(receiver.port))
	verifier := oauth2.GenerateVerifier()
	options := []oauth2.AuthCodeOption{oauth2.S256ChallengeOption(verifier), oauth2.SetAuthURLParam("login_hint", f.User)}
	for name, value := range f.Provider.AuthParams {
		options = append(options, oauth2.SetAuthURLParam(name, value))
	}
	terminal.Show(config.AuthCodeURL(state, options...))

	response, err := awaitResponse(ctx, receiver, state, terminal)
	if err == nil {
		err = f.redeem(ctx, config, response, verifier)
	}
	receiver.report(err)
	return err
}

// awaitResponse returns the parameters of the provider's redirect, from the browser or the terminal.
func awaitResponse(ctx context.Context, receiver *receiver, state string, terminal Terminal) (url.Values, error) {
	pasted := terminal.Pasted
	for {
		select {
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		case response := <-receiver.responses:
			return response, nil
		case line, open := <-pasted:
			if !open {
				pasted = nil
			}
			if strings.TrimSpace(line) == "" {
				continue
			}
			response, err := parsePasted(line, state)
			if err == nil {
				return response, nil
			}
			terminal.Reject(err)
		}
	}
}

// redeem exchanges the code in the provider's response for tokens.
func (f *Flow) redeem(ctx context.Context, config *oauth2.Config, response url.Values, verifier string) error {
	if response.Has("error") {
		return &oauthprovider.Error{Code: response.Get("error"), Description: response.Get("error_description")}
	}
	withClient := context.WithValue(ctx, oauth2.HTTPClient, f.HTTP)
	token, err := config.Exchange(withClient, response.Get("code"), oauth2.VerifierOption(verifier))
	if err != nil {
		return oauthprovider.Explain(err)
	}
	return f.finish(ctx, token)
}

var (
	errNoResponse  = errors.New(`this is not the address at the end of the sign-in, which contains "code="`)
	errOtherSignIn = errors.New("this address is incomplete, or belongs to another sign-in")
)

// parsePasted returns the parameters of a redirect's URL. Browsers may leave out its scheme, and
// people put quotes around it.
func parsePasted(line, state string) (url.Values, error) {
	_, query, _ := strings.Cut(strings.Trim(line, " \t\r\"'<>"), "?")
	query, _, _ = strings.Cut(query, "#")
	response, _ := url.ParseQuery(query) // returns the parameters that are well-formed
	return response, checkResponse(response, state)
}

// checkResponse returns nil if the parameters answer the request with this state. Others may come
// from any page in the browser, with a code for a stranger's account (RFC 6749 §10.12).
func checkResponse(response url.Values, state string) error {
	if response.Get("code") == "" && response.Get("error") == "" {
		return errNoResponse
	}
	if subtle.ConstantTimeCompare([]byte(response.Get("state")), []byte(state)) != 1 {
		return errOtherSignIn
	}
	return nil
}
