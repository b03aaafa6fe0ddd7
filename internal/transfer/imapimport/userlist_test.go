package imapimport

import (
	"slices"
	"strings"
	"testing"
	"unicode/utf16"
)

func TestReadUsers(t *testing.T) {
	ada := User{Line: 1, Here: "ada@example.org", There: "ada", Password: "s3cret"}
	at := func(line int, u User) User { u.Line = line; return u }
	for name, c := range map[string]struct {
		text   string
		master bool
		want   []User
	}{
		"semicolons":                  {text: "ada@example.org;ada;s3cret\n", want: []User{ada}},
		"commas":                      {text: "ada@example.org,ada,s3cret", want: []User{ada}},
		"tabs":                        {text: "ada@example.org\tada\ts3cret\r\n", want: []User{ada}},
		"byte-order mark":             {text: "\ufeffada@example.org;ada;s3cret\r\n", want: []User{ada}},
		"UTF-16":                      {text: utf16LE("ada@example.org\tada\ts3cret\r\n"), want: []User{ada}},
		"old Macs' line ends":         {text: "#\rada@example.org;ada;s3cret\r", want: []User{at(2, ada)}},
		"header":                      {text: "User here;User there;Password\nada@example.org;ada;s3cret\n", want: []User{at(2, ada)}},
		"a title in several cells":    {text: "Users of example.org;March\nUser here;User there;Password\nada@example.org;ada;s3cret\n", want: []User{at(3, ada)}},
		"a title above one column":    {text: "Our users\nuser\nada\n", master: true, want: []User{{3, "ada", "ada", ""}}},
		"empty rows and comments":     {text: "# moved on Friday\n\n;;\n\"\";\"\";\"\"\nada@example.org;ada;s3cret;;;\n \n", want: []User{at(5, ada)}},
		"columns in another order":    {text: "User here;Password;User there\nada@example.org;s3cret;ada\n", want: []User{at(2, ada)}},
		"headings in German":          {text: "Abteilung;Login alt;Altes Passwort;E-Mail\nIT;ada;s3cret;ada@example.org\n", want: []User{at(2, ada)}},
		"address and login name":      {text: "Benutzername;E-Mail;Kennwort\nada;ada@example.org;s3cret\n", want: []User{at(2, ada)}},
		"a name that is no login":     {text: "Name;E-Mail;Password\nAda L.;ada;s3cret\n", want: []User{{2, "ada", "ada", "s3cret"}}},
		"spaces around names":         {text: " ada@example.org ; ada ;s3cret\n", want: []User{ada}},
		"the same name there":         {text: "ada;s3cret\n", want: []User{{1, "ada", "ada", "s3cret"}}},
		"no name there":               {text: "ada;;s3cret\nbob;robert;x", want: []User{{1, "ada", "ada", "s3cret"}, {2, "bob", "robert", "x"}}},
		"delimiters in passwords":     {text: "ada;ada;a,b\nbob;bob;a,b\n", want: []User{{1, "ada", "ada", "a,b"}, {2, "bob", "bob", "a,b"}}},
		"quotes":                      {text: `ada;"ada";"a;""b"" "` + "\nbob;bob;b\"c\"\n", want: []User{{1, "ada", "ada", `a;"b" `}, {2, "bob", "bob", `b"c"`}}},
		"# in a password":             {text: "ada;ada;#1\n", want: []User{{1, "ada", "ada", "#1"}}},
		"master user":                 {text: "ada\nbob\n", master: true, want: []User{{1, "ada", "ada", ""}, {2, "bob", "bob", ""}}},
		"only one known heading":      {text: "Display name,User principal name\nAda,ada@example.org\n", master: true, want: []User{{2, "ada@example.org", "ada@example.org", ""}}},
		"a user named like a heading": {text: "mail;s3cret\nbob;b@b\n", want: []User{{1, "mail", "mail", "s3cret"}, {2, "bob", "bob", "b@b"}}},
		"master user, other names":    {text: "ada;ada.l\nbob;\n", master: true, want: []User{{1, "ada", "ada.l", ""}, {2, "bob", "bob", ""}}},
		"master user, old passwords":  {text: "ada;ada.l;s3cret\n", master: true, want: []User{{1, "ada", "ada.l", ""}}},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := ReadUsers(strings.NewReader(c.text), c.master)
			if err != nil || !slices.Equal(got, c.want) {
				t.Errorf("%+v, %v; want %+v", got, err, c.want)
			}
		})
	}
}

