package tokenfile

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"

	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"

	"github.com/starling-mail/starling/internal/base/atomicfile"
	"github.com/starling-mail/starling/internal/base/textfile"
	"github.com/starling-mail/starling/internal/proxy/oauth/oauthprovider"
)

// A refresher gets access tokens by the refresh token of a file (RFC 6749 §6). Providers may answer
// with a new refresh token and end the old one, so the new one is saved before the access token is
// used.
type refresher struct {
	ctx      context.Context
	client   *http.Client // also in ctx, for package oauth2
	path     string
	piped    string // the content of a pipe, which can be read only once; empty for a regular file
	stateDir string // empty: the user's state directory
	warn     func(string)

	mu sync.Mutex // held during Token
	// unsaved is a refresh token that could not be saved. It replaces unsavedFor in the file.
	unsaved, unsavedFor string
}

// Token implements oauth2.TokenSource. It reads the file each time: another process may have
// renewed the refresh token, or the operator may have replaced it.
func (r *refresher) Token() (*oauth2.Token, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	text, unlock, err := r.read()
	if err != nil {
		return nil, err
	}
	defer unlock()
	c, err := parseCredentials(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", r.path, err)
	}
	saved, err := r.load(c)
	if err != nil {
		return nil, err
	}
	current := saved
	if r.unsaved != "" && r.unsavedFor == saved {
		current = r.unsaved
	}
	token, err := r.refresh(c, current)
	if err != nil {
		return nil, err
	}
	renewed := cmp.Or(token.RefreshToken, current)
	if renewed == saved {
		return token, nil
	}
	r.unsaved = ""
	err = r.save(text, c, renewed)
	if err != nil {
		r.unsaved, r.unsavedFor = renewed, saved
		r.warn(fmt.Sprintf("cannot save the new refresh token of %s (%v). It lasts until this process ends; "+
			"after that, the provider may refuse the old one. Make the file and its directory writable.", r.path, err))
	}
	return token, nil
}

// read returns the content of the token file, and holds its lock until unlock is called.
func (r *refresher) read() (text string, unlock func(), err error) {
	if r.piped != "" {
		return r.piped, r.lockStateDir(), nil
	}
	file, err := lock(r.path)
	if err != nil {
		return "", nil, err
	}
	text, err = textfile.Read(r.path)
	if err != nil {
		file.Close()
		return "", nil, err
	}
	return text, func() { file.Close() }, nil
}

// lockStateDir is the lock of processes that get one grant from pipes. Without a state directory they
// share no renewed token, and there is nothing to lock.
func (r *refresher) lockStateDir() (unlock func()) {
	dir, err := r.stateDirectory()
	if err != nil || os.MkdirAll(dir, 0o700) != nil {
		return func() {}
	}
	locked, err := lock(dir)
	if err != nil {
		return func() {}
	}
	return func() { locked.Close() }
}

// refresh asks the provider. oauth2.Config would leave out the scope, which Microsoft needs.
func (r *refresher) refresh(c *credentials, refreshToken string) (*oauth2.Token, error) {
	config := clientcredentials.Config{
		ClientID:       c.ClientID,
		ClientSecret:   c.ClientSecret,
		TokenURL:       c.TokenURL,
		Scopes:         strings.Fields(c.Scope),
		EndpointParams: url.Values{"grant_type": {"refresh_token"}, "refresh_token": {refreshToken}},
		AuthStyle:      r.authStyle(c),
	}
	if config.AuthStyle != oauth2.AuthStyleAutoDetect {
		return config.Token(r.ctx)
	}

	// Package oauth2 would try the second style after any error, even if the token is spent.
	config.AuthStyle = oauth2.AuthStyleInHeader
	token, err := config.Token(r.ctx)
	if !refusesClient(err) {
		return token, err
	}
	config.AuthStyle = oauth2.AuthStyleInParams
	return config.Token(r.ctx)
}

// authStyle returns the client's style of authentication, or AuthStyleAutoDetect if it is unknown.
func (r *refresher) authStyle(c *credentials) oauth2.AuthStyle {
	if c.ClientSecret == "" { // a public client has no password for HTTP
		return oauth2.AuthStyleInParams
	}
	provider, err := c.provider().Resolve(r.ctx, r.client)
	if err != nil { // the file names no provider, or discovery fails
		return oauth2.AuthStyleAutoDetect
	}
	return provider.Endpoint(c.ClientSecret).AuthStyle
}

// refusesClient reports whether the provider has refused a request without using its refresh token,
// perhaps for the style of authentication. Providers differ in their codes for that.
func refusesClient(err error) bool {
	refusal, refused := errors.AsType[*oauthprovider.Error](oauthprovider.Explain(err))
	if !refused {
		return false
	}
	switch refusal.Code {
	case "invalid_grant", "server_error", "temporarily_unavailable":
		return false
	}
	switch refusal.Status {
	case http.StatusOK, http.StatusBadRequest, http.StatusUnauthorized, http.StatusForbidden:
		return true
	}
	return false
}

