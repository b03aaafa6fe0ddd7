package signin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/proxy"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/oauth/oauthprovider"
)

// ProofAttempts is the number of logins with a new token while they fail temporarily. Giving up
// would cost the user another sign-in.
const ProofAttempts = 3

const proofPause = time.Second

// A tokenProof tests a new token by logins. Providers issue tokens for whichever account the browser
// has, and only the mail server knows whether it is the right one.
type tokenProof struct {
	dialer  *imapclient.Dialer // nil if the token is not for IMAP
	login   string             // the name at the server
	shared  bool               // login is a shared mailbox, and a delegate signs in
	explain func(error) string // describes a failed IMAP connection in terms of the user's flags or keys
	// try tests the token of the account that has signed in. Nil: only IMAP is tested.
	try func(ctx context.Context, account, token string) proxy.TokenProof
	// mayReplace, if set, is asked about another account than the user's that has not opened the mailbox.
	mayReplace func(account string) error
}

// checkServer reports why no token would work.
func (p tokenProof) checkServer(ctx context.Context) error {
	if p.dialer == nil {
		return nil
	}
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

// logIn logs in with the grant's token. user is the account that should have signed in. If the token
// is worth keeping, logIn returns the things that the operator should know about it.
func (p tokenProof) logIn(ctx context.Context, grant Grant, user, provider string) (notes []string, err error) {
	account := display.Printable(grant.Account)
	owner := cmp.Or(grant.SignInName, grant.Account, user)
	proof := p.attempt(ctx, owner, grant.AccessToken)
	temporary := func(f proxy.TokenFailure) bool { return f.Temporary }
	for attempts := 1; attempts < ProofAttempts && !proof.Works && slices.ContainsFunc(proof.Failures, temporary); attempts++ {
		if pause.Sleep(ctx, proofPause) != nil {
			break
		}
		proof = p.attempt(ctx, owner, grant.AccessToken)
	}
	if !proof.Works {
		return nil, p.refusal(proof.Failures, account, user, provider)
	}
	isOther := account != "" && !strings.EqualFold(account, user)
	if isOther && !proof.Reads && p.mayReplace != nil {
		err = p.mayReplace(owner)
		if err != nil {
			return nil, err
		}
	}
	if isOther {
		notes = append(notes, fmt.Sprintf("You have signed in as %s, not as %s. If this is the wrong account: %s", account, user, signInAgain))
	}
	for _, f := range proof.Failures {
		note := fmt.Sprintf("%s does not work for %s at %s: %s", strings.ToUpper(f.Protocol), p.login, f.Address, p.describe(f))
		if f.Answer != "" {
			note += "\n" + protocolAdvice(f.Protocol, provider, account)
		}
		notes = append(notes, note)
	}
	return notes, nil
}

func (p tokenProof) attempt(ctx context.Context, account, token string) proxy.TokenProof {
	if p.try != nil {
		return p.try(ctx, account, token)
	}
	failure := proxy.TryIMAPToken(ctx, p.dialer, p.login, token)
	if failure != nil {
		return proxy.TokenProof{Failures: []proxy.TokenFailure{*failure}}
	}
	return proxy.TokenProof{Works: true, Reads: true}
}

// describe returns the server's words, or the reason why there are none.
func (p tokenProof) describe(f proxy.TokenFailure) string {
	if f.Answer == "" && f.Protocol == auth.ProtocolIMAP {
		return p.explain(f.Err)
	}
	return display.Printable(cmp.Or(f.Answer, f.Err.Error()))
}

// refusal returns the error for a token that is not saved.
func (p tokenProof) refusal(failures []proxy.TokenFailure, account, user, provider string) error {
	var lines, refused []string
	for _, f := range failures {
		if f.Answer == "" {
			lines = append(lines, "the token could not be tested, and was not saved: "+p.describe(f))
			continue
		}
		const format = "the mail server %s refuses the token for %s, so it was not saved: %s"
		lines = append(lines, fmt.Sprintf(format, f.Address, p.login, p.describe(f)))
		refused = append(refused, f.Protocol)
	}
	if len(refused) > 0 {
		lines = append(lines, p.advice(refused, account, user, provider))
	}
	return errors.New(strings.Join(lines, "\n"))
}

const signInAgain = "Run the command again, and open its page in a private window of the browser."

const signInNameAdvice = "SMTP needs the name with which the user signs in, and the token does not tell it. " +
	"If that is not the user's address, add openid and profile to the scopes, and sign in again."

// advice returns the likely causes of a refused token. account has signed in; it may be unknown.
func (p tokenProof) advice(protocols []string, account, user, provider string) string {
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
	for _, protocol := range protocols {
		advice = append(advice, protocolAdvice(protocol, provider, account))
	}
	return strings.Join(slices.Compact(advice), " ")
}

// protocolAdvice returns the remedy if a server refuses the right account's token for a protocol.
// account has signed in; it may be unknown.
func protocolAdvice(protocol, provider, account string) string {
	name := strings.ToUpper(protocol)
	switch provider {
	case oauthprovider.Microsoft:
		option := "-ImapEnabled $true"
		switch protocol {
		case auth.ProtocolPOP3:
			option = "-PopEnabled $true"
		case auth.ProtocolSMTP:
			option = "-SmtpClientAuthenticationDisabled $false"
		}
		advice := fmt.Sprintf("%s must be enabled for the mailbox (Set-CASMailbox %s).", name, option)
		if protocol == auth.ProtocolSMTP && account == "" {
			return signInNameAdvice + " " + advice
		}
		return advice
	case oauthprovider.Google:
		return fmt.Sprintf("The user must allow access to Gmail on the consent page, and the organization must allow %s.", name)
	}
	return "The server must trust this provider, and may need other scopes."
}
