package oauth

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"
	"time"
)

// claims are the fields of a verified token (RFC 7519), or of the answer to an introspection, which
// has the same fields (RFC 7662).
type claims map[string]any

// A refusal is the reason to refuse a token.
type refusal struct {
	reason string
	found  string // the value in the token
}

// For these reasons, the method refuse of Verifier returns a special error.
const (
	reasonScope   = "token-scope"
	reasonExpired = "token-expired" // the token was valid earlier
)

// maxClockSkew is how far the provider's clock may be ahead.
const maxClockSkew = time.Minute

// check decides whether a token with these claims is accepted.
func (c claims) check(o *Options, now time.Time) (why refusal, ok bool) {
	introspected := o.Introspection != "" // such an answer need not have an issuer or an expiry
	issuer := c.text("iss")
	needsIssuer := o.Issuer != "" && (issuer != "" || !introspected)
	if needsIssuer && issuer != o.Issuer {
		return refusal{"token-issuer", issuer}, false
	}
	expires := c.time("exp")
	if expires.IsZero() && !introspected {
		return refusal{"token-without-expiry", ""}, false
	}
	begins := c.time("nbf")
	if now.Add(maxClockSkew).Before(begins) {
		return refusal{"token-not-valid-yet", begins.UTC().Format(time.RFC3339)}, false
	}
	audience := c.list("aud")
	if len(o.Audience) > 0 && !common(audience, o.Audience) {
		return refusal{"token-audience", strings.Join(audience, ",")}, false
	}
	// The program that has requested the token is in the claim azp of ID tokens, and in client_id
	// of access tokens (RFC 9068). Okta calls it cid, and Microsoft appid.
	client := cmp.Or(c.text("azp"), c.text("client_id"), c.text("cid"), c.text("appid"))
	if len(o.Clients) > 0 && !slices.Contains(o.Clients, client) {
		return refusal{"token-client", client}, false
	}
	scopes := append(c.list("scope"), c.list("scp")...) // Microsoft and Okta call it scp
	for _, scope := range o.Scopes {
		if !slices.Contains(scopes, scope) {
			return refusal{reasonScope, strings.Join(scopes, ",")}, false
		}
	}
	switch {
	case strings.EqualFold(c.text("token_type"), "refresh_token"):
		return refusal{"token-invalid", "refresh_token"}, false
	case c.text(o.UserClaim) == "":
		return refusal{"token-without-user", o.UserClaim}, false
	case o.UserClaim == "email" && !o.UnverifiedEmail && c.emailUnverified():
		return refusal{"token-email-unverified", c.text("email")}, false
	case !expires.IsZero() && !now.Before(expires):
		return refusal{reasonExpired, expires.UTC().Format(time.RFC3339)}, false
	}
	return refusal{}, true
}

// emailUnverified reports whether email_verified is present, but not true. Microsoft omits the claim.
func (c claims) emailUnverified() bool {
	value := c.text("email_verified")
	return c["email_verified"] != nil && !strings.EqualFold(value, "true") && value != "1"
}

// text returns a claim as text. Some providers write booleans and numbers as strings.
func (c claims) text(name string) string {
	switch v := c[name].(type) {
	case string:
		return v
	case bool, float64:
		b, _ := json.Marshal(v) // never fails for these types
		return string(b)
	}
	return ""
}

// list returns a claim that is a list, or a text with spaces between its elements.
func (c claims) list(name string) (list []string) {
	elements, ok := c[name].([]any)
	if !ok {
		return strings.Fields(c.text(name))
	}
	for _, e := range elements {
		if s, ok := e.(string); ok {
			list = append(list, s)
		}
	}
	return list
}

// maxTime is the last second of the year 9999.
const maxTime = 253402300799

// time returns a claim that is a time, or the zero time if it is missing.
func (c claims) time(name string) time.Time {
	seconds, ok := c[name].(float64)
	if !ok {
		return time.Time{}
	}
	return time.Unix(int64(max(0, min(seconds, maxTime))), 0)
}

func common(a, b []string) bool {
	return slices.ContainsFunc(a, func(s string) bool { return slices.Contains(b, s) })
}
