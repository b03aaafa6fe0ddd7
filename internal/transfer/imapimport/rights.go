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
	"github.com/starling-mail/starling/mailbox"
)

// importRights imports the rights of other users on the folders (RFC 4314). Like flags, they are
// compared with the last run, so that changes made here stay.
func (imp *accountImport) importRights(ctx context.Context) error {
	if imp.ChangeRights == nil || imp.Options.DryRun || !imp.connection.c.Caps().Has(imap.CapACL) {
		return nil
	}
	unknown := map[string]bool{}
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
				if err := imp.mergeRights(ctx, a, unknown); err != nil {
					return err
				}
			}
		}
	}
	if len(unknown) > 0 {
		list := strings.Join(slices.Sorted(maps.Keys(unknown)), ", ")
		imp.warn("rights on mailboxes that could not be given here, because there is no such user: %s", list)
	}
	return nil
}

// mergeRights applies the changes of the rights on one folder since the last run. Rights that no
// local user can get are added to unknown.
func (imp *accountImport) mergeRights(ctx context.Context, a *imapclient.GetACL, unknown map[string]bool) error {
	r := imp.State.latest(a.Mailbox, nil)
	if r == nil {
		return nil // the folder was not imported
	}
	i := slices.IndexFunc(imp.boxes, func(info mailstore.Info) bool { return info.ID == r.box })
	if i < 0 {
		return nil
	}
	now := map[string]string{}
	for who := range r.rights {
		now[who] = "" // unless it is still listed
	}
	for _, e := range a.Entries {
		if rights := imp.rightsOf(e); rights&^mailbox.RightPost != 0 { // Cyrus lets anyone post to each mailbox
			now[e.Identifier] = rights.String()
		}
	}
	for who, rights := range now {
		known := true
		if before := r.rights[who]; rights != before {
			var err error
			added, removed := without(rights, before), without(before, rights)
			known, err = imp.ChangeRights(ctx, imp.boxes[i].Name, who, added, removed)
			if err != nil {
				return fmt.Errorf("%s: rights of %s: %w", a.Mailbox, who, err)
			}
		}
		if !known {
			unknown[fmt.Sprintf("%s (%s on %s)", who, rights, a.Mailbox)] = true
		}
		if !known || rights == "" {
			delete(now, who)
		}
	}
	if maps.Equal(now, r.rights) {
		return nil
	}
	r.rights = now
	return imp.State.note(r, stateLine{Rights: &now})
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
