package imapserver

import (
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// metadataCommands runs the commands of RFC 5464.
type metadataCommands struct {
	client  caller
	current *commandState
	dec     *imapwire.Decoder
	enc     *imapwire.Encoder
	needed  mailbox.Rights // on another user's mailbox in the arguments
	user    *connUser
	access  access

	store   Store
	contact string // Options.Contact
}

func (c *conn) metadata() metadataCommands {
	return metadataCommands{
		client:  c,
		current: &c.commandState,
		dec:     &c.dec,
		enc:     &c.enc,
		needed:  c.needed,
		user:    &c.user,
		access:  c.access(),
		store:   c.srv.opts.Store,
		contact: c.srv.opts.Contact,
	}
}

// getMetadata is GETMETADATA (RFC 5464 §4.2).
func (cmd metadataCommands) getMetadata() error {
	args, err := cmd.dec.GetMetadata()
	if err != nil {
		return err
	}
	info, err := cmd.annotated(args.Mailbox)
	if err != nil {
		return err
	}
	all, err := cmd.access.annotations(info.Account)
	if err != nil {
		return err
	}
	entries := entriesOf(all, &info, cmd.contact)
	var found []imapwire.Entry
	longest := 0
	answered := make(map[string]bool) // entries may match several requested names
	for _, name := range args.Entries {
		for _, e := range entries {
			if !within(e.Name, name, args.Depth) || answered[e.Name] {
				continue
			}
			answered[e.Name] = true
			if args.MaxSize >= 0 && int64(len(e.Value)) > args.MaxSize {
				longest = max(longest, len(e.Value))
				continue
			}
			found = append(found, e)
		}
		if args.Depth == 0 && !answered[name] {
			answered[name] = true
			found = append(found, imapwire.Entry{Name: name})
		}
	}
	if len(found) > 0 {
		cmd.enc.Metadata(info.Name, found)
	}
	if longest > 0 {
		enc := cmd.enc
		cmd.current.reply = func(tag string) {
			code := imap.ResponseCode("METADATA LONGENTRIES " + strconv.Itoa(longest))
			enc.Status(tag, imap.StatusResponseTypeOK, code, "GETMETADATA completed")
		}
	}
	return nil
}

// within reports whether an entry is the one with the given name, or up to depth levels below it. A
// negative depth means all levels.
func within(entry, name string, depth int) bool {
	below, ok := strings.CutPrefix(entry, name+"/")
	return entry == name || ok && (depth < 0 || strings.Count(below, "/") < depth)
}

// annotated finds the mailbox in the arguments of a command, and checks that the user may use its
// annotations. Without a name, the result has only the user's account, which has the annotations of
// the server.
func (cmd metadataCommands) annotated(name string) (mailstore.Info, error) {
	if name == "" {
		return mailstore.Info{Account: cmd.user.Account}, nil
	}
	info, err := cmd.access.lookupWith(name, cmd.needed)
	if err == nil && !annotates(cmd.access.rightsOn(&info)) {
		err = no(imap.ResponseCodeNoPerm, "you may not use the annotations of this mailbox")
	}
	return info, err
}

// annotates reports whether a user with these rights on a mailbox may use its annotations (RFC 5464
// §3.3).
func annotates(r mailbox.Rights) bool {
	const anyOf = mailbox.RightRead | mailbox.RightSeen | mailbox.RightWrite | mailbox.RightInsert | mailbox.RightPost
	return r.Has(mailbox.RightLookup) && r&anyOf != 0
}

// annotations returns the annotations of an account that the user can see.
func (ac access) annotations(account mailbox.AccountID) ([]mailbox.Annotation, error) {
	all, err := ac.store.Annotations(ac.client.ctx(), account)
	isHidden := func(a mailbox.Annotation) bool { return a.IsSieve() || !a.User.IsZero() && a.User != ac.user.Account }
	return slices.DeleteFunc(all, isHidden), err
}

// entriesOf returns the entries of one mailbox, sorted by name. If info is zero, these are the
// entries of the server: the user's own ones, and the contact of the administrators.
func entriesOf(all []mailbox.Annotation, info *mailstore.Info, contact string) (entries []imapwire.Entry) {
	for _, a := range all {
		if a.Mailbox == info.ID {
			entries = append(entries, imapwire.Entry{Name: a.Name, Value: a.Value})
		}
	}
	if len(info.SpecialUse) > 0 { // RFC 6154 §4
		uses := make([]string, len(info.SpecialUse))
		for i, u := range info.SpecialUse {
			uses[i] = string(u)
		}
		entries = append(entries, imapwire.Entry{Name: mailbox.UseAnnotation, Value: []byte(strings.Join(uses, " "))})
	}
	if info.ID.IsZero() && contact != "" {
		entries = append(entries, imapwire.Entry{Name: "/shared/admin", Value: []byte(contact)})
	}
	slices.SortFunc(entries, func(a, b imapwire.Entry) int { return strings.Compare(a.Name, b.Name) })
	return entries
}

// A metadataLister writes the METADATA responses of one LIST (RFC 9590).
type metadataLister struct {
	names []string // of the entries
	// accounts has the annotations of the accounts whose mailboxes were listed.
	accounts map[mailbox.AccountID][]mailbox.Annotation
}

// list writes the METADATA response that follows the LIST response of a mailbox, unless the user may
// not use its annotations.
func (l *metadataLister) list(enc *imapwire.Encoder, ac access, info *mailstore.Info) error {
	if !annotates(ac.rightsOn(info)) {
		return nil
	}
	all, ok := l.accounts[info.Account]
	if !ok {
		var err error
		all, err = ac.annotations(info.Account)
		if err != nil {
			return err
		}
		l.accounts[info.Account] = all
	}
	entries := entriesOf(all, info, "")
	wanted := make([]imapwire.Entry, len(l.names))
	for i, name := range l.names {
		wanted[i] = imapwire.Entry{Name: name}
		for _, e := range entries {
			if e.Name == name {
				wanted[i] = e
			}
		}
	}
	enc.Metadata(info.Name, wanted)
	return nil
}

// setMetadata is SETMETADATA (RFC 5464 §4.3).
func (cmd metadataCommands) setMetadata() error {
	args, err := cmd.dec.SetMetadata()
	if big, ok := errors.AsType[*imapwire.TooBigError](err); ok && big.What == "literal" {
		return no(imap.ResponseCode("METADATA MAXSIZE "+strconv.FormatInt(big.Limit, 10)), "the value is too long")
	}
	if err != nil {
		return err
	}
	info, err := cmd.annotated(args.Mailbox)
	if err != nil {
		return err
	}
	if args.Mailbox != "" {
		if i := slices.IndexFunc(args.Entries, func(e imapwire.Entry) bool { return e.Name == mailbox.UseAnnotation }); i >= 0 {
			if cmd.access.foreign(&info) {
				return no(imap.ResponseCodeNoPerm, "only the owner of a mailbox can change its special uses")
			}
			if len(args.Entries) > 1 { // the store cannot change both in one transaction
				return no(imap.ResponseCodeCannot, "set "+mailbox.UseAnnotation+" with a command of its own")
			}
			err := cmd.store.SetSpecialUse(cmd.client.ctx(), info.ID, parseUse(args.Entries[i].Value))
			if mailbox.KindOf(err) == mailbox.Cannot {
				return no("USEATTR", "this special use is not available") // RFC 6154 §4
			}
			return err
		}
	}
	changes := make([]mailbox.Annotation, len(args.Entries))
	for i, e := range args.Entries {
		changes[i] = mailbox.Annotation{Mailbox: info.ID, Name: e.Name, Value: e.Value}
		switch {
		case strings.HasPrefix(e.Name, "/private/"):
			changes[i].User = cmd.user.Account
		case args.Mailbox == "":
			return no(imap.ResponseCodeNoPerm, "shared entries of the server are set in its configuration")
		case !cmd.access.rightsOn(&info).Has(mailbox.RightWrite):
			return no(imap.ResponseCodeNoPerm, "you may change only private entries of this mailbox")
		}
	}
	err = cmd.store.Annotate(cmd.client.ctx(), info.Account, changes)
	if e, ok := errors.AsType[*mailbox.Error](err); ok && e.Kind == mailbox.Limit {
		return no("METADATA TOOMANY", e.Text)
	}
	return err
}

// parseUse parses the value of mailbox.UseAnnotation.
func parseUse(value []byte) (use []imap.MailboxAttr) {
	for attr := range strings.FieldsSeq(string(value)) {
		use = append(use, imap.MailboxAttr(attr))
	}
	return use
}
