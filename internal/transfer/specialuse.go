package transfer

import "github.com/emersion/go-imap/v2"

// A SpecialUse is a use of RFC 6154 §2 with the usual names of its folder, beginning with the most
// likely one.
type SpecialUse struct {
	Use   imap.MailboxAttr
	Names []string
}

// SpecialUses returns the uses whose folders have messages of their own.
func SpecialUses() []SpecialUse {
	return []SpecialUse{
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
}
