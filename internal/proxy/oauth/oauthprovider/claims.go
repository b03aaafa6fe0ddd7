package oauthprovider

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"strings"
)

// claims are the names of an account in a JSON Web Token. They are not verified.
type claims struct {
	Email    string `json:"email"`
	UPN      string `json:"upn"` // Microsoft's user principal name
	Username string `json:"preferred_username"`
	Subject  string `json:"sub"`
}

// claimsIn returns no names for a token of another form.
func claimsIn(token string) claims {
	parts := strings.Split(token, ".")
	if len(parts) != 3 {
		return claims{}
	}
	payload, err := base64.RawURLEncoding.DecodeString(parts[1])
	if err != nil {
		return claims{}
	}
	var c claims
	if json.Unmarshal(payload, &c) != nil {
		return claims{}
	}
	return c
}

// AccountIn returns the address of the account that a token names, or "". It is not verified.
func AccountIn(token string) string {
	c := claimsIn(token)
	if !strings.Contains(c.Subject, "@") { // usually an identifier that no user knows
		c.Subject = ""
	}
	return cmp.Or(c.Email, c.UPN, c.Username, c.Subject)
}

// SignInName returns the name with which the owner of one of Microsoft's tokens signs in. It is ""
// for applications, and for opaque access tokens, such as those of personal accounts.
func SignInName(token string) string {
	c := claimsIn(token)
	return cmp.Or(c.UPN, c.Username)
}
