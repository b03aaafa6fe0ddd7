package tokenfile

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/base/atomicfile"
	"github.com/starling-mail/starling/internal/base/textfile"
	"github.com/starling-mail/starling/internal/proxy/oauth/oauthprovider"
)

// A Grant is the content of a token file after a user's sign-in.
type Grant struct {
	User         string `json:"user"` // for people: logins name their user themselves
	Provider     string `json:"provider"`
	Tenant       string `json:"tenant,omitempty"`
	Issuer       string `json:"issuer,omitempty"`
	TokenURL     string `json:"token_url"`
	ClientID     string `json:"client_id"`
	ClientSecret string `json:"client_secret,omitempty"`
	Scope        string `json:"scope"`
	RefreshToken string `json:"refresh_token"`
}

// CheckWritable reports why Write would fail, or would replace a file that has no user's grant.
func CheckWritable(path string) error {
	_, err := readGrant(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w; it is not replaced", err)
	}
	return probeDirectory(filepath.Dir(target(path)))
}

// probeDirectory returns an error if no file can be created in dir.
func probeDirectory(dir string) error {
	probe, err := os.CreateTemp(dir, ".imapd-*")
	if err != nil {
		return fmt.Errorf("cannot create a file in %s: %w", dir, errors.Unwrap(err))
	}
	return errors.Join(probe.Close(), os.Remove(probe.Name()))
}

// Write creates a token file that only its owner can read. If it replaces a file, owner and mode
// stay, and processes that use the file continue with the new grant.
func Write(path string, g Grant) error {
	content, err := json.MarshalIndent(g, "", "  ")
	if err != nil {
		return err
	}
	content = append(content, '\n')
	old, err := lock(path) // a refresh in progress would write the old grant back
	if errors.Is(err, fs.ErrNotExist) {
		return atomicfile.Write(path, content, 0o600)
	}
	if err != nil {
		return err
	}
	defer old.Close()
	info, err := old.Stat()
	if err != nil {
		return err
	}
	return replace(target(path), content, info)
}

// Remove revokes the grant in a token file, and deletes the file. It reports false if the provider
// has no revocation endpoint, or the file names no provider. After an error the file stays.
//
// It also revokes and deletes the file's renewed tokens in the user's state directory and in
// stateDirs (see File.SaveIn).
func Remove(ctx context.Context, path string, stateDirs ...string) (revoked bool, err error) {
	file, err := lock(path)
	if err != nil {
		return false, err
	}
	defer file.Close()
	c, err := readGrant(path)
	if err != nil {
		return false, err
	}
	tokens, files, err := savedTokens(c, stateDirs)
	if err != nil {
		return false, err
	}
	if len(tokens) == 0 {
		tokens = []string{c.RefreshToken}
	}
	err = revoke(ctx, c, tokens)
	if err != nil && !errors.Is(err, oauthprovider.ErrNoRevocation) {
		return false, fmt.Errorf("%s stays, because its grant was not revoked: %w", path, err)
	}
	revoked = err == nil
	for _, saved := range files {
		err = os.Remove(saved)
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // two directories may be the same
			return revoked, err
		}
	}
	return revoked, os.Remove(target(path))
}

// savedTokens returns the successors of c.RefreshToken, and their files. There may be several, and
// it is unknown which one is current.
func savedTokens(c *credentials, stateDirs []string) (tokens, files []string, err error) {
	const usersDirectory = ""
	for _, dir := range slices.Concat([]string{usersDirectory}, stateDirs) {
		r := &refresher{stateDir: dir}
		token, err := r.load(c)
		if err != nil {
			return nil, nil, err
		}
		if token == c.RefreshToken {
			continue
		}
		path, err := r.statePath(c)
		if err != nil {
			return nil, nil, err
		}
		tokens = append(tokens, token)
		files = append(files, path)
	}
	return tokens, files, nil
}

func revoke(ctx context.Context, c *credentials, refreshTokens []string) error {
	if c.Provider == "" {
		return oauthprovider.ErrNoRevocation
	}
	client := newHTTPClient()
	provider, err := c.provider().Resolve(ctx, client)
	if err != nil {
		return err
	}
	for _, token := range refreshTokens {
		err = provider.Revoke(ctx, client, c.ClientID, c.ClientSecret, token)
		if err != nil {
			return err
		}
	}
	return nil
}

// readGrant reads a token file that has a refresh token.
func readGrant(path string) (*credentials, error) {
	text, err := textfile.Read(path)
	if err != nil {
		return nil, err
	}
	c, err := parseCredentials(text)
	if err == nil && c.RefreshToken == "" {
		err = errors.New(`"refresh_token" is missing`)
	}
	if err != nil {
		return nil, fmt.Errorf("%s is not a token file with a user's grant (%w)", path, err)
	}
	return c, nil
}

// target returns the file to which a symbolic link leads, or else the path itself.
func target(path string) string {
	resolved, _ := filepath.EvalSymlinks(path)
	return cmp.Or(resolved, path)
}

// A Client is an application that is registered at Google.
type Client struct {
	ID, Secret string
	Web        bool // its redirect URIs have fixed ports
}

// ReadClient reads a client file as it is downloaded from Google. Its errors name the path.
func ReadClient(path string) (Client, error) {
	text, err := textfile.Read(path)
	if err != nil {
		return Client{}, err
	}
	var file credentials
	err = json.Unmarshal([]byte(text), &file)
	client := cmp.Or(file.Installed, file.Web)
	switch {
	case err != nil:
		return Client{}, fmt.Errorf("%s is not Google's client file in JSON: %w", path, err)
	case file.Type == serviceAccount:
		return Client{}, fmt.Errorf("%s is the key of a service account, which needs no sign-in: it is a token file as it is", path)
	case client == nil || strings.TrimSpace(client.ClientID) == "":
		return Client{}, fmt.Errorf(`%s is not Google's client file: it has no "client_id" below "installed"`, path)
	}
	return Client{
		ID:     strings.TrimSpace(client.ClientID),
		Secret: strings.TrimSpace(client.ClientSecret),
		Web:    file.Installed == nil,
	}, nil
}
