//go:build unix

package e2e

import (
	"encoding/json"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/starling-mail/starling/e2e/testhost"
)

// APIToken is the secret of the token of an API.
const APIToken = "accounts-0123456789abcdef0123456789abcdef"

// An API is a client of one node's HTTP API, whose token may change accounts.
type API struct {
	Address string
}

// NewAPI chooses a free address.
func NewAPI(t *testing.T) API {
	address, err := testhost.FreeAddr()
	Must(t, err)
	return API{address}
}

// Settings returns the section api of the node.
func (a API) Settings() map[string]any {
	token := map[string]any{"name": "test", "secret": APIToken, "accounts": "write"}
	return map[string]any{"listen": a.Address, "tls": false, "token": []map[string]any{token}}
}

// An APIAnswer has the fields of an account, of a new app password, or of an error.
type APIAnswer struct {
	Code, Error  string // empty after success
	Name         string
	ID           string `json:"account_id"`
	Aliases      []string
	Locked       bool
	HasPassword  bool                    `json:"has_password"`
	OnBackend    bool                    `json:"on_backend"`
	StorageLimit int64                   `json:"storage_limit"`
	AppPasswords []struct{ Name string } `json:"app_passwords"`
	Password     string
}

// Call sends a request to a route below /v1/users. Any goroutine may call it.
func (a API) Call(t *testing.T, method, route, body string) (answer APIAnswer) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, "http://"+a.Address+"/v1/users"+route, strings.NewReader(body))
	if err != nil {
		t.Error(err)
		return answer
	}
	r.Close = true
	r.Header.Set("Authorization", "Bearer "+APIToken)
	response, err := http.DefaultClient.Do(r)
	if err == nil {
		defer response.Body.Close()
		err = json.NewDecoder(response.Body).Decode(&answer)
	}
	if err != nil {
		t.Errorf("%s %s: %v", method, route, err)
	}
	return answer
}

// Must is like Call, but ends the test after an error.
func (a API) Must(t *testing.T, method, route, body string) APIAnswer {
	t.Helper()
	answer := a.Call(t, method, route, body)
	if answer.Code != "" {
		t.Fatalf("%s %s: %s: %s", method, route, answer.Code, answer.Error)
	}
	return answer
}

// Route returns the route for a change of the account, or of a part such as "/lock".
func (a APIAnswer) Route(part string) string {
	return "/" + url.PathEscape(a.Name) + part + "?account_id=" + a.ID
}
