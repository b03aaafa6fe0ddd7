package upstream

import (
	"cmp"
	"context"
	"errors"
	"io"
	"math"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// naming says which arguments of a command are mailbox names.
type naming uint8

const (
	noNames  naming = iota
	oneName         // the first argument outside of parentheses
	patterns        // reference and patterns, as in LIST
	inURLs          // names in IMAP URLs (RFC 5092)
)

// harmless are the passed commands that are known to leave the state of a connection as it is. So
// they can share connections with the commands of other clients. All others get a connection of
// their own.
var harmless = map[string]naming{
	"GETACL": oneName, "SETACL": oneName, "DELETEACL": oneName, "LISTRIGHTS": oneName, "MYRIGHTS": oneName, // RFC 4314
	"GETMETADATA": oneName, "SETMETADATA": oneName, // RFC 5464
	"GETANNOTATION": oneName, "SETANNOTATION": oneName, // its drafts
	"GETQUOTAROOT": oneName, "GETQUOTA": noNames, "SETQUOTA": noNames, // RFC 9208
	"GENURLAUTH": inURLs, "RESETKEY": oneName, "URLFETCH": noNames, // RFC 4467; the URLs of URLFETCH are signed
	"GETJMAPACCESS": noNames, // RFC 9698
	"UID STORE":     noNames, // of other items than FLAGS
	"LIST":          patterns, "LSUB": patterns, "XLIST": patterns, "STATUS": oneName, "CREATE": oneName,
}

// Capabilities implements mailstore.Backend.
func (r remote) Capabilities() imap.CapSet {
	if sess := r.store.latestSession(r.id); sess != nil {
		return sess.capabilities()
	}
	return nil
}

// PollInterval implements mailstore.Backend. It is the longest time between two polls of a server
// without IDLE.
func (r remote) PollInterval() time.Duration {
	if acc := r.store.account(r.id); acc != nil {
		return acc.server.o.Current().PollMax
	}
	return time.Minute
}

// Alerts implements mailstore.Backend.
func (r remote) Alerts(cursor uint32) (texts []string, next uint32) {
	if r.session == nil {
		return nil, cursor
	}
	texts, next = r.session.Credential.Alerts().After(cursor)
	for i := range texts {
		texts[i] = oneLine(texts[i])
	}
	return texts, next
}

const passOp = "pass a command on"

// A passing is the way of one command to the account's server.
type passing struct {
	mailstore.Passed
	store   *Store
	session *session
	names   naming
	shares  bool // the command is harmless
	// selected is the mailbox that the client has selected, if the command may change it. The client
	// must also learn of new messages that STATUS counts.
	selected *box
	log      *backlog   // of the selected mailbox, on the connection of a STATUS; may be nil
	write    *sideWrite // for commands that may change something
	to       io.Writer
}

// Pass implements mailstore.Backend.
func (r remote) Pass(ctx context.Context, command mailstore.Passed, to io.Writer) (mailstore.PassedReply, error) {
	ctx = r.context(ctx)
	if command.Name == "STATUS" {
		result := r.store.passStatuses(ctx, r.id, []mailstore.Passed{command})[0]
		_, err := to.Write(result.Value.Responses)
		return result.Value.Reply, cmp.Or(result.Err, err)
	}
	p, err := r.store.newPassing(ctx, r.id, command, to)
	if err != nil {
		return mailstore.PassedReply{}, err
	}
	for {
		l, err := p.session.Get(ctx, p.need())
		if err != nil {
			return mailstore.PassedReply{}, Fault(passOp, err, false)
		}
		x, err := p.run(ctx, l)
		stale := l.Stale(ctx)
		if !p.shares { // the command may have changed the state of the connection
			p.session.Retire(l)
		}
		l.Release()
		if !stale || x.Answered || !p.shares { // only harmless commands may run twice
			return p.reply(ctx, x, Fault(passOp, err, !p.shares))
		}
	}
}

func (s *Store) newPassing(ctx context.Context, account mailbox.AccountID, command mailstore.Passed, to io.Writer) (*passing, error) {
	p := &passing{Passed: command, store: s, session: s.session(ctx, account), to: to}
	if p.session == nil {
		return nil, s.noUser(ctx)
	}
	p.names, p.shares = harmless[p.Name]
	p.Arguments = p.session.serverArguments(p.names, p.Arguments, p.UTF8)
	if (!p.shares || p.Name == "STATUS" || p.Name == "UID STORE") && !p.Selected.IsZero() {
		var err error
		p.selected, err = s.box(ctx, p.Selected, passOp)
		if err != nil {
			return nil, err
		}
	}
	if p.Name == "STATUS" && p.selected != nil && !imapclient.SameName(p.firstName(), p.selected.name) {
		p.selected = nil
	}
	p.write = s.newSideWrite(p.session, p.Selected)
	return p, nil
}

// need returns the request for the command's connection.
func (p *passing) need() connpool.Need {
	var need connpool.Need
	switch {
	case p.byUID():
		need = connpool.Need{Mailbox: p.selected.name, Near: p.selected.name}
	case p.names != patterns:
		need = p.write.need()
	}
	need.Fresh = !p.shares
	need.Lists = p.names == patterns
	return need
}

func (p *passing) command() *imapclient.Raw {
	return &imapclient.Raw{
		Command:   p.Name,
		Arguments: p.Arguments,
		To:        p.to,
		UTF8:      p.UTF8,
		Local:     func(name string) string { return p.session.clientName(toLocalName(name, p.session.delimiter)) },
	}
}

// run runs the command on a connection.
func (p *passing) run(ctx context.Context, l *connpool.Lease) (*imapclient.Raw, error) {
	x := p.command()
	if err := p.restoreReadOnly(ctx, l.Conn); err != nil {
		return x, err
	}
	if p.byUID() {
		if _, err := p.store.selectBox(ctx, p.selected, l.Conn, selectMode(p.ReadOnly)); err != nil {
			return x, err
		}
	}
	switch {
	case p.names == patterns && slices.ContainsFunc(p.Arguments, isStatusOption):
		_ = l.Do(ctx, append(p.store.beforeStatus(ctx, p.session, l.Conn, l.Selected().Name), x)...)
	case p.byUID() || p.names == patterns:
		_ = l.Do(ctx, x)
	default:
		p.write.do(ctx, l.Conn, x)
	}
	return x, imapclient.IgnoreRefusal(x.Err)
}

// firstName returns the first mailbox name among the arguments, in the server's form, or "".
func (p *passing) firstName() string {
	for _, v := range p.Arguments {
		if v.Form == imapwire.Name {
			return v.Text
		}
	}
	return ""
}

func isStatusOption(v imapwire.Value) bool {
	return v.Form == imapwire.Word && strings.EqualFold(v.Text, "STATUS")
}

// byUID reports whether the command needs the selected mailbox.
func (p *passing) byUID() bool { return p.selected != nil && strings.HasPrefix(p.Name, "UID ") }

// reply returns the result of the command.
func (p *passing) reply(ctx context.Context, x *imapclient.Raw, err error) (mailstore.PassedReply, error) {
	r := mailstore.PassedReply{Type: imap.StatusResponseTypeOK, Code: x.Code, Text: x.Text, Incomplete: x.Open}
	if refused, ok := errors.AsType[*imapclient.StatusError](x.Err); ok {
		r.Type, r.Code, r.Text = refused.Type, refused.Code, refused.Text
	}
	switch {
	case r.Code == "CAPABILITY": // Starling's own differ
		r.Code = ""
	case x.CodeArgument != "":
		r.Code += imap.ResponseCode(" " + x.CodeArgument)
	}
	if p.selected != nil {
		var written imap.UIDSet
		if p.byUID() {
			written = imap.UIDSet{{Start: 1, Stop: math.MaxUint32}}
		}
		if p.Name != "STATUS" {
			p.store.tellOthers(p.selected, written)
		}
		r.Change = p.selected.resyncFor(ctx, resyncRequest{written: written, inBacklog: p.log.isPending()})
	}
	return r, cmp.Or(x.Lost, err)
}

// serverArguments translates the mailbox names among the arguments into the server's form.
func (sess *session) serverArguments(names naming, list []imapwire.Value, utf8 bool) []imapwire.Value {
	if names == noNames {
		return list
	}
	list = slices.Clone(list)
	depth, found := 0, 0
	for i := range list {
		v := &list[i]
		switch {
		case v.Form == imapwire.Punctuation:
			depth += strings.Count(v.Text, "(") - strings.Count(v.Text, ")")
			continue
		case names == inURLs:
			v.Text = sess.serverURL(v.Text)
			continue
		case names == patterns && v.Form == imapwire.Word && strings.EqualFold(v.Text, "RETURN") && found > 1:
			return list
		case depth > 0 && (names == oneName || found == 0):
			continue // options before the name
		}
		if name, ok := imapwire.DecodeMailbox(v.Text, utf8); ok { // else the server refuses it
			*v = imapwire.Value{Form: imapwire.Name, Text: sess.serverName(sess.clientName(name))}
		}
		found++
		if names == oneName {
			return list
		}
	}
	return list
}

// serverURL translates the mailbox name in an IMAP URL (RFC 5092 §6).
func (sess *session) serverURL(text string) string {
	const scheme = "imap://"
	if len(text) < len(scheme) || !strings.EqualFold(text[:len(scheme)], scheme) {
		return text
	}
	host, path, _ := strings.Cut(text[len(scheme):], "/")
	end := strings.IndexByte(path, ';') // of the name, which "/" may follow
	if end < 0 {
		return text
	}
	name, slash := strings.CutSuffix(path[:end], "/")
	if escaped := url.PathEscape(sess.ownDelimiter()); escaped != "" { // it may have several octets
		name = strings.NewReplacer(escaped, mailbox.Delimiter, mailbox.Delimiter, escaped).Replace(name)
	}
	if slash {
		name += "/"
	}
	return text[:len(scheme)] + host + "/" + name + path[end:]
}
