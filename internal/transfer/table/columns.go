package table

import (
	"cmp"
	"slices"
	"strings"
	"unicode"

	"golang.org/x/text/unicode/norm"

	"github.com/starling-mail/starling/internal/base/lazy"
)

// A Column is a kind of data in a list of users.
type Column int

// The columns. A list can name its users in several columns.
const (
	Login     Column = iota // login name
	Address                 // mail address
	Account                 // unclear: the name of an account, or of a person
	Here                    // login name on this server, in a list that has both
	There                   // login name on another server
	Password                // password or hash
	Hash                    // hash of a password
	HashKind                // how the column Password is hashed
	Aliases                 // further addresses
	Quota                   // largest size of the mail
	Messages                // largest number of messages
	Mailboxes               // largest number of mailboxes
	Admin                   // yes or no
	Disabled                // yes or no
	Enabled                 // yes or no
	Status                  // a word such as "active" or "suspended"
	Locked                  // yes or no; only in JSON, see findLocked
	Note                    // written by "imapd user list" for people
	columns
)

// headings has the usual headings of each column, in the form that heading returns. If several
// headings of a list are for the same column, the first one in this table counts. The languages are
// English, German, French, Spanish, Italian, Dutch, Polish and Portuguese.
var headings = [columns][]string{
	Login: strings.Fields(`username user login loginname logonname userprincipalname upn
		benutzername benutzer benutzerkennung anmeldename nutzername nutzer benutzerprinzipalname
		utilisateur nomdutilisateur nomutilisateur identifiant nomdutilisateurprincipal
		usuario nombredeusuario nombreprincipaldeusuario
		utente nomeutente nomeprincipaleutente
		gebruikersnaam gebruiker inlognaam
		uzytkownik nazwauzytkownika
		nomedeusuario nomedousuario utilizador nomedeutilizador nomedoutilizador`),
	Address: strings.Fields(`emailaddress email mail address mailaddress primaryemail primaryemailaddress primarysmtpaddress
		emailadresse mailadresse adresse
		adresseemail adressemail adresseelectronique adressedemessagerie courriel
		correoelectronico correo direcciondecorreo direcciondecorreoelectronico direccion
		indirizzoemail indirizzodipostaelettronica postaelettronica indirizzo
		emailadres mailadres adres
		adresemail adrespocztyelektronicznej
		enderecodeemail correioeletronico correioeletronico enderecodecorreioeletronico endereco`),
	Account: strings.Fields(`account mailbox postfach konto compte boiteauxlettres cuenta buzon casella postvak
		skrzynka conta caixadecorreio uid name`),
	Password: strings.Fields(`password pass pw passwd passphrase
		kennwort passwort
		motdepasse mdp
		contrasena clave
		parolachiave
		wachtwoord
		haslo
		senha palavrapasse`),
	Hash: strings.Fields(`hash passwordhash hashedpassword passwordcrypt cryptpassword
		kennworthash passworthash
		hachage hashdumotdepasse
		hashdecontrasena hashdelacontrasena
		hashpassword hashdellapassword
		wachtwoordhash
		hashhasla
		hashdasenha`),
	HashKind: {"passwordhashfunction"},
	Aliases: strings.Fields(`aliases emailaliases proxyaddresses emailaddresses otheraddresses alternativeaddresses
		aliase aliasadressen alternativeadressen
		aliassen aliasy pseudonimy alias`),
	Quota: strings.Fields(`quota storagequota quotastorage mailboxquota diskquota quotalimit storagelimit
		prohibitsendreceivequota storage limit
		speicher speicherplatz speicherlimit kontingent
		espace espacedisque stockage
		cuota almacenamiento
		spazio spaziodisco archiviazione
		opslag opslagruimte quotum
		limitmiejsca pojemnosc
		cota armazenamento espaco`),
	Messages: strings.Fields(`quotamessages messagequota quotamessagecount maxmessages messages
		nachrichten mensajes messaggi berichten wiadomosci mensagens`),
	Mailboxes: strings.Fields(`quotamailboxes mailboxes maxmailboxes`),
	Admin: strings.Fields(`admin isadmin administrator
		administrateur administrador amministratore beheerder`),
	Disabled: strings.Fields(`disabled isdisabled locked blocked suspended accountdisabled blockcredential
		gesperrt deaktiviert blockiert anmeldeinformationenblockieren
		desactive bloque suspendu
		desactivado bloqueado suspendido
		disabilitato disattivato bloccato sospeso
		uitgeschakeld geblokkeerd
		wylaczony wylaczone zablokowany zablokowane
		desativado suspenso`),
	Enabled: strings.Fields(`enabled isenabled accountenabled active isactive
		aktiv aktiviert
		actif active
		activo habilitado
		attivo abilitato
		actief ingeschakeld
		aktywny aktywne wlaczony
		ativo ativado`),
	Status: strings.Fields(`status state estado stato stan`),
	Note:   strings.Fields(`created haspassword`),
}

