package imapserver

import (
	"maps"
	"slices"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/mailstore"
)

// Accounts on a backend get every command that Starling need not understand from their server, as
// docs/internals/architecture.md describes.

// upstreamRuns reports whether the account's server runs a command. spec is the command's row of the
// table, or zero.
func (c *conn) upstreamRuns(spec *command) bool {
	return c.account.onBackend() && c.state != notAuthenticated && (spec.run == nil || spec.passed)
}

// passOn passes the command with its arguments on to the account's server.
func (c *conn) passOn(name string) error {
	args, err := c.dec.Arguments()
	if err != nil {
		return err
	}
	return c.pass(name, args)
}

// understood reads the arguments of a command by the function read. If the account is on a backend
// and Starling does not know some of the arguments, it passes the command on and returns false.
func understood[T any](c *conn, name string, read func(*imapwire.Decoder) (T, error), knows func(*T) error) (args T, ok bool, err error) {
	if !c.account.onBackend() {
		args, err = read(&c.dec)
		if err == nil {
			err = knows(&args)
		}
		return args, err == nil, err
	}
	list, err := c.dec.Arguments()
	if err != nil {
		return args, false, err
	}
	args, err = reread(c, list, read)
	if err == nil {
		err = knows(&args)
	}
	if err != nil {
		return args, false, c.pass(name, list)
	}
	return args, true, nil
}

// reread parses arguments that were read as a list.
func reread[T any](c *conn, list []imapwire.Value, read func(*imapwire.Decoder) (T, error)) (args T, err error) {
	d, err := imapwire.Reread(list, c.dec.Limits, c.dec.UTF8)
	if err != nil {
		return args, err
	}
	d.Delimiter = c.dec.Delimiter
	return read(d)
}

// pass runs a command on the account's server. The client gets the server's responses.
func (c *conn) pass(name string, args []imapwire.Value) error {
	reply, err := c.account.backend.Pass(c.ctx(), c.passed(name, args), passedResponses{c})
	return c.respondAsPassed(reply, err)
}

// passed returns a command for the account's server.
func (c *conn) passed(name string, args []imapwire.Value) mailstore.Passed {
	p := mailstore.Passed{Name: name, Arguments: args, UTF8: c.dec.UTF8}
	if s := c.session; s != nil {
		p.Selected = s.box
		p.ReadOnly = s.readOnly && !c.backendGuardsMailbox()
	}
	return p
}

// respondAsPassed continues a command with the results of mailstore.Backend.Pass.
func (c *conn) respondAsPassed(reply mailstore.PassedReply, err error) error {
	switch {
	case reply.Incomplete:
		return &clientError{err}
	case err != nil:
		return err
	case reply.Type != imap.StatusResponseTypeOK:
		return &statusError{reply.Type, reply.Code, reply.Text}
	}
	c.reply = func(tag string) { c.enc.Status(tag, reply.Type, reply.Code, reply.Text) }
	if reply.Change != nil {
		c.reachWritten(reply.Change)
	}
	return nil
}

// passedResponses writes the responses of a server to the client.
type passedResponses struct{ *conn }

func (w passedResponses) Write(p []byte) (int, error) {
	w.enc.Buf = append(w.enc.Buf, p...)
	return len(p), w.flushFull()
}

// ownExtensions are the extensions that the accounts of a backend have only as far as Starling
// itself offers them: they concern the numbers and flags of messages, commands that Starling runs,
// or the connection. A name that ends with "=" stands for all capabilities that begin with it.
var ownExtensions = map[string]bool{
	// the connection and the language
	"IMAP4": true, "IMAP4REV1": true, "IMAP4REV2": true, "AUTH=": true, "SASL-IR": true, "STARTTLS": true, "LOGINDISABLED": true,
	"LOGIN-REFERRALS": true, "UNAUTHENTICATE": true, "ID": true, "ENABLE": true, "COMPRESS=": true, "LITERAL+": true, "LITERAL-": true,
	"IDLE": true, "LANGUAGE": true, "I18NLEVEL=": true, "UTF8=": true, "NOTIFY": true, "INPROGRESS": true,
	// commands about mailboxes and new messages
	"NAMESPACE": true, "CHILDREN": true, "MAILBOX-REFERRALS": true, "LIST-EXTENDED": true, "LIST-STATUS": true, "SPECIAL-USE": true,
	"CREATE-SPECIAL-USE": true, "OBJECTID": true, "UNSELECT": true, "APPENDLIMIT": true, "APPENDLIMIT=": true,
	"MULTIAPPEND": true, "CATENATE": true, "URL-PARTIAL": true, "BINARY": true, "REPLACE": true,
	// messages of the selected mailbox
	"CONDSTORE": true, "QRESYNC": true, "UIDPLUS": true, "MOVE": true, "UIDONLY": true, "UIDBATCHES": true, "MESSAGELIMIT=": true,
	"SAVELIMIT=": true, "PARTIAL": true, "ESEARCH": true, "ESORT": true, "SEARCHRES": true, "MULTISEARCH": true, "WITHIN": true,
	"SORT": true, "SORT=": true, "THREAD=": true, "CONTEXT=": true, "CONVERT": true, "SAVEDATE": true,
	"PREVIEW": true, "PREVIEW=": true, "SNIPPET=": true, "ANNOTATE-EXPERIMENT-1": true,
}

// isOwn reports whether a capability is among ownExtensions.
func isOwn(capability imap.Cap) bool {
	name := strings.ToUpper(string(capability))
	class, _, several := strings.Cut(name, "=")
	return ownExtensions[name] || several && ownExtensions[class+"="]
}

// passedCapabilities returns those of a server's capabilities that need nothing of Starling, in
// alphabetical order.
func passedCapabilities(all imap.CapSet, lacks mailstore.Ability) []imap.Cap {
	list := slices.DeleteFunc(slices.Sorted(maps.Keys(all)), func(capability imap.Cap) bool {
		return isOwn(capability) || capability == imap.CapStatusSize && lacks&mailstore.Sizes == 0 // offered already
	})
	for i := range list {
		if rights, ok := strings.CutPrefix(string(list[i]), "RIGHTS="); ok {
			list[i] = "RIGHTS=" + imap.Cap(strings.ToLower(rights)) // letters of rights are lower case (RFC 4314 §2.1)
		}
	}
	return list
}
