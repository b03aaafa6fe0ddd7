package tokenfile

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/starling-mail/starling/internal/proxy/oauth/oauthprovider"
)

// credentials are the members of a token file in JSON. Google's files use the same names.
type credentials struct {
	Type         string `json:"type"`
	TokenURL     string `json:"token_url"`
	TokenURI     string `json:"token_uri"` // Google's name for token_url
	ClientID     string `json:"client_id"`
	ClientSecret string `json:"client_secret"`
	RefreshToken string `json:"refresh_token"`
	Scope        string `json:"scope"`

	// The provider at which the user has signed in, and which can revoke the grant. See Grant.
	Provider string `json:"provider"`
	Tenant   string `json:"tenant"`
	Issuer   string `json:"issuer"`
	User     string `json:"user"`

	// A service account of Google, which gets tokens for all users of a domain.
	ClientEmail  string `json:"client_email"`
	PrivateKey   string `json:"private_key"`
	PrivateKeyID string `json:"private_key_id"`

	// Google's client file has its members below one of these names.
	Installed *credentials `json:"installed"`
	Web       *credentials `json:"web"`
}

const (
	serviceAccount  = "service_account" // a value of credentials.Type
	googleTokenURL  = "https://oauth2.googleapis.com/token"
	googleMailScope = "https://mail.google.com/"
)

// parseCredentials returns credentials that suffice for one of the grants.
func parseCredentials(text string) (*credentials, error) {
	c := new(credentials)
	err := json.Unmarshal([]byte(text), c)
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		line := 1 + strings.Count(text[:min(int(syntax.Offset), len(text))], "\n")
		return nil, fmt.Errorf("line %d is not valid JSON: %w", line, err)
	}
	if err != nil {
		return nil, err
	}
	c.TokenURL = cmp.Or(c.TokenURL, c.TokenURI)
	client := cmp.Or(c.Installed, c.Web)
	if client != nil {
		c.TokenURL = cmp.Or(c.TokenURL, client.TokenURL, client.TokenURI)
		c.ClientID = cmp.Or(c.ClientID, client.ClientID)
		c.ClientSecret = cmp.Or(c.ClientSecret, client.ClientSecret)
		c.RefreshToken = cmp.Or(c.RefreshToken, client.RefreshToken)
		c.Scope = cmp.Or(c.Scope, client.Scope)
	}
	if c.Type != "" { // only Google's files have a type
		c.TokenURL = cmp.Or(c.TokenURL, googleTokenURL)
	}
	return c, c.check()
}

// provider returns the settings of the provider at which the user has signed in. Their Name is empty
// if the file names none.
func (c *credentials) provider() oauthprovider.Settings {
	return oauthprovider.Settings{Name: c.Provider, Tenant: c.Tenant, Issuer: c.Issuer}
}

func (c *credentials) check() error {
	switch {
	case c.TokenURL == "":
		return errors.New(`"token_url" is missing`)
	case c.Type == serviceAccount && (c.ClientEmail == "" || c.PrivateKey == ""):
		return errors.New(`"client_email" or "private_key" is missing`)
	case c.Type == serviceAccount:
		return nil
	case c.ClientID == "":
		return errors.New(`"client_id" is missing`)
	case c.RefreshToken == "" && (c.Installed != nil || c.Web != nil):
		return errors.New(`this is Google's client file, which grants no access by itself: ` +
			`add the user's "refresh_token", or sign in with "imapd oauth login --client-file"`)
	case c.RefreshToken == "" && c.ClientSecret == "":
		return errors.New(`"client_secret" or "refresh_token" is missing`)
	}
	return nil
}
