package refusal

import (
	"slices"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
)

// A meaning is the meaning of a response code. The zero value leaves all to the text.
type meaning struct {
	kind          mailbox.Kind
	scope         Scope // Request or Unknown
	temporary     bool
	refusesSecret bool // in the answer to a login
}

var codes = map[imap.ResponseCode]meaning{
	imap.ResponseCodeUnavailable:  {kind: mailbox.Unavailable, temporary: true},
	imap.ResponseCodeServerBug:    {kind: mailbox.Unavailable, temporary: true},
	"TEMPFAIL":                    {kind: mailbox.Unavailable, temporary: true},
	imap.ResponseCodeInUse:        {kind: mailbox.InUse, scope: Request, temporary: true},
	imap.ResponseCodeLimit:        {kind: mailbox.Limit, scope: Request, temporary: true},
	imap.ResponseCodeContactAdmin: {kind: mailbox.Unavailable},

	imap.ResponseCodeAuthenticationFailed: {refusesSecret: true},
	imap.ResponseCodeExpired:              {refusesSecret: true},
	imap.ResponseCodePrivacyRequired:      {scope: Request, refusesSecret: true},
	imap.ResponseCodeAuthorizationFailed:  {kind: mailbox.NoPerm, scope: Request, refusesSecret: true},
	imap.ResponseCodeNoPerm:               {kind: mailbox.NoPerm, scope: Request, refusesSecret: true},

	imap.ResponseCodeNonExistent:   {kind: mailbox.NonExistent, scope: Request},
	imap.ResponseCodeTryCreate:     {kind: mailbox.NonExistent, scope: Request},
	imap.ResponseCodeAlreadyExists: {kind: mailbox.AlreadyExists, scope: Request},
	imap.ResponseCodeOverQuota:     {kind: mailbox.OverQuota, scope: Request},
	imap.ResponseCodeTooBig:        {kind: mailbox.TooBig, scope: Request},
	imap.ResponseCodeCorruption:    {kind: mailbox.Corrupt, scope: Request},
	"EXPUNGEISSUED":                {kind: mailbox.Expunged, scope: Request},
	imap.ResponseCodeCannot:        {scope: Request},
	imap.ResponseCodeClientBug:     {scope: Request},
	imap.ResponseCodeParse:         {scope: Request},
	imap.ResponseCodeBadCharset:    {scope: Request},
	imap.ResponseCodeUnknownCTE:    {scope: Request},
	imap.ResponseCodeHasChildren:   {scope: Request},
	"MODIFIED":                     {scope: Request},
}

// A Reason is the reason in the text of a refusal. Many servers send no response code, or a
// misleading one, because RFC 5530 defined the codes late.
type Reason uint8

// The reasons.
const (
	Unclear            Reason = iota // the text gives no known reason
	Temporary                        // something behind the server has failed
	Throttled                        // too many requests of this user
	TooManyConnections               // the user's limit of connections is reached
	Locked                           // another program uses the mailbox
	NonExistent                      // the mailbox does not exist
	WrongCredentials                 // wrong user name or password
	Outdated                         // the server cannot use the mailbox on this connection any more
	Denied                           // the user lacks a right
)

func (r Reason) temporary() bool {
	return r == Temporary || r == Throttled || r == TooManyConnections || r == Locked
}

// reasonKinds apply if the response code has no kind.
var reasonKinds = map[Reason]mailbox.Kind{
	Temporary:          mailbox.Unavailable,
	TooManyConnections: mailbox.Limit,
	Locked:             mailbox.InUse,
	NonExistent:        mailbox.NonExistent,
	WrongCredentials:   mailbox.Unavailable,
	Denied:             mailbox.NoPerm,
}

// A phrase is a part of refusals, in lower case. A space at its beginning also matches the beginning
// of the text.
type phrase struct {
	words        string
	reason       Reason
	losesSession bool
}

