package oidc

import (
	"context"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"strings"

	"golang.org/x/net/html"
	"golang.org/x/oauth2"
)

// Approve opens a page of the provider as the user would, signs in and consents. For an
// authorization URL it returns the URL to which the provider redirects, without visiting it. For
// the device flow, whose URL must contain the user code, it returns "".
func (p *Provider) Approve(address, user string) string {
	p.t.Helper()
	jar, err := cookiejar.New(nil)
	check(p.t, err)
	browser := &http.Client{Jar: jar, Transport: &p.transport}
	browser.CheckRedirect = func(next *http.Request, _ []*http.Request) error {
		if next.URL.Host != p.address {
			return http.ErrUseLastResponse
		}
		return nil
	}
	answer, err := browser.Get(address)
	const maxPages = 10
	for range maxPages {
		check(p.t, err)
		page, readErr := io.ReadAll(answer.Body)
		answer.Body.Close()
		check(p.t, readErr)
		redirect := answer.Header.Get("Location")
		if redirect != "" {
			return redirect
		}
		if answer.StatusCode != http.StatusOK {
			p.t.Fatalf("%s: %s\n%s", answer.Request.URL, answer.Status, page)
		}
		action, fields := p.form(string(page))
		if action == "" {
			return ""
		}
		if fields.Has("login") {
			fields.Set("login", user)
			fields.Set("password", "any")
		}
		answer, err = browser.PostForm(action, fields)
	}
	p.t.Fatalf("the sign-in at %s does not end", address)
	return ""
}

// form returns the action and the fields of a page's form. The action is empty if there is none.
func (p *Provider) form(page string) (action string, fields url.Values) {
	root, err := html.Parse(strings.NewReader(page))
	check(p.t, err)
	fields = url.Values{}
	for node := range root.Descendants() {
		attributes := map[string]string{}
		for _, a := range node.Attr {
			attributes[a.Key] = a.Val
		}
		switch {
		case node.Type != html.ElementNode:
		case node.Data == "form":
			action = attributes["action"]
		case node.Data == "input":
			fields.Set(attributes["name"], attributes["value"])
		}
	}
	return action, fields
}

// SignIn returns the tokens of a new grant of the user for ClientID.
func (p *Provider) SignIn(user string) *oauth2.Token {
	p.t.Helper()
	config := oauth2.Config{
		ClientID:    ClientID,
		Endpoint:    oauth2.Endpoint{AuthURL: p.Issuer + "/auth", TokenURL: p.TokenURL, AuthStyle: oauth2.AuthStyleInParams},
		RedirectURL: "http://127.0.0.1",
		Scopes:      strings.Fields(Scope),
	}
	verifier := oauth2.GenerateVerifier()
	address := config.AuthCodeURL("state", oauth2.S256ChallengeOption(verifier), oauth2.SetAuthURLParam("prompt", "consent"))
	redirect, err := url.Parse(p.Approve(address, user))
	check(p.t, err)
	ctx := context.WithValue(p.t.Context(), oauth2.HTTPClient, &http.Client{Transport: &p.transport})
	token, err := config.Exchange(ctx, redirect.Query().Get("code"), oauth2.VerifierOption(verifier))
	check(p.t, err)
	return token
}

// Revoke ends the grant of a refresh token of ClientID, even if the token was replaced since.
func (p *Provider) Revoke(refreshToken string) {
	p.t.Helper()
	client := http.Client{Transport: &p.transport}
	answer, err := client.PostForm("http://"+p.direct+"/token/revocation", url.Values{"client_id": {ClientID}, "token": {refreshToken}})
	check(p.t, err)
	answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		p.t.Fatalf("revocation: %s", answer.Status)
	}
}
