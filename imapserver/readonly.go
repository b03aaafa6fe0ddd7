package imapserver

import (
	"bytes"
	"slices"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/mailbox"
)

// A client with a read-only app password may share its backend connections with clients that write.
// So only this file, and the EXAMINE in selectOrExamine, protect the mail.

// readOnlyCommands are the commands that such a client may run as other clients do. A new row of the
// command table is rejected until it is listed here, and so are the commands that only a backend knows.
var readOnlyCommands = map[string]bool{
	"CAPABILITY": true, "NOOP": true, "LOGOUT": true, "ID": true, "LANGUAGE": true,
	"ENABLE": true, "COMPRESS": true, "UNAUTHENTICATE": true, "IDLE": true, "NOTIFY": true,
	"NAMESPACE": true, "LIST": true, "LSUB": true, "XLIST": true, "STATUS": true,
	"GETQUOTA": true, "GETQUOTAROOT": true, "GETMETADATA": true,
	"SELECT": true, "EXAMINE": true, "CHECK": true, "CLOSE": true, "UNSELECT": true,
	"FETCH": true, "SEARCH": true, "SORT": true, "THREAD": true, "ESEARCH": true, "CANCELUPDATE": true,
	"UID FETCH": true, "UID SEARCH": true, "UID SORT": true, "UID THREAD": true,
}

// readOnlyItems are the FETCH items that Starling does not know, but passes on for such a client. Others
// might set \Seen.
var readOnlyItems = []string{"X-GM-MSGID", "X-GM-THRID", labelsItem}

// readOnlyRights are the most that such a client has on any mailbox.
const readOnlyRights = mailbox.RightLookup | mailbox.RightRead

// errReadOnlyPassword does not have the code READ-ONLY, after which Python's imaplib fails all further commands.
var errReadOnlyPassword = no(imap.ResponseCodeNoPerm, "this app password is read-only")

// readOnly reports whether the client has logged in with a read-only app password.
func (u *connUser) readOnly() bool { return auth.IsReadOnly(u.appPassword) }

// restricts reports whether the client's password keeps it from running a command as other clients do.
func (c *conn) restricts(name string) bool { return c.user.readOnly() && !readOnlyCommands[name] }

// restrictedCommand is checkCommand for a command that the client's password restricts.
func (c *conn) restrictedCommand(name string) (command, error) {
	spec := commands[name]
	switch {
	case c.state == selected && (name == "STORE" || name == "UID STORE"):
		return command{numbers: spec.numbers, onSelected: reads, trusted: always, run: (*conn).ignoreStore}, nil
	case name == "MYRIGHTS" && c.account.onBackend():
		return command{run: (*conn).passMyRights}, nil
	case name == "MYRIGHTS" && !c.lacks(spec.needs):
		return spec, nil // access.rightsOn has the limit
	}
	return command{}, errReadOnlyPassword
}

// checkItems returns an error if the client's password does not allow one of these unknown FETCH items.
func (c *conn) checkItems(others []string) error {
	isUnlisted := func(item string) bool { return !slices.Contains(readOnlyItems, item) }
	if c.user.readOnly() && slices.ContainsFunc(others, isUnlisted) {
		return errReadOnlyPassword
	}
	return nil
}

// ignoreStore answers STORE, and changes nothing. Many programs mark the mail that they have read, and stop at NO.
// A server may ignore flags that are not in PERMANENTFLAGS (RFC 9051 §7.1). But no program must believe that it has
// deleted or claimed a message.
func (c *conn) ignoreStore() error {
	args, err := c.dec.Store(c.byUID)
	if err != nil {
		return err
	}
	deletes := slices.ContainsFunc(args.Flags.Flags, sameFlag(imap.FlagDeleted))
	if deletes || args.Other != nil || args.Conditional {
		return errReadOnlyPassword
	}
	c.reply = func(tag string) {
		c.enc.Status(tag, imap.StatusResponseTypeOK, "", "flags are not kept: this app password is read-only")
	}
	return nil
}

// passMyRights is MYRIGHTS on a backend. Thunderbird and mutt offer no changes after its response.
func (c *conn) passMyRights() error {
	args, err := c.dec.Arguments()
	if err != nil {
		return err
	}
	var responses rightsResponses
	reply, err := c.account.backend.Pass(c.ctx(), c.passed("MYRIGHTS", args), &responses)
	if err == nil {
		c.enc.Buf = responses.appendLimited(c.enc.Buf)
	}
	reply.Incomplete = false // the client has got no part of a response
	return c.respondAsPassed(reply, err)
}

// hidesListedRights reports whether a LIST would show the client the backend's rights, and not its own.
func (c *conn) hidesListedRights(args *imapwire.List) bool {
	return args.MyRights && c.user.readOnly() && c.account.onBackend()
}

// rightsResponses collects a backend's responses to MYRIGHTS.
type rightsResponses struct{ text []byte }

func (r *rightsResponses) Write(p []byte) (int, error) {
	const limit = 16 << 10
	if len(r.text)+len(p) > limit {
		return 0, &mailbox.Error{Kind: mailbox.Limit, Op: "read rights", Text: "the response is too long"}
	}
	r.text = append(r.text, p...)
	return len(p), nil
}

// appendLimited appends the last MYRIGHTS response, without other rights than readOnlyRights.
func (r *rightsResponses) appendLimited(dst []byte) []byte {
	start := bytes.Index(bytes.ToUpper(r.text), []byte("* MYRIGHTS "))
	if start < 0 {
		return dst
	}
	response := r.text[start:]
	lastWord := bytes.LastIndexByte(response, ' ') + 1
	isAllowed := func(right rune) rune {
		if strings.ContainsRune(readOnlyRights.String(), right) {
			return right
		}
		return -1
	}
	dst = append(dst, response[:lastWord]...)
	return append(dst, `"`+strings.Map(isAllowed, string(response[lastWord:]))+"\"\r\n"...)
}
