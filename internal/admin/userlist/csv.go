package userlist

import (
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/transfer/table"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/quota"
)

// nameColumns are the columns for the name of a user, beginning with the best one.
var nameColumns = []table.Column{table.Login, table.Address, table.Here, table.Account}

// totals are the words with which spreadsheets label a row of sums.
var totals = []string{
	"total", "totals", "grand total", "subtotal", "sum",
	"summe", "gesamt", "gesamtsumme", "ergebnis", "gesamtergebnis", "zwischensumme",
	"somme", "total général",
	"total general", "suma", "soma", "total geral",
	"totale", "totale complessivo",
	"totaal", "eindtotaal",
	"razem", "suma końcowa",
}

// readRows reads a list with headings.
func (l *reading) readRows(list *table.List) {
	l.verbatim = isJSONExport(list)
	l.Typed = !l.verbatim && !isExport(list)
	name, _ := list.First(nameColumns...)
	l.Ignored = list.Unused(name, table.Password, table.Hash, table.HashKind, table.Aliases,
		table.Quota, table.Messages, table.Mailboxes,
		table.Admin, table.Disabled, table.Enabled, table.Status, table.Locked)
	for _, name := range l.Ignored {
		if strings.HasPrefix(strings.ToLower(name), "allow_") {
			err := fmt.Errorf("the column %s would limit the users to networks, "+
				"but is understood only in a passwd-file that serves as a login source", name)
			l.add(list.HeaderLine(), auth.ListedUser{}, err)
			return
		}
	}
	for row := range list.Rows() {
		var u auth.ListedUser
		err := row.Err
		if err == nil {
			u, err = l.row(list, row)
		}
		l.add(row.Line, u, err)
		if l.tooLarge != nil {
			return
		}
	}
}

// row returns the user that a row describes. An empty cell leaves its field unset.
func (l *reading) row(list *table.List, row table.Row) (u auth.ListedUser, err error) {
	cell := func(columns ...table.Column) string {
		f, cellErr := row.Cell(columns...)
		if err == nil {
			err = cellErr
		}
		return strings.TrimSpace(f.Text)
	}
	text := func(columns ...table.Column) string { return withoutNull(cell(columns...)) }
	u.Name = l.name(text(nameColumns...))
	hash := cell(table.Hash)
	nullHash := auth.IsMissingPassword(hash)
	if nullHash {
		hash = ""
	}
	kind := text(table.HashKind)
	aliases := text(table.Aliases)
	storage := limitText(cell(table.Quota))
	messages := limitText(cell(table.Messages))
	mailboxes := limitText(cell(table.Mailboxes))
	isAdmin := text(table.Admin)
	disabled := text(table.Disabled)
	enabled := text(table.Enabled)
	status := text(table.Status)
	locked := text(table.Locked)
	if err != nil {
		return u, err
	}
	password, err := row.Password()
	nullPassword := !l.o.Literal && (auth.IsMissingPassword(password) || strings.EqualFold(password, "null"))
	if nullPassword {
		password = ""
	}
	namedTotal := slices.Contains(totals, strings.ToLower(strings.TrimRight(u.Name, " :")))
	onlyDigits := strings.Trim(password, "0123456789") == ""
	switch {
	case err != nil:
		return u, err
	case namedTotal && hash == "" && isAdmin == "" && onlyDigits:
		return u, fmt.Errorf("%q looks like the sum of a spreadsheet: delete this row, or write the user's name with its domain", u.Name)
	case hash != "" && password != "":
		return u, errors.New("both a hash and a password: delete one of them")
	case hash != "":
		u.Secret, err = l.hash(hash)
	case password != "":
		u.Secret, err = l.password(password, kind)
	case l.o.Source: // a lookup leaves an empty password to the backend, but rejects NULL, as in SQL
		u.NullPassword = nullPassword || nullHash
	}
	if err != nil {
		return u, err
	}
	isLocked, err := truth("locked", locked)
	if err != nil {
		return u, err
	}
	if isLocked != nil && *isLocked && !u.Secret.Locked() {
		u.Secret = u.Secret.Lock()
	}
	if l.o.Source && u.Secret.Locked() { // as in a passwd-file
		u.Secret = u.Secret.Unlock()
		u.Restrictions.NoLogin = true
		u.Barred = u.Secret == auth.Secret{}
	}
	if l.verbatim {
		u.Aliases = strings.Fields(aliases)
	} else {
		u.Aliases = splitAliases(aliases)
	}
	if u.Quota, err = parseLimits(storage, list.Unit, messages, mailboxes); err != nil {
		return u, err
	}
	if u.Admin, err = truth("admin", isAdmin); err != nil {
		return u, err
	}
	u.Disabled, err = isDisabled(disabled)
	if err != nil || u.Disabled != nil {
		return u, err
	}
	on, err := truth("enabled", enabled)
	if on == nil && err == nil {
		on, _ = truth("status", status) // other words say nothing about logins
	}
	if on != nil {
		u.Disabled = new(!*on)
	}
	return u, err
}

// hashKindSchemes has the scheme for each kind of hash in lists for Google's upload.
var hashKindSchemes = map[string]string{"md5": "PLAIN-MD5", "sha-1": "SHA.HEX", "sha1": "SHA.HEX"}