// The first phrase that a refusal contains gives the reason. TestRefusalReasons of
// internal/proxy/upstream has the whole sentences, with their servers. Phrases for temporary errors
// come before those for passwords: "LOGIN failed, try again later" does not refuse the password.
var phrases = []phrase{
	{words: "deleted under us", reason: Outdated, losesSession: true},   // Dovecot, after its index files were removed
	{words: "but not connected", reason: Temporary, losesSession: true}, // Exchange
	{words: "throttled", reason: Throttled},
	{words: "command or bandwidth limits", reason: Throttled},
	{words: "rate limit", reason: Throttled},
	{words: "too many requests", reason: Throttled},
	{words: "too many commands", reason: Throttled},
	{words: "too many simultaneous", reason: TooManyConnections},
	{words: "too many connections", reason: TooManyConnections},
	{words: "too many open connections", reason: TooManyConnections},
	{words: "maximum number of connections", reason: TooManyConnections},
	{words: "unavailable", reason: Temporary},
	{words: "temporar", reason: Temporary},
	{words: "again later", reason: Temporary},
	{words: "system error", reason: Temporary},
	{words: "server error", reason: Temporary},
	{words: "internal error", reason: Temporary},
	{words: "generic failure", reason: Temporary},
	{words: "i/o error", reason: Temporary},
	{words: "is busy", reason: Temporary},
	{words: "timed out", reason: Temporary},
	{words: "timeout", reason: Temporary},
	{words: "web browser", reason: Temporary},
	{words: "web login required", reason: Temporary},
	{words: "permission denied", reason: Denied}, // Cyrus
	{words: "access denied", reason: Denied},
	{words: "access is denied", reason: Denied},
	{words: "not permitted", reason: Denied},
	{words: "no permission", reason: Denied},
	{words: "insufficient right", reason: Denied},
	{words: "insufficient privilege", reason: Denied},
	{words: " locked", reason: Locked}, // not "blocked"
	{words: "in use", reason: Locked},
	{words: "not exist", reason: NonExistent},
	{words: "n't exist", reason: NonExistent},
	{words: "nonexistent", reason: NonExistent},
	{words: "unknown mailbox", reason: NonExistent},
	{words: "no such mailbox", reason: NonExistent},
	{words: "no such folder", reason: NonExistent},
	{words: "mailbox not found", reason: NonExistent},
	{words: "folder not found", reason: NonExistent},
	{words: "invalid folder", reason: NonExistent},
	{words: "credentials", reason: WrongCredentials},
	{words: "password", reason: WrongCredentials},
	{words: "authenticate fail", reason: WrongCredentials},
	{words: "authentication fail", reason: WrongCredentials},
	{words: "login fail", reason: WrongCredentials},
	{words: "login incorrect", reason: WrongCredentials},
	{words: "invalid login", reason: WrongCredentials},
	{words: "invalid user", reason: WrongCredentials},
	{words: "unknown user", reason: WrongCredentials},
}

// These words decide whether a refused login may be repeated, if its code does not.
var (
	lockoutWords  = []string{" locked", " blocked", " disabled", " suspended"}
	shutdownWords = []string{" shutting down", " shutdown", " restart", " in use"}
)

// findPhrase returns the zero value if the server's own text has no phrase that fits the command.
func findPhrase(r Response, login bool) phrase {
	text := " " + strings.ToLower(r.Text)
	for _, p := range phrases {
		aboutMailbox := p.reason == NonExistent || p.reason == Denied
		if login && aboutMailbox || !login && p.reason == WrongCredentials {
			continue
		}
		found := strings.Count(text, p.words)
		if found == 0 {
			continue
		}
		// A refusal about a mailbox affects no other client. So a missing mailbox may have any name.
		sent := r.Arguments.count(p.words)
		if sent == 0 || aboutMailbox && found > sent {
			return p
		}
	}
	return phrase{}
}

func containsAny(text string, words []string) bool {
	text = " " + strings.ToLower(text)
	return slices.ContainsFunc(words, func(word string) bool { return strings.Contains(text, word) })
}
