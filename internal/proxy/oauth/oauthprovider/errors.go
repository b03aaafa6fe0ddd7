package oauthprovider

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"
	"unicode"

	"golang.org/x/oauth2"

	"github.com/starling-mail/starling/internal/base/lazy"
	"github.com/starling-mail/starling/internal/network/httpclient"
)

// An Error is a provider's refusal (RFC 6749 §4.1.2.1, §5.2).
type Error struct {
	Status      int // of HTTP; 0 for a refusal that the browser has brought
	Code        string
	Description string
	RetryAfter  time.Duration // from the header Retry-After; 0 if there is none
}

// Explain converts a refusal from package oauth2 into an *Error, and returns other errors as they
// are. The result lacks the body of the answer, which may repeat the secrets of the request.
func Explain(err error) error {
	refusal, ok := errors.AsType[*oauth2.RetrieveError](err)
	if !ok {
		return err
	}
	e := &Error{Status: refusal.Response.StatusCode, Code: refusal.ErrorCode, Description: refusal.ErrorDescription}
	if e.Code == "" { // package oauth2 does not decode the refusal of a service account
		e.decode(refusal.Body)
	}
	e.RetryAfter = httpclient.RetryAfter(refusal.Response.Header, time.Now())
	return e
}

// Throttled reports whether the provider asks for fewer requests. That says nothing about the grant,
// although Microsoft gives the code invalid_grant.
func (e *Error) Throttled() bool {
	switch {
	case e.Status == http.StatusTooManyRequests, e.RetryAfter > 0:
		return true
	case e.Code == "slow_down", e.Code == "rate_limit_exceeded":
		return true
	}
	return microsoftCode().FindString(e.Description) == "AADSTS50196"
}

// The pauses after throttling. The provider's Retry-After replaces the default.
const (
	defaultThrottlePause = time.Minute // Microsoft's usual Retry-After
	maxThrottlePause     = time.Hour   // a wrong header must not lock users out for days
)

// Pause returns how long a provider that has throttled a request should not be asked again.
func (e *Error) Pause() time.Duration {
	return min(cmp.Or(e.RetryAfter, defaultThrottlePause), maxThrottlePause)
}

// decode takes code and description from the body of an answer, if it is JSON.
func (e *Error) decode(body []byte) {
	var answer struct {
		Code        string `json:"error"`
		Description string `json:"error_description"`
	}
	_ = json.Unmarshal(body, &answer) // otherwise the status explains
	e.Code, e.Description = answer.Code, answer.Description
}

// Error returns one line with the provider's words. It lacks the Remedy.
func (e *Error) Error() string {
	if e.Code == "" {
		return fmt.Sprintf("the provider answers with status %d", e.Status)
	}
	description, _, _ := strings.Cut(e.Description, "Trace ID:") // Microsoft appends several identifiers
	if description == "" {
		return "the provider answers " + oneLine(e.Code)
	}
	return "the provider answers " + oneLine(e.Code+": "+description)
}

// oneLine makes a provider's text fit for a terminal or a log.
func oneLine(text string) string {
	const maxLength = 400
	words := strings.FieldsFunc(text, func(r rune) bool { return unicode.IsSpace(r) || !unicode.IsPrint(r) })
	line := []rune(strings.Join(words, " "))
	if len(line) > maxLength {
		return string(line[:maxLength]) + "..."
	}
	return string(line)
}

var microsoftCode = lazy.Regexp(`AADSTS\d+`)

// Remedy returns sentences that tell the operator what to do, or "" if the error is unknown.
func (e *Error) Remedy() string {
	if e.Throttled() {
		return "The provider limits the rate of requests. This ends by itself, and grants stay valid."
	}
	return cmp.Or(microsoftRemedy(e.Description), googleRemedy(e.Description), standardRemedy(e.Code))
}

// Remedy returns the remedy of the *Error in err, or "".
func Remedy(err error) string {
	refusal, ok := errors.AsType[*Error](Explain(err))
	if !ok {
		return ""
	}
	return refusal.Remedy()
}

