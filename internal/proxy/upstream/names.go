package upstream

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// Names are translated by swapping the server's hierarchy delimiter and Starling's, which is "/".
// On a server with the delimiter ".", the mailbox "INBOX.a/b" has the name "INBOX/a.b" in Starling.
// Prefixes such as "INBOX." stay part of the name. With ServerOptions.KeepDelimiter, the IMAP server
// swaps the delimiters again at its edge, so that only its clients see the server's names.

// toLocalName translates a name from the server's form into Starling's, in which INBOX is always
// in upper case.
func toLocalName(name, delimiter string) string {
	name = swapDelimiters(name, delimiter)
	if first, rest, nested := strings.Cut(name, mailbox.Delimiter); nested && isInbox(first) {
		return mailbox.Inbox + mailbox.Delimiter + rest
	}
	return name
}

// swapDelimiters swaps "/" and the server's delimiter, which is one octet or empty.
func swapDelimiters(name, delimiter string) string {
	if delimiter == "" {
		return name
	}
	return imapwire.ExchangeSeparator(name, delimiter[0])
}

// noteSpellings records how the server spells INBOX in the names of mailboxes below it, such as
// "Inbox/Bills". Only INBOX itself is the same in every letter case (RFC 9051 §5.1). The keys are
// Starling's names, and INBOX for new mailboxes.
func (sess *session) noteSpellings(entries []imapclient.Entry) {
	var spellings map[string]string
	upper := false
	for _, e := range entries {
		name := toLocalName(e.Name, sess.delimiter)
		if !isBelowInbox(name) {
			continue
		}
		if spellings == nil {
			spellings = map[string]string{}
		}
		spelling := e.Name[:len(mailbox.Inbox)]
		spellings[name], spellings[mailbox.Inbox] = spelling, spelling
		upper = upper || spelling == mailbox.Inbox
	}
	if upper {
		spellings[mailbox.Inbox] = mailbox.Inbox
		if !slices.ContainsFunc(slices.Collect(maps.Values(spellings)), func(s string) bool { return s != mailbox.Inbox }) {
			spellings = nil // most servers
		}
	}
	sess.inboxNames.Store(&spellings)
}

func isBelowInbox(name string) bool { return strings.HasPrefix(name, mailbox.Inbox+mailbox.Delimiter) }

// keepsDelimiter reports whether clients see the server's delimiter, which differs from Starling's.
func (sess *session) keepsDelimiter() bool {
	differs := sess.delimiter != "" && sess.delimiter != mailbox.Delimiter
	return differs && sess.server != nil && sess.server.o.KeepDelimiter
}

// ClientDelimiter returns the delimiter that IMAP clients see instead of "/", or 0.
func (r remote) ClientDelimiter() byte {
	if !r.session.keepsDelimiter() {
		return 0
	}
	return r.session.delimiter[0]
}

// ownDelimiter returns the server's delimiter if clients see another one.
func (sess *session) ownDelimiter() string {
	if sess.delimiter == mailbox.Delimiter || sess.keepsDelimiter() {
		return ""
	}
	return sess.delimiter
}

// clientName translates between Starling's form of a name and the clients', in both directions.
func (sess *session) clientName(name string) string {
	if !sess.keepsDelimiter() {
		return name
	}
	return swapDelimiters(name, sess.delimiter)
}

// shownName returns the name under which LIST shows the mailbox that a client has named. Clients may
// write the server's own delimiter between the levels, as with a direct connection: they have stored
// such names. If a mailbox is listed under the name that the client has written, the client means
// that mailbox.
func (sess *session) shownName(ctx context.Context, name string) (string, error) {
	if d := sess.ownDelimiter(); d == "" || !strings.Contains(name, d) {
		return name, nil
	}
	there := false
	err := sess.Run(ctx, connpool.Need{}, func(c *imapclient.Conn) (err error) {
		there, err = listed(ctx, c, sess.serverName(name))
		return err
	})
	if err != nil || there {
		return name, Fault("find mailbox", err, false)
	}
	name = mailbox.CanonicalName(strings.ReplaceAll(name, sess.delimiter, mailbox.Delimiter))
	return name, mailbox.CheckName(name)
}

// serverName translates a name from Starling's form into the server's.
func (sess *session) serverName(name string) string {
	theirs := swapDelimiters(name, sess.delimiter)
	if spellings := sess.inboxNames.Load(); spellings != nil && isBelowInbox(name) {
		return cmp.Or((*spellings)[name], (*spellings)[mailbox.Inbox], mailbox.Inbox) + theirs[len(mailbox.Inbox):]
	}
	return theirs
}

// validLocalName is toLocalName, but returns false if clients could not use the result, because it
// is invalid in Starling or means another mailbox.
func (sess *session) validLocalName(name string) (string, bool) {
	local := toLocalName(name, sess.delimiter)
	return local, local == mailbox.CanonicalName(local) && mailbox.CheckName(local) == nil
}

// namespaces translates the server's namespaces, and omits those whose names cannot be used here
// (RFC 2342 §5).
func (sess *session) namespaces(theirs *imapclient.Namespaces) *imap.NamespaceData {
	class := func(list []imapclient.Prefix) (spaces []imap.NamespaceDescriptor) {
		for _, p := range list {
			// The prefix "INBOX." becomes "INBOX/", and INBOX must be a valid name by itself.
			level := strings.TrimSuffix(p.Name, sess.delimiter)
			if isInbox(level) {
				level, p.Name = mailbox.Inbox, mailbox.Inbox+p.Name[len(level):]
			}
			name, ok := sess.validLocalName(level)
			switch {
			case p.Name == "":
				name, ok = "", true
			case level != p.Name:
				name += mailbox.Delimiter
			}
			if ok && p.Delimiter == sess.delimiter {
				spaces = append(spaces, imap.NamespaceDescriptor{Prefix: name, Delim: '/'})
			}
		}
		return spaces
	}
	return &imap.NamespaceData{Personal: class(theirs.Personal), Other: class(theirs.Other), Shared: class(theirs.Shared)}
}
