package imapimport

import (
	"slices"
	"strings"

	"github.com/emersion/go-imap/v2"
)

// usesOf returns the special use of each folder (RFC 6154 §2), or "" if it has none. Each use
// belongs to at most one folder. If the server does not report a use for any folder, usesOf looks
// for a well-known name. It ignores uses such as \Flagged, whose folders only show messages of
// other folders.
func usesOf(folders []folder) []imap.MailboxAttr {
	uses := make([]imap.MailboxAttr, len(folders))
	for _, known := range wellKnown {
		i := slices.IndexFunc(folders, func(f folder) bool { return f.has(known.use) })
		for _, name := range known.names {
			if i >= 0 {
				break
			}
			i = slices.IndexFunc(folders, func(f folder) bool {
				return len(f.levels) == 1 && strings.EqualFold(f.levels[0], name)
			})
		}
		if i < 0 && known.use == imap.MailboxAttrArchive {
			// Gmail has no archive folder. The archived messages are the messages in All Mail that
			// have no label.
			i = slices.IndexFunc(folders, func(f folder) bool { return f.has(imap.MailboxAttrAll) })
		}
		if i >= 0 && uses[i] == "" {
			uses[i] = known.use
		}
	}
	return uses
}

// wellKnown lists the usual names of folders for each special use, beginning with the most likely
// one.
var wellKnown = []struct {
	use   imap.MailboxAttr
	names []string
}{
	{imap.MailboxAttrSent, []string{
		"Sent", "Sent Items", "Sent Messages", "Sent Mail",
		"Gesendet", "Gesendete Objekte", "Gesendete Elemente",
		"Éléments envoyés", "Messages envoyés", "Envoyés",
		"Elementos enviados", "Enviados",
		"Posta inviata", "Inviati",
		"Verzonden items", "Verzonden",
	}},
	{imap.MailboxAttrDrafts, []string{
		"Drafts", "Draft", "Entwürfe", "Brouillons", "Borradores", "Bozze", "Concepten", "Rascunhos",
	}},
	{imap.MailboxAttrTrash, []string{
		"Trash", "Deleted Items", "Deleted Messages", "Deleted",
		"Papierkorb", "Gelöscht", "Gelöschte Objekte", "Gelöschte Elemente",
		"Corbeille", "Éléments supprimés",
		"Papelera", "Elementos eliminados",
		"Cestino", "Posta eliminata",
		"Prullenbak", "Verwijderde items",
		"Lixeira",
	}},
	{imap.MailboxAttrJunk, []string{
		"Junk", "Spam", "Junk E-mail", "Junk Email", "Junk Mail", "Bulk Mail",
		"Junk-E-Mail", "Spamverdacht",
		"Courrier indésirable", "Indésirables", "Pourriel",
		"Correo no deseado", "Posta indesiderata", "Ongewenste e-mail",
	}},
	{imap.MailboxAttrArchive, []string{"Archive", "Archives", "Archiv", "Archivo", "Archivio", "Archief"}},
}