// KnownHeadings tells people how to name the columns of a list.
const KnownHeadings = `name the columns in the first row, for example "E-mail", "Password" and "Quota"`

// Words before or after a heading that name one of two servers. Alone they stand for the users.
var (
	thereWords = strings.Fields(`old there remote source previous from alter altes alte alt bisheriger bisheriges quelle
		ancienne ancien antiguo antigua anterior viejo vecchio vecchia precedente oude oud stary stare stara antigo antiga velho`)
	hereWords = strings.Fields(`new here local target to neuer neues neue neu ziel
		nouvelle nouveau nouvel nuevo nueva nuovo nuova nieuwe nieuw nowy nowe nowa novo nova`)
)

var (
	// remark matches a remark after a heading, such as "(MB)" or "[Required]".
	remark = lazy.Regexp(`[(\[][^)\]]*[)\]]`)
	// unitHeading matches a heading with the unit of the numbers below it, such as "Quota in MB".
	unitHeading = lazy.Regexp(`^(.+?)(?:in|en|em|w)?(?:([kmgt])(?:i?b|o)?|b|bytes?|octets|oktett?en?)$`)
)

// heading returns a text in the form of the table headings: lower case, without accents, spaces and
// punctuation.
func heading(text string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r == 'ł':
			return 'l'
		case unicode.IsLetter(r), unicode.IsDigit(r):
			return r
		}
		return -1
	}, norm.NFKD.String(strings.ToLower(text)))
}

// columnOf returns the column for a heading, with the position of the heading in its table. The
// unit is K, M, G or T for the column Quota with such numbers, and B for a number of bytes.
func columnOf(text string) (c Column, rank int, unit string, ok bool) {
	for _, word := range []string{heading(text), heading(remark().ReplaceAllString(text, ""))} {
		c, rank, ok = columnNamed(word)
		if ok {
			return c, rank, "", true
		}
		if m := unitHeading().FindStringSubmatch(word); m != nil {
			c, rank, ok = columnNamed(m[1])
			if ok && c == Quota {
				return c, rank, cmp.Or(strings.ToUpper(m[2]), "B"), true
			}
		}
	}
	return 0, 0, "", false
}

// columnNamed does the work of columnOf for a heading without a unit.
func columnNamed(word string) (c Column, rank int, ok bool) {
	if c, rank, ok := usual(word); ok {
		return c, rank, true
	}
	for i, words := range [][]string{thereWords, hereWords} {
		side := []Column{There, Here}[i]
		if slices.Contains(words, word) {
			return side, 1, true
		}
		for _, w := range words {
			rest, ok := strings.CutPrefix(word, w)
			if !ok {
				rest, ok = strings.CutSuffix(word, w)
			}
			if !ok {
				continue
			}
			switch c, _, ok := usual(rest); {
			case ok && c == Password:
				return Password, len(headings[Password]) + i, true
			case ok && c <= Account:
				return side, 0, true
			}
		}
	}
	return 0, 0, false
}

func usual(word string) (c Column, rank int, ok bool) {
	for c, words := range headings {
		if i := slices.Index(words, word); i >= 0 {
			return Column(c), i, true
		}
	}
	return 0, 0, false
}