// microsoftRemedy returns the remedy for the AADSTS code in a description, or "".
func microsoftRemedy(description string) string {
	switch strings.TrimPrefix(microsoftCode().FindString(description), "AADSTS") {
	case "700016":
		return "Check the client ID and the tenant: both are on the Overview page of the app registration."
	case "90002", "900023":
		return "Check the tenant: it is the directory (tenant) ID on the Overview page of the app registration."
	case "50194", "50059":
		return "The application is registered for one organization: give its tenant."
	case "50020", "90072":
		return "The account belongs to another organization than the application. " +
			"Sign in with another account, or check the tenant."
	case "50011", "500113":
		return "In the app registration, under Authentication, " +
			`add the platform "Mobile and desktop applications" with the redirect URI http://localhost.`
	case "9002326", "9002327":
		return "In the app registration, move the redirect URI from " +
			`"Single-page application" to "Mobile and desktop applications".`
	case "7000218", "70002":
		return `In the app registration, under Authentication, turn on "Allow public client flows", ` +
			`and have the redirect URI under "Mobile and desktop applications". A "Web" application needs its client secret.`
	case "700025":
		return "The application is a public client: leave out the client secret."
	case "7000215":
		return "The client secret is wrong. Use its Value, not its Secret ID."
	case "7000222":
		return `The client secret has expired. Create another one under "Certificates & secrets".`
	case "65001", "90094", "90095":
		return "The permissions need consent. An administrator gives it in the app registration: " +
			`API permissions, "Grant admin consent".`
	case "65004":
		return "The user has declined. Sign in again and accept the permissions, or ask an administrator for consent."
	case "50105":
		return `An administrator must assign the user to the application, under "Enterprise applications".`
	case "53003", "530036":
		return "A Conditional Access policy blocks this sign-in; Entra's sign-in log names it. " +
			"Many tenants block the device flow: then sign in without --device."
	case "50076", "50078", "50079":
		return "The organization demands multi-factor authentication: sign in again."
	case "70043":
		return "A Conditional Access policy limits the age of sign-ins. Sign in again, " +
			"and ask an administrator to exempt this account from the sign-in frequency."
	case "700082", "70008":
		return "The grant or the code has expired: sign in again."
	case "50173":
		return "The grant was revoked, for example by a change of the password: sign in again."
	case "50057", "50053":
		return "The account is disabled or locked: ask an administrator of the organization."
	}
	return ""
}

// googleRemedy returns the remedy for errors of Google that differ only in their words, or "".
func googleRemedy(description string) string {
	switch {
	case strings.Contains(description, "client_secret is missing"):
		return "Google needs the client secret of desktop applications too: it is in the downloaded client file."
	case strings.Contains(description, "unauthorized to retrieve access tokens"):
		return "An administrator of Google Workspace must give the service account " +
			"domain-wide delegation for the scope https://mail.google.com/."
	case strings.Contains(description, "Token has been expired or revoked"):
		return "Google ends grants at a change of the password, " +
			`and after seven days while the project is in "Testing": publish it, and sign in again.`
	}
	return ""
}

// standardRemedy returns the remedy for a code of RFC 6749, RFC 8628 or Google, or "".
func standardRemedy(code string) string {
	switch code {
	case "access_denied", "authorization_declined":
		return "The user or a policy has declined. Sign in again and accept the permissions. " +
			`At Google, a project in "Testing" admits only its test users.`
	case "admin_policy_enforced":
		return "An administrator of Google Workspace must trust the client ID, under Security, API controls."
	case "org_internal":
		return "The application is internal to another organization: sign in with one of its accounts."
	case "invalid_client", "deleted_client":
		return "Check the client ID and the client secret."
	case "unauthorized_client", "unsupported_grant_type":
		return "The application's registration does not allow this flow. Allow it there; " +
			"if it is the device flow, you can also sign in without --device."
	case "invalid_scope":
		return "Allow the scopes in the application's registration, or ask for other scopes."
	case "redirect_uri_mismatch", "invalid_redirect_uri":
		return "Register the application as a desktop (native) application, which may redirect to any port of http://127.0.0.1."
	case "expired_token":
		return "The code was not entered in time: sign in again."
	case "invalid_grant":
		return "The grant or the code has expired or was revoked: sign in again."
	case "temporarily_unavailable", "server_error":
		return "Try again later."
	}
	return ""
}
