package transfer

import (
	"encoding/csv"
	"mime"
	"slices"
	"strings"

	"github.com/emersion/go-imap/v2"
)

// gmailLabels lists the labels that mean a flag, in lower case and in the languages of Gmail. They
// appear in exports of Google Takeout. Other labels are not converted, but stay in the message's
// header.
var gmailLabels = []struct {
	flag   imap.Flag // empty: the message is unread
	labels []string
}{
	{"", []string{
		"unread", "ungelesen", "non lus", "non lu", "no leídos", "no leído", "sin leer", "da leggere",
		"non letti", "não lidos", "não lidas", "não lida", "ongelezen", "nieprzeczytane", "olästa",
		"oläst", "ulæste", "ulæst", "uleste", "ulest", "lukemattomat", "lukematon", "no llegits",
		"nepřečtené", "olvasatlan", "necitite", "okunmamış", "непрочитанные", "непрочитані",
		"未読", "未读", "未讀", "읽지않음", "읽지 않음", "μη αναγνωσμένα",
	}},
	{imap.FlagFlagged, []string{
		"starred", "markiert", "suivis", "messages suivis", "destacados", "speciali", "com estrela",
		"marcados com estrela", "met ster", "oznaczone gwiazdką", "stjärnmärkta", "stjärnmärkt",
		"stjernemarkerede", "stjernemarkeret", "stjernemerket", "tähdellä merkityt", "destacats",
		"s hvězdičkou", "csillagozott", "cu stea", "yıldızlı", "помеченные", "із зірочкою",
		"スター付き", "已加星标", "已加星號", "별표편지함", "με αστέρι",
	}},
	{imap.FlagDraft, []string{
		"drafts", "draft", "entwürfe", "brouillons", "borradores", "bozze", "rascunhos", "concepten",
		"wersje robocze", "utkast", "kladder", "luonnokset", "esborranys", "koncepty", "piszkozatok",
		"mesaje nefinalizate", "taslaklar", "черновики", "чернетки", "下書き", "草稿", "임시보관함", "πρόχειρα",
	}},
}

// gmailFlags returns the flags for the value of X-Gmail-Labels. A message without the label
// "unread" has been read.
func gmailFlags(value string) []imap.Flag {
	if text, err := new(mime.WordDecoder).DecodeHeader(value); err == nil {
		value = text
	}
	r := csv.NewReader(strings.NewReader(value))
	r.LazyQuotes, r.TrimLeadingSpace = true, true
	labels, err := r.Read()
	if err != nil {
		return nil
	}
	seen := true
	var flags []imap.Flag
	for _, label := range labels {
		label = strings.ToLower(strings.TrimSpace(label))
		for _, l := range gmailLabels {
			switch {
			case !slices.Contains(l.labels, label):
			case l.flag == "":
				seen = false
			default:
				flags = append(flags, l.flag)
			}
		}
	}
	if seen {
		flags = append(flags, imap.FlagSeen)
	}
	return flags
}
