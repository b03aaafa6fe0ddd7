package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/oauthprovider"
	"github.com/starling-mail/starling/internal/pause"
	"github.com/starling-mail/starling/internal/signin"
	"github.com/starling-mail/starling/internal/tokenfile"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
)

// A temporary failure of the login would cost the user another sign-in, so it is tried again.
const (
	proofAttempts = 3
	proofPause    = time.Second
)

// A tokenProof tests a new token by an IMAP login to INBOX. Providers issue tokens for whichever
// account the browser has, and only the mail server knows whether it is the right one.
type tokenProof struct {
	dialer  *conn.Dialer
	login   string             // the name at the server
	shared  bool               // login is a shared mailbox, and a delegate signs in
	explain func(error) string // describes a failed connection in terms of the user's flags or keys
}

// checkServer reports why no token would work.
func (p tokenProof) checkServer(ctx context.Context) error {
	server, err := p.dialer.Dial(ctx)
	if err != nil {
		return errors.New(p.explain(err))
	}
	defer server.Close()
	caps := server.Caps()
	if !caps.Has("AUTH=XOAUTH2") && !caps.Has("AUTH=OAUTHBEARER") {
		return fmt.Errorf("%s accepts no OAuth tokens: it offers neither XOAUTH2 nor OAUTHBEARER", p.dialer.Addr)
	}
	return nil
}

// logIn logs in with the grant's token. user is the account that should have signed in.
func (p tokenProof) logIn(ctx context.Context, grant signin.Grant, user, provider string) error {
	err := p.attempt(ctx, grant.AccessToken)
	for attempts := 1; attempts < proofAttempts && err != nil && !conn.LoginRefused(err); attempts++ {
		if pause.Sleep(ctx, proofPause) != nil {
			break
		}
		err = p.attempt(ctx, grant.AccessToken)
	}
	if err == nil {
		return nil
	}
	refusal, answered := errors.AsType[*conn.StatusError](err)
	if !answered {
		return fmt.Errorf("the token could not be tested, and was not saved: %s", p.explain(err))
	}
	words := printable(strings.TrimSpace(refusal.Alert + " " + refusal.Text))
	return fmt.Errorf("the mail server %s refuses the token for %s, so it was not saved: %s\n%s",
		p.dialer.Addr, p.login, words, p.advice(printable(grant.Account), user, provider))
}

func (p tokenProof) attempt(ctx context.Context, token string) error {
	server, err := p.dialer.Dial(ctx)
	if err != nil {
		return err
	}
	defer server.Close()
	err = server.Login(ctx, tokenfile.Auth(server.Caps(), p.login, token))
	if err == nil {
		err = server.ProveAccess(ctx)
	}
	if err == nil {
		_ = server.Logout(ctx) // the token is proven already
	}
	return err
}

// advice returns the likely causes of a refused token. account has signed in; it may be unknown.
func (p tokenProof) advice(account, user, provider string) string {
	const signInAgain = "Run the command again, and open its page in a private window of the browser."
	if account != "" && !strings.EqualFold(account, user) {
		return fmt.Sprintf("You have signed in as %s, not as %s. %s For a shared mailbox, name its delegate with --delegate.",
			account, user, signInAgain)
	}
	var advice []string
	if account == "" {
		advice = append(advice, fmt.Sprintf("The browser may have used another account than %s. %s", user, signInAgain))
	}
	if p.shared {
		advice = append(advice, fmt.Sprintf("%s needs full access to the mailbox %s.", user, p.login))
	}
	switch provider {
	case oauthprovider.Microsoft:
		advice = append(advice, "IMAP must be enabled for the mailbox (Set-CASMailbox -ImapEnabled $true).")
	case oauthprovider.Google:
		advice = append(advice, "The user must allow access to Gmail on the consent page, and the organization must allow IMAP.")
	default:
		advice = append(advice, "The server must trust this provider, and may need other scopes.")
	}
	return strings.Join(advice, " ")
}