// password reads a cell of the column "password". Its text is a hash if it looks like one, or if
// Options.Scheme or hashKind is set. Otherwise, and always with Options.Literal, it is the password
// itself.
func (l *reading) password(text, hashKind string) (auth.Secret, error) {
	switch {
	case l.o.Literal:
	case auth.IsLockMark(text):
		return auth.Secret{}, l.lockMarkError()
	case l.o.Scheme != "" || auth.LooksHashed(text) || auth.LooksLocked(text):
		return l.hash(text)
	case hashKind != "":
		scheme, ok := hashKindSchemes[strings.ToLower(hashKind)]
		if !ok {
			return auth.Secret{}, fmt.Errorf("the column for the kind of hash has %q, but the password is no such hash", hashKind)
		}
		return auth.ParseStored(text, scheme)
	}
	return auth.Secret{Password: text}, nil
}

func (l *reading) lockMarkError() error {
	text := "the password looks like a lock: use the column disabled"
	if !l.o.Source {
		text += ", or --literal if it is the password"
	}
	return errors.New(text)
}

// withoutNull returns "" for the mark of a missing value, and otherwise the text.
func withoutNull(text string) string {
	if auth.IsNull(text) {
		return ""
	}
	return text
}

// limitText is withoutNull for a limit, where "None" means that there is none.
func limitText(text string) string {
	if text == "None" {
		return text
	}
	return withoutNull(text)
}

// parseLimits reads the cells with an account's own limits. A limit whose cell is empty stays as it
// is. parseLimits returns nil if all cells are empty.
func parseLimits(storage, unit, messages, mailboxes string) (*mailbox.QuotaLimits, error) {
	l := unlisted
	var err error
	if storage != "" {
		l.Storage, err = parseStorage(storage, unit)
	}
	if messages != "" && err == nil {
		l.Messages, err = parseCount("quota messages", messages)
	}
	if mailboxes != "" && err == nil {
		l.Mailboxes, err = parseCount("quota mailboxes", mailboxes)
		l.Mailboxes = max(l.Mailboxes, 0) // 0 means no limit here
	}
	if l == unlisted || err != nil {
		return nil, err
	}
	return &l, nil
}

var (
	yes = strings.Fields(`1 true t yes y on x ja wahr oui vrai si sí verdadero vero waar tak prawda sim verdadeiro`)
	no  = strings.Fields(`0 false f no n off - nein falsch non faux falso nee onwaar nie fałsz não nao`)
	// These words name the state of an account, and mean the same in each column.
	active   = strings.Fields(`active enabled aktiv actif activo attivo actief aktywny aktywne ativo`)
	inactive = strings.Fields(`inactive disabled suspended blocked locked deleted deactivated expired archived
		inaktiv gesperrt deaktiviert gelöscht abgelaufen archiviert inactif suspendu
		inactivo suspendido inattivo sospeso inactief nieaktywny nieaktywne inativo suspenso`)
)

// truth reads a cell with yes or no. It returns nil if the cell is empty.
func truth(column, text string) (*bool, error) {
	text = strings.ToLower(text)
	switch {
	case text == "":
		return nil, nil
	case slices.Contains(yes, text), slices.Contains(active, text):
		return new(true), nil
	case slices.Contains(no, text), slices.Contains(inactive, text):
		return new(false), nil
	}
	return nil, fmt.Errorf("column %q: write yes or no", column)
}

// isDisabled reads a cell of the column "disabled", in which the word "disabled" means yes.
func isDisabled(text string) (*bool, error) {
	text = strings.ToLower(text)
	switch {
	case slices.Contains(inactive, text):
		return new(true), nil
	case slices.Contains(active, text):
		return new(false), nil
	}
	return truth("disabled", text)
}

// WriteCSV writes users as CSV with a header. Read returns the same users. A name that a spreadsheet
// would take for a formula, or Read for a comment or a list, gets a leading apostrophe.
func WriteCSV(w io.Writer, users []auth.ListedUser) error {
	out := csv.NewWriter(w) // Error returns the errors of Write
	out.Write(csvHeader)
	for _, u := range users {
		marked := make([]string, len(u.Aliases))
		for i, alias := range u.Aliases {
			marked[i] = mark(alias)
		}
		aliases := strings.Join(marked, " ")
		storage, messages, mailboxes := FormatLimits(u.Quota)
		isAdmin, disabled := formatTruth(u.Admin), formatTruth(u.Disabled)
		out.Write([]string{mark(u.Name), u.Secret.Hash, aliases, storage, messages, isAdmin, disabled, mailboxes})
	}
	out.Flush()
	return out.Error()
}

// FormatLimits formats an account's own limits for the columns of a list. Without such limits, the
// texts are empty.
func FormatLimits(l *mailbox.QuotaLimits) (storage, messages, mailboxes string) {
	if l == nil {
		return "", "", ""
	}
	storage, messages = quota.FormatLimits(*l)
	if storage[len(storage)-1] <= '9' {
		storage += "B"
	}
	if l.Messages == 0 {
		messages = noMessages
	}
	return storage, messages, quota.FormatMailboxes(l.Mailboxes)
}

func formatTruth(b *bool) string {
	switch {
	case b == nil:
		return ""
	case *b:
		return "yes"
	}
	return "no"
}