// TestWrongUserList checks that the error names each invalid line and the reason.
func TestWrongUserList(t *testing.T) {
	good := "ada;ada;s3cret\nbob;bob;s3cret\n"
	for text, want := range map[string][]string{
		"": {"no users"},
		"user;user there;password\nada;ada;\nbob;bob;****\n#N/A;eve;x\n": {"line 2: password missing", "line 3: password missing", "line 4: #N/A in place of a value"},
		"ada@example.org;ada;\nbob@example.org;bob;\n":                   {"line 1: password missing in the last column", "line 2: password missing in the last column"},
		"ada;ada;x\nuser;user there;password\n":                          {"the row with the headings must be the first one"},
		"ada@example.org;x\nuser;password\nbob;y\n":                      {"the row with the headings must be the first one"},
		"user here;user there\nada;ada\n":                                {"no heading for passwords"},
		"user;password\n":                                                {"no users"},
		good + "eve;eve\n":                                               {"line 3: password missing"},
		good + "eve\n\nkim;kim;\n":                                       {"line 3: password missing", "line 5: password missing"},
		good + "eve;eve;a;b\n":                                           {"line 3: 4 columns, but other lines have 3"},
		good + "eve;eve;\"ab\n":                                          {"line 3: closing quote missing"},
		good + "eve;eve;\"a\"b\n":                                        {"line 3: text after a quoted field"},
		good + "eve;eve; x\n":                                            {"line 3: the password begins or ends with a space"},
		good + "J\xf6rg;j;x\n":                                           {"line 3: not UTF-8"},
		good + ";eve;x\n":                                                {"line 3: user missing"},
		good + "# again\nada;ada;other\n":                                {"line 4: same users as in line 1"},
	} {
		_, err := ReadUsers(strings.NewReader(text), false)
		if err == nil {
			t.Errorf("%q was accepted", text)
			continue
		}
		lines := strings.Split(err.Error(), "\n")
		if len(lines) != len(want) {
			t.Errorf("%q: %v", text, err)
			continue
		}
		for i, w := range want {
			if !strings.Contains(lines[i], w) {
				t.Errorf("%q: %q, want %q", text, lines[i], w)
			}
		}
	}
}

func utf16LE(s string) string {
	b := []byte{0xff, 0xfe}
	for _, u := range utf16.Encode([]rune(s)) {
		b = append(b, byte(u), byte(u>>8))
	}
	return string(b)
}

func FuzzReadUsers(f *testing.F) {
	f.Add("ada;ada;s3cret\n\"b\"\"\",b,\n", false)
	f.Add(utf16LE("ada\tada\ts3cret\r\n"), true)
	f.Add("ada\n\u3000\n", true)
	f.Fuzz(func(t *testing.T, text string, master bool) {
		users, err := ReadUsers(strings.NewReader(text), master)
		if err != nil {
			return
		}
		for _, u := range users {
			if u.Here == "" || u.There == "" || !master && u.Password == "" {
				t.Errorf("%+v", u)
			}
		}
	})
}

func TestNamesWithTrailingDelimiter(t *testing.T) {
	for _, delimiter := range []string{",", ";", ",,"} {
		users, err := ReadUsers(strings.NewReader("a@example.org"+delimiter+"\nb@example.org"+delimiter+"\n"), true)
		if err != nil || len(users) != 2 || users[0].Here != "a@example.org" {
			t.Errorf("%q: got %+v and %v, want two names", delimiter, users, err)
		}
	}
}
