package imapserver

import (
	"cmp"
	"errors"
	"hash/maphash"
	"regexp"
	"slices"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/telemetry/errorlog"
	"github.com/starling-mail/starling/mailbox"
)

// RefusalsOf returns the latest refused commands of a user, also of clients that have gone.
func (s *Server) RefusalsOf(user string) []errorlog.Entry { return s.refusals.Of(user) }

// routineCodes are answers that clients provoke to learn something, and then handle.
var routineCodes = []imap.ResponseCode{
	imap.ResponseCodeTryCreate, imap.ResponseCodeAlreadyExists, imap.ResponseCodeNonExistent,
	imap.ResponseCodeBadCharset, imap.ResponseCodeUnknownCTE, "EXPUNGEISSUED",
}

// A loginRefusal is a refused login that the Authenticator does not know of.
type loginRefusal struct {
	error
	user string
}

func (e *loginRefusal) Unwrap() error { return e.error }

// refuseLogin returns NO for a login of the user with this name.
func (c *client) refuseLogin(user string, code imap.ResponseCode, text string) error {
	if names := c.srv.opts.Names; names != nil {
		user, _ = names.Normalize(user) // empty if no user can have the name
	}
	return &loginRefusal{no(code, text), user}
}

// noteRefusal records that a command was answered with NO or BAD because of err.
func (c *client) noteRefusal(command string, st *statusError, err error) {
	if r, due := c.countRefusal(command, st, err); due {
		c.srv.refusals.Add(r)
	}
}

// countRefusal is the part of noteRefusal that never waits. It returns the entry for the log, if one is due.
func (c *client) countRefusal(command string, st *statusError, err error) (r errorlog.Refusal, due bool) {
	isLogin := command == "LOGIN" || command == "AUTHENTICATE"
	own, isOwn := errors.AsType[*loginRefusal](err)
	if isLogin && c.attempts > 0 && st.kind == imap.StatusResponseTypeNo && !isOwn {
		return r, false // the Authenticator has logged it, and keeps it
	}
	code, _, _ := strings.Cut(string(st.code), " ") // the argument of BADURL may have a token
	r = c.newRefusal()
	r.Command = c.loggableName(command)
	r.Status = string(st.kind)
	r.Code = code
	r.Text = c.withoutSecrets(st.text, command)
	r.Routine = st.kind == imap.StatusResponseTypeNo && slices.Contains(routineCodes, imap.ResponseCode(code))
	if cause := untoldCause(st, err); cause != nil {
		r.Cause = c.withoutSecrets(cause.Error(), command)
	}
	if isOwn {
		r.User = own.user
	}
	if c.loggedIn.Load() && st.kind == imap.StatusResponseTypeBad {
		c.srv.badCommands.add(c)
		c.repeatedLogin = c.repeatedLogin || isLogin
	}
	return r, true
}

// untoldCause returns the cause of a refusal if it says more than the client was told, or else nil.
func untoldCause(st *statusError, err error) error {
	cause := errors.Unwrap(err)
	switch {
	case st.code == imap.ResponseCodeServerBug && !strings.Contains(err.Error(), st.text):
		return err
	case st.text == accountUnavailable:
		return err
	case st.text == mailbox.Unavailable.String():
		return cmp.Or(cause, err) // these words explain nothing, and many causes repeat them
	case cause != nil && strings.Contains(cause.Error(), st.text):
		return nil
	}
	return cause
}

func (c *client) newRefusal() errorlog.Refusal {
	r := errorlog.Refusal{Protocol: "imap", User: c.user.Name, Address: c.remote}
	if c.loggedIn.Load() {
		r.Session = c.srv.loginID(c.number)
	}
	r.Mailbox = c.selectedName()
	return r
}

// extensionName matches the names that extensions give their commands.
var extensionName = regexp.MustCompile(`^(UID )?[A-Z][A-Z-]{0,23}$`)

// loggableName returns the name of a command, unless it is unknown and may be a part of a password:
// a client that is out of step sends credentials where a command is expected.
func (c *client) loggableName(command string) string {
	if _, known := c.srv.counters.commands[command]; known {
		return command
	}
	maySendCredentials := !c.loggedIn.Load() || c.repeatedLogin
	fromPassword := slices.Contains(c.secrets.names[:], c.srv.wordHash(command))
	if maySendCredentials || fromPassword || !extensionName.MatchString(command) {
		return errorlog.UnknownCommand
	}
	return command
}

// hidden replaces a secret in a text.
const hidden = "***"

// withoutSecrets returns the text of a refusal without the secrets that a server may quote from the
// command: its name, the password, and URLs with tokens.
func (c *client) withoutSecrets(text, command string) string {
	hideName := command != "" && c.loggableName(command) != command
	name := strings.TrimPrefix(command, "UID ")
	words := strings.Split(text, " ")
	for i, word := range words {
		upper := strings.ToUpper(word)
		bare := strings.Trim(upper, `"'\().,:`)
		isName := hideName && c.hasBackend && strings.Contains(upper, name)
		if isName || c.isPassword(upper) || c.isPassword(bare) || strings.Contains(upper, ";URLAUTH=") {
			words[i] = hidden
		}
	}
	return strings.Join(words, " ")
}

// passwordHashes recognise the password of a login in the text of a refusal. 0 matches nothing.
type passwordHashes struct {
	whole uint16
	// names are for the parts that become a command's name if the password is sent after a tag, or
	// as a whole line.
	names [2]uint16
}

func (s *Server) hashPassword(password string) (h passwordHashes) {
	if password == "" {
		return h
	}
	h.whole = s.wordHash(password)
	words := strings.Fields(password)
	for i, word := range words[:min(len(words), len(h.names))] {
		if end := strings.IndexFunc(word, endsName); end >= 0 {
			word = word[:end]
		}
		h.names[i] = s.wordHash(word)
	}
	return h
}

// endsName reports whether r cannot be in the name of a command (RFC 9051 §9, ATOM-CHAR).
func endsName(r rune) bool { return r > '~' || strings.ContainsRune(`(){%*"\]`, r) }

// wordHash returns a case-insensitive hash of a word. It is too short to reveal a password, and
// never 0.
func (s *Server) wordHash(word string) uint16 {
	return max(1, uint16(maphash.String(s.seed, strings.ToUpper(word))))
}

// isPassword reports whether word is probably the password of the login.
func (c *client) isPassword(word string) bool {
	return word != "" && c.srv.wordHash(word) == c.secrets.whole
}
