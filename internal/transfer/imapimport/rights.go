package imapimport

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/transfer"
	"github.com/starling-mail/starling/mailbox"
)

// importRights imports the rights of other users on the folders (RFC 4314). Like flags, they are
// compared with the last run, so that changes made here stay.
func (imp *accountImport) importRights(ctx context.Context) error {
	if imp.ChangeRights == nil || imp.Options.DryRun || !imp.connection.c.Caps().Has(imap.CapACL) {
		return nil
	}
	for some := range slices.Chunk(imp.folders, atOnce) {
		var asked []*imapclient.GetACL
		err := imp.connection.run(ctx, fewAttempts, func(c *imapclient.Conn) (err error) {
			asked, err = askRights(ctx, c, some)
			return err
		})
		if err != nil {
			return err
		}
		for _, a := range asked {
			if a.Err == nil {
				if err := imp.mergeRights(ctx, a); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// mergeRights applies the changes of the rights on one folder since the last run, and warns of the rights
// that it leaves out.
func (imp *accountImport) mergeRights(ctx context.Context, a *imapclient.GetACL) error {
	r := imp.State.latest(a.Mailbox, nil)
	if r == nil {
		return nil // the folder was not imported
	}
	i := slices.IndexFunc(imp.boxes, func(info mailstore.Info) bool { return info.ID == r.box })
	if i < 0 {
		return nil
	}
	box := imp.boxes[i].Name
	grants, leftOut := transfer.NarrowRights(imp.entriesOf(a))
	wanted := map[string]mailbox.Rights{}
	for _, g := range grants {
		if g.Rights != mailbox.RightPost { // Cyrus lets anyone post to each mailbox
			wanted[g.Who] |= g.Rights
		}
	}

	// Removals come first, because two identifiers may stand for the same user or group.
	applied := map[string]mailbox.Rights{}
	for who, letters := range r.rights {
		before, _ := mailbox.ParseRights(letters) // an earlier run has written them
		applied[who] = before & wanted[who]
		if applied[who] == before || imp.isOwner(who) {
			continue
		}
		_, err := imp.ChangeRights(ctx, box, who, 0, before&^wanted[who])
		if err != nil {
			return fmt.Errorf("%s: rights of %s: %w", a.Mailbox, who, err)
		}
	}
	for _, who := range slices.Sorted(maps.Keys(wanted)) {
		added := wanted[who] &^ applied[who]
		if added == 0 {
			continue
		}
		refusal, err := imp.ChangeRights(ctx, box, who, added, 0)
		if err != nil {
			return fmt.Errorf("%s: rights of %s: %w", a.Mailbox, who, err)
		}
		if refusal != "" {
			leftOut = append(leftOut, fmt.Sprintf("%s of %s (%s)", added, who, refusal))
			continue
		}
		applied[who] = wanted[who]
	}
	if len(leftOut) > 0 {
		imp.warn("%s: %s", a.Mailbox, transfer.LeftOutRights(leftOut))
	}
	err := imp.noteRights(r, applied)
	if err != nil || imp.FurtherRights == nil {
		return err
	}

	// An import of files may have given them before the server has revoked them. But so may the owner, here.
	further, err := imp.FurtherRights(ctx, box, wanted)
	if len(further) > 0 {
		const format = `%s: these rights stay, although this import does not give them: %s. To revoke them, use "imapd acl delete"`
		imp.warn(format, a.Mailbox, strings.Join(further, ", "))
	}
	return err
}

// noteRights records the rights that this run and earlier ones have given on a folder.
func (imp *accountImport) noteRights(r *record, applied map[string]mailbox.Rights) error {
	letters := map[string]string{}
	for who, rights := range applied {
		if rights != 0 {
			letters[who] = rights.String()
		}
	}
	if maps.Equal(letters, r.rights) {
		return nil
	}
	r.rights = letters
	return imp.State.note(r, stateLine{Rights: &letters})
}

// entriesOf returns the entries of an ACL that concern other users.
func (imp *accountImport) entriesOf(a *imapclient.GetACL) (entries []transfer.ACLEntry) {
	for _, e := range a.Entries {
		rights := imp.rightsOf(e)
		isCyrusDefault := e.Identifier == mailbox.Anyone && rights == mailbox.RightPost
		if !isCyrusDefault && !imp.isOwner(e.Identifier) {
			entries = append(entries, transfer.NewACLEntry(e.Identifier, rights))
		}
	}
	return entries
}

// isOwner reports whether an identifier is the owner's. It may be negative or global.
func (imp *accountImport) isOwner(identifier string) bool {
	name := strings.TrimPrefix(strings.TrimPrefix(identifier, "-"), "#")
	return name == "owner" || name == imp.Owner
}

// rightsOf returns the rights of an entry. Servers that know the letters of RFC 4314 send c and d
// only for old clients.
func (imp *accountImport) rightsOf(e imapclient.ACLEntry) (all mailbox.Rights) {
	modern := false
	for name := range imp.connection.c.Caps() {
		modern = modern || strings.HasPrefix(string(name), "RIGHTS=")
	}
	for _, letter := range e.Rights {
		if modern && (letter == 'c' || letter == 'd') {
			continue
		}
		if r, err := mailbox.ParseRights(string(letter)); err == nil {
			all |= r
		}
	}
	return all
}

// without returns the letters of a that are not in b.
func without(a, b string) string {
	return strings.Map(func(r rune) rune {
		if strings.ContainsRune(b, r) {
			return -1
		}
		return r
	}, a)
}