// lock waits until no other process refreshes with this file: providers may revoke a grant whose
// refresh token is used twice. Closing the result ends the lock.
func lock(path string) (*os.File, error) {
	for {
		file, err := os.Open(path)
		if err != nil {
			return nil, err
		}
		err = syscall.Flock(int(file.Fd()), syscall.LOCK_EX)
		if err != nil {
			return file, nil // some file systems have no locks
		}
		locked, lockedErr := file.Stat()
		current, currentErr := os.Stat(path)
		if lockedErr != nil || currentErr != nil || os.SameFile(locked, current) {
			return file, nil
		}
		file.Close() // the previous holder has replaced the file
	}
}

// statePath returns the file that has the successor of c.RefreshToken if the token file is
// read-only. Its name depends on that token, so a new token from the operator takes precedence.
func (r *refresher) statePath(c *credentials) (string, error) {
	sum := sha256.Sum256([]byte(c.TokenURL + " " + c.RefreshToken))
	dir, err := r.stateDirectory()
	return filepath.Join(dir, fmt.Sprintf("refresh-token-%x", sum[:12])), err
}

func (r *refresher) stateDirectory() (string, error) {
	if r.stateDir != "" {
		return r.stateDir, nil
	}
	stateHome := os.Getenv("XDG_STATE_HOME")
	if stateHome != "" {
		return filepath.Join(stateHome, "imapd"), nil
	}
	home, err := os.UserHomeDir()
	return filepath.Join(home, ".local", "state", "imapd"), err
}

// load returns the newest saved refresh token.
func (r *refresher) load(c *credentials) (string, error) {
	path, err := r.statePath(c)
	if err != nil {
		return c.RefreshToken, nil // without a state directory nothing was saved there
	}
	token, err := os.ReadFile(path)
	if err == nil {
		return string(token), nil
	}
	if _, statErr := os.Lstat(path); statErr != nil { // also if the directory is another user's
		return c.RefreshToken, nil
	}
	return "", err
}

// removeState deletes the successor of c.RefreshToken in the state directory.
func (r *refresher) removeState(c *credentials) error {
	path, err := r.statePath(c)
	if err != nil {
		return err
	}
	return os.Remove(path)
}

// save writes a new refresh token into the token file, or else into the state directory. text and c
// are the content of the token file.
func (r *refresher) save(text string, c *credentials, renewed string) error {
	fileErr := errors.New("it is a pipe")
	if r.piped == "" {
		fileErr = rewrite(r.path, text, renewed)
	}
	if fileErr == nil {
		_ = r.removeState(c) // there is one only if the file was read-only before
		return nil
	}
	path, err := r.statePath(c)
	if err == nil {
		err = writeState(path, renewed)
	}
	if err != nil {
		return fmt.Errorf("%w; %w", fileErr, err)
	}
	r.warn(fmt.Sprintf("%s cannot be replaced, so its current refresh token is in %s. "+
		"Using the file as another user or with another state directory may end the grant.", r.path, path))
	return nil
}

// rewrite replaces the refresh token in a token file. Its other members, mode and owner stay.
func rewrite(path, text, renewed string) error {
	path, err := filepath.EvalSymlinks(path)
	if err != nil {
		return err
	}
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	if info.Mode()&0o200 == 0 { // renaming would ignore the mode
		return fmt.Errorf("%s is read-only", path)
	}
	var members map[string]json.RawMessage
	err = json.Unmarshal([]byte(text), &members)
	if err != nil {
		return err
	}
	members["refresh_token"], err = json.Marshal(renewed)
	if err != nil {
		return err
	}
	content, err := json.MarshalIndent(members, "", "  ")
	if err != nil {
		return err
	}
	return replace(path, append(content, '\n'), info)
}

// replace gives a file new content, with the owner and mode of old.
func replace(path string, content []byte, old fs.FileInfo) error {
	return atomicfile.Fill(path, func(f *os.File) error {
		_, err := f.Write(content)
		return errors.Join(err, chownLike(f, old), f.Chmod(old.Mode().Perm()))
	})
}

func writeState(path, token string) error {
	dir := filepath.Dir(path)
	err := os.MkdirAll(dir, 0o700)
	if err != nil {
		return err
	}
	info, err := os.Stat(dir)
	if err != nil {
		return err
	}
	return atomicfile.Fill(path, func(f *os.File) error {
		_, err := f.WriteString(token)
		if os.Geteuid() == 0 { // the server must be able to read the file after a command of root
			err = errors.Join(err, chownLike(f, info))
		}
		return err
	})
}

// chownLike gives f the owner and group of another file.
func chownLike(f *os.File, other fs.FileInfo) error {
	owner := other.Sys().(*syscall.Stat_t)
	return f.Chown(int(owner.Uid), int(owner.Gid))
}
