package signin

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/starling-mail/starling/internal/base/textfile"
	"github.com/starling-mail/starling/internal/base/usage"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/proxy/oauth/oauthprovider"
	"github.com/starling-mail/starling/internal/proxy/oauth/tokenfile"
)

// ClientOptions describe the provider and the operator's application there, in place of the table
// [upstream.oauth] of a configuration.
type ClientOptions struct {
	Provider   string // empty: follows from the other fields, or from the server's host
	Tenant     string
	Issuer     string
	ID         string
	SecretFile string
	File       string // Google's client file, in place of ID and SecretFile
	Scopes     []string
}

// providerName returns the provider that the options name or imply for the IMAP server at host,
// which may be empty.
func (o *ClientOptions) providerName(host string) string {
	name := cmp.Or(strings.ToLower(o.Provider), oauthprovider.ForHost(host))
	switch {
	case name != "":
		return name
	case o.Tenant != "":
		return oauthprovider.Microsoft
	case o.File != "":
		return oauthprovider.Google
	case o.Issuer != "":
		return oauthprovider.OpenID
	}
	return ""
}

// Settings returns the settings for the IMAP server at host, with the content of the files.
// redirectPort is that of the Prompt.
func (o *ClientOptions) Settings(host string, redirectPort int) (config.UpstreamOAuth, error) {
	c := config.UpstreamOAuth{
		Provider: o.providerName(host),
		Tenant:   o.Tenant,
		Issuer:   o.Issuer,
		ClientID: o.ID,
		Scopes:   strings.Fields(strings.Join(o.Scopes, " ")),
	}
	err := o.check(c)
	if err != nil {
		return c, &usage.Error{Err: err}
	}
	if o.SecretFile != "" {
		c.ClientSecret, err = readClientSecret(o.SecretFile)
	}
	if o.File == "" {
		return c, err
	}
	google, err := tokenfile.ReadClient(o.File)
	if err != nil {
		return c, fmt.Errorf("--client-file: %w", err)
	}
	if google.Web && redirectPort == 0 {
		return c, fmt.Errorf(`%s is for a web application: create a client of the type "Desktop app", `+
			`or register http://127.0.0.1:PORT and give --redirect-port`, o.File)
	}
	c.ClientID, c.ClientSecret = google.ID, google.Secret
	return c, nil
}

func (o *ClientOptions) check(c config.UpstreamOAuth) error {
	switch {
	case c.Provider == "":
		return errors.New("name the provider: --provider microsoft, --provider google, or --issuer with the URL of an OpenID provider")
	case o.ID == "" && o.File == "":
		return errors.New("give --client-id, or Google's --client-file: " +
			"register an application at the provider first (docs/guides/oauth.md)")
	case o.File != "" && c.Provider != oauthprovider.Google:
		return fmt.Errorf("--client-file is for the provider google, not %s: give --client-id", c.Provider)
	}
	return providerSettings(c).Check()
}

// readClientSecret returns the only word in a file. Other text may be another secret, and goes to
// no provider.
func readClientSecret(path string) (string, error) {
	text, err := textfile.Read(path)
	if err != nil {
		return "", fmt.Errorf("--client-secret-file: %w", err)
	}
	words := strings.Fields(text)
	if len(words) != 1 || strings.ContainsAny(words[0][:1], `{"'`) {
		return "", fmt.Errorf("--client-secret-file: %s must contain the secret alone, without quotes; "+
			"give Google's file with --client-file", path)
	}
	return words[0], nil
}
