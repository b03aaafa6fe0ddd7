package table

import (
	"bytes"
	"strings"
	"testing"

	"github.com/xuri/excelize/v2"
)

// TestHeadings checks the columns of a list in many languages.
func TestHeadings(t *testing.T) {
	for header, want := range map[string][]Column{
		"Username;Password;Aliases;Quota":                            {Login, Password, Aliases, Quota},
		"E-Mail-Adresse;Kennwort;Alias;Speicherplatz (MB);Aktiv":     {Address, Password, Aliases, Quota, Enabled},
		"Adresse e-mail;Mot de passe;Alias;Quota (Mo);Désactivé":     {Address, Password, Aliases, Quota, Disabled},
		"Correo electrónico;Contraseña;Alias;Cuota;Bloqueado":        {Address, Password, Aliases, Quota, Disabled},
		"Indirizzo e-mail;Password;Alias;Spazio;Amministratore":      {Address, Password, Aliases, Quota, Admin},
		"E-mailadres;Wachtwoord;Aliassen;Opslag;Beheerder":           {Address, Password, -1, Quota, Admin},
		"Adres e-mail;Hasło;Aliasy;Limit;Zablokowany":                {Address, Password, Aliases, Quota, Disabled},
		"Endereço de e-mail;Palavra-passe;Alias;Quota;Ativo":         {Address, Password, Aliases, Quota, Enabled},
		"Nome de usuário;Senha;Cota":                                 {Login, Password, Quota},
		"User here;User there;Password":                              {Here, There, Password},
		"Neuer Benutzername;Alter Benutzername;Altes Passwort":       {Here, There, Password},
		"Nouveau compte;Ancien compte;Mot de passe":                  {Here, There, Password},
		"UserPrincipalName,DisplayName,BlockCredential":              {Login, -1, Disabled},
		"PrimarySmtpAddress,EmailAddresses,ProhibitSendReceiveQuota": {Address, Aliases, Quota},
	} {
		l, err := Read(strings.NewReader(header + "\nx\n"))
		if err != nil || !l.HasHeader() {
			t.Errorf("%s: %v", header, err)
			continue
		}
		for i, c := range want {
			if c >= 0 && l.at[c] != i {
				t.Errorf("%s: the heading %q was not recognised", header, l.header[i].Text)
			}
		}
	}
}

// TestWorkbook reads the first sheet with a header.
func TestWorkbook(t *testing.T) {
	f := excelize.NewFile()
	defer f.Close()
	if _, err := f.NewSheet("Users"); err != nil {
		t.Fatal(err)
	}
	for cell, value := range map[string]any{"A1": "Move", "A3": "E-Mail", "B3": "Password", "C3": "Quota (MB)", "A5": "ada@example.org", "B5": "s3cret", "C5": 10000} {
		if err := f.SetCellValue("Users", cell, value); err != nil {
			t.Fatal(err)
		}
	}
	style, err := f.NewStyle(&excelize.Style{NumFmt: 4}) // shown as 10,000.00
	if err == nil {
		err = f.SetCellStyle("Users", "C5", "C5", style)
	}
	var b bytes.Buffer
	if err == nil {
		_, err = f.WriteTo(&b)
	}
	if err != nil {
		t.Fatal(err)
	}
	l, err := Read(&b)
	if err != nil || !l.HasHeader() || !l.FirstRow() {
		t.Fatalf("%+v %v", l, err)
	}
	for row := range l.Rows() {
		address, _ := row.Cell(Address)
		password, err := row.Password()
		storage, _ := row.Cell(Quota)
		if row.Line != 5 || address.Text != "ada@example.org" || password != "s3cret" || storage.Text != "10000" || l.Unit != "M" || err != nil {
			t.Errorf("%+v %v", row.fields, err)
		}
		return
	}
	t.Error("no rows")
}
