// Package imapclient is the client side of one connection to an IMAP server. Starling uses it as a
// proxy for mailboxes on other servers.
//
// Package imapclient implements RFC 9051 and RFC 3501, and the parts of these extensions that
// internal/proxy/upstream uses: CONDSTORE and QRESYNC, UIDPLUS, MOVE, LIST-EXTENDED with
// LIST-STATUS and SPECIAL-USE, ESEARCH, IDLE, QUOTA, NAMESPACE, ID, ENABLE, UTF8=ACCEPT, LITERAL+
// and LITERAL-, MULTIAPPEND, MESSAGELIMIT and COMPRESS=DEFLATE. Check with [Conn.Caps] whether the
// server has an extension. This package emulates none.
//
// # Commands
//
// A command is a struct with its arguments and its results:
//
//	box := imapclient.Select{Mailbox: "INBOX", ReadOnly: true}
//	all := imapclient.Search{Key: imapwire.SearchAnd{}}
//	err := c.Do(ctx, &box, &all) // one write, one round trip
//
// [Conn.Fetch] streams messages item by item. Bodies are readers, ENVELOPE and BODYSTRUCTURE have
// the form in which the server sent them. Data that no command requested goes to [Conn.Updates].
//
// # Errors
//
// A *[StatusError] is the server's NO or BAD; the connection stays usable. Any other error ends the
// connection: BYE (*[ByeError]), an invalid response (*[ProtocolError]) or a network failure
// (*[NetworkError]). It is then unknown how much of the command the server has done. [Conn.Err]
// returns the reason.
//
// Many servers send invalid responses, or refuse extensions that they offer. This package knows
// these faults for all its callers (docs/reference/quirks.md). A response that it cannot read
// nevertheless is skipped and reported to [Conn.Odd] and in the command's result. It ends the
// connection only if message numbers or results would be wrong without it.
//
// # Trust
//
// The server is not trusted: nothing that it sends causes a panic or takes more memory than
// [Limits] allow. Between commands and in IDLE, a Conn without compression keeps only small
// buffers.
package imapclient
