package userlist

import (
	"bytes"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/mailbox"
)

const ssha = "{SSHA}MksjCghFoI9OBpvue+eoak/lfYlsv4I3"

func hashed(hash string) auth.Secret { return auth.Secret{Hash: hash} }
func plain(text string) auth.Secret  { return auth.Secret{Password: text} }
func storage(n int64) *mailbox.QuotaLimits {
	l := unlisted
	l.Storage = n
	return &l
}
func limits(storage, messages int64) *mailbox.QuotaLimits {
	return &mailbox.QuotaLimits{Storage: storage, Messages: messages, Mailboxes: unlisted.Mailboxes}
}

func TestRead(t *testing.T) {
	ada := auth.ListedUser{Name: "ada@example.org", Secret: hashed(ssha)}
	with := func(change func(*auth.ListedUser)) auth.ListedUser {
		u := ada
		change(&u)
		return u
	}
	for name, c := range map[string]struct {
		text    string
		o       Options
		want    []Entry
		ignored []string
	}{
		"passwd-file": {
			text: "# users\n\nada@example.org:" + ssha + ":5000:5000::/home/ada::userdb_quota_rule=*:storage=1G:messages=9 userdb_mail=maildir:~/Maildir nodelay\r\nbob:\n",
			want: []Entry{
				{3, with(func(u *auth.ListedUser) { u.Quota = limits(1<<30, 9) })},
				{4, auth.ListedUser{Name: "bob"}},
			},
			ignored: []string{"mail", "nodelay"},
		},
		"passwd-file: quota in KiB, and for one folder": {
			text:    "ada@example.org:" + ssha + "::::::userdb_quota_rule=*:storage=1024 userdb_quota_rule2=Trash:storage=+10%",
			want:    []Entry{{1, with(func(u *auth.ListedUser) { u.Quota = storage(1 << 20) })}},
			ignored: []string{"quota_rule2"},
		},
		"passwd-file: no limit": {
			text: "ada@example.org:" + ssha + "::::::quota_rule=*:bytes=0", want: []Entry{{1, with(func(u *auth.ListedUser) { u.Quota = storage(-1) })}},
		},
		"passwd-file of Dovecot 2.4": {
			text: "ada@example.org:" + ssha + "::::::userdb_quota_storage_size=5M nologin", want: []Entry{{1, with(func(u *auth.ListedUser) {
				u.Quota, u.Secret, u.Restrictions.NoLogin = storage(5<<20), u.Secret.Lock(), true
			})}},
		},
		"shadow": {
			text: "ada@example.org:!" + ssha + ":19000:0:99999:7:::\ndaemon:*:19000:0:99999:7:::\nbin:!!:19000::::::",
			want: []Entry{{1, with(func(u *auth.ListedUser) { u.Secret, u.Restrictions.NoLogin = u.Secret.Lock(), true })}, {2, auth.ListedUser{Name: "daemon", Secret: auth.Secret{}.Lock()}}, {3, auth.ListedUser{Name: "bin", Secret: auth.Secret{}.Lock()}}},
		},
		"passwd-file: plain text": {text: "ada:{PLAIN}a b!*:", want: []Entry{{1, auth.ListedUser{Name: "ada", Secret: plain("a b!*")}}}},
		"passwd-file: scheme": {
			text: "ada@example.org:MksjCghFoI9OBpvue+eoak/lfYlsv4I3", o: Options{Scheme: "ssha"}, want: []Entry{{1, ada}},
		},
		"CSV": {
			text: "name,hash,aliases,quota,quota messages,admin,disabled\nada@example.org," + ssha + ",\"a@example.org, b@example.org\",1.5G,10,yes,no\n",
			want: []Entry{{2, with(func(u *auth.ListedUser) {
				u.Aliases, u.Quota = []string{"a@example.org", "b@example.org"}, limits(3<<29, 10)
				u.Admin, u.Disabled = new(true), new(false)
			})}},
		},
		"CSV of a German Excel, with a title": {
			text:    "\ufeffBenutzer 2026;;;\r\n;;;\r\nE-Mail;Name;KENNWORT;Quota (MB);Aktiv\r\nada@example.org;Ada L.;\"a;\"\"b\"\"\";500;nein\r\n;;;;\r\n",
			want:    []Entry{{4, with(func(u *auth.ListedUser) { u.Secret, u.Quota, u.Disabled = plain(`a;"b"`), storage(500<<20), new(true) })}},
			ignored: []string{"Name"},
		},
		"CSV: empty cells have no effect": {text: "user\thash\taliases\tquota\tadmin\nada@example.org\t" + ssha + "\n", want: []Entry{{2, ada}}},
		"CSV: aliases in one cell, each in a line": {
			text: "user;alias;hash\nada@example.org;\"a\nb\n\";" + ssha + "\nbob;;\n",
			want: []Entry{{2, with(func(u *auth.ListedUser) { u.Aliases = []string{"a", "b"} })}, {5, auth.ListedUser{Name: "bob"}}},
		},
		"CSV: hashes in the column of passwords": {text: "user;password\nada@example.org;" + ssha, want: []Entry{{2, ada}}},
		"CSV: literal passwords": {
			text: "user;password\nada@example.org;" + ssha, o: Options{Literal: true}, want: []Entry{{2, with(func(u *auth.ListedUser) { u.Secret = plain(ssha) })}},
		},
		"CSV: failed formulas, row numbers and a comment": {
			text: "#;Name;E-Mail;Hash\n1;Ada;ada@example.org;" + ssha + "\n#N/A;#NV;bob;\n# eve;eve;eve;\n",
			want: []Entry{{2, ada}, {3, auth.ListedUser{Name: "bob"}}}, ignored: []string{"#", "Name"},
		},
		"CSV: spaces before quotes": {
			text: "name, aliases, hash\nada@example.org, \"a b\" ," + ssha,
			want: []Entry{{2, with(func(u *auth.ListedUser) { u.Aliases = []string{"a", "b"} })}},
		},
		"CSV: a space after each comma": {
			text: "name, password, quota\nada, s3cret, 5M\n", want: []Entry{{2, auth.ListedUser{Name: "ada", Secret: plain("s3cret"), Quota: storage(5 << 20)}}},
		},
		"CSV in Latin-1, in columns without effect": {
			text: "E-Mail;Vorname;Hash\nada@example.org;J\xf6rg;" + ssha, want: []Entry{{2, ada}}, ignored: []string{"Vorname"},
		},
		"export of Google": {
			text: "First Name [Required],Last Name [Required],Email Address [Required],Password [Required],Password Hash Function [UPLOAD ONLY],Status [READ ONLY]\n" +
				"Ada,L,ada@example.org,****,,Suspended\nBob,B,bob,5baa61e4c9b93f3f0682250b6cf8331b7ee68fd8,SHA-1,Active\n",
			want: []Entry{{2, auth.ListedUser{Name: "ada@example.org", Disabled: new(true)}},
				{3, auth.ListedUser{Name: "bob", Secret: hashed("{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g="), Disabled: new(false)}}},
			ignored: []string{"First Name [Required]", "Last Name [Required]"},
		},
		"export of Microsoft 365": {
			text: "Block credential,Display name,Proxy addresses,User principal name\nTrue,Ada,SMTP:ada@example.org+smtp:a@example.org+SIP:ada@example.org,ada@example.org\n",
			want: []Entry{{2, auth.ListedUser{Name: "ada@example.org", Aliases: []string{"ada@example.org", "a@example.org"}, Disabled: new(true)}}}, ignored: []string{"Display name"},
		},
		"table of Postfixadmin": {
			text: "username,password,name,maildir,quota,local_part,domain,created,active\nada@example.org," + ssha + ",Ada,ada/,1073741824,ada,example.org,2020-01-02,1\nbob,,Bob,bob/,0,bob,,2020-01-02,0\n",
			want: []Entry{{2, with(func(u *auth.ListedUser) { u.Quota, u.Disabled = storage(1<<30), new(false) })},
				{3, auth.ListedUser{Name: "bob", Quota: storage(-1), Disabled: new(true)}}},
			ignored: []string{"name", "maildir", "local_part", "domain"},
		},
		"JSON": {
			text: ` [{"name": "ada@example.org", "hash": "` + ssha + `", "aliases": ["a", "b"], "admin": false, "quota": null}, {"name": "bob", "quota_messages": 9}]`,
			want: []Entry{{1, with(func(u *auth.ListedUser) { u.Aliases, u.Admin = []string{"a", "b"}, new(false) })}, {2, auth.ListedUser{Name: "bob", Quota: limits(unlisted.Storage, 9)}}},
		},
		"names only": {text: "Email\nada\nbob\n", want: []Entry{{2, auth.ListedUser{Name: "ada"}}, {3, auth.ListedUser{Name: "bob"}}}},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := Read(strings.NewReader(c.text), c.o)
			if err != nil {
				t.Fatal(err)
			}
			if !slices.EqualFunc(got.Users, c.want, sameEntry) || !slices.Equal(got.Ignored, c.ignored) {
				t.Errorf("%+v, ignored %q", got.Users, got.Ignored)
			}
		})
	}
}

func sameEntry(a, b Entry) bool {
	if len(a.Aliases) == 0 && len(b.Aliases) == 0 {
		a.Aliases, b.Aliases = nil, nil
	}
	return reflect.DeepEqual(a, b)
}

// TestWrongLines: the error names each invalid line and the reason, and no password.
func TestWrongLines(t *testing.T) {
	for text, want := range map[string][]string{
		"":                                     {"no users"},
		"\n# none\n":                           {"no users"},
		"name;hash\n":                          {"no users"},
		"ada;hunter2\n":                        {"line 1: neither a line of a passwd-file nor known headings"},
		"ada:" + ssha + "\nbob\neve:hunter2\n": {"line 2: no colon", "line 3: not a hash"},
		"ada:x:1000:1000::/home/ada:/bin/sh":   {"line 1: the password is not in this file, but in /etc/shadow"},
		"ada:{hunter2}x":                       {"line 1: unknown scheme"},
		"ada:" + ssha + "::::::allow_nets=::1": {"line 1: the store of Starling cannot limit"},
		"name;password;allow_nets\nada;x;::1":  {"line 1: the column allow_nets"},
		":" + ssha:                             {"line 1: the user's name is missing"},
		"ada:::::::userdb_quota_rule=*:storage=50%": {"line 1: the quota rule"},
		"J\xf6rg:" + ssha: {"line 1: not UTF-8"},
		"name;hash\nada;hunter2\n\nbob;" + ssha + "\neve;{SHA}hunter2":                            {"line 2: not a hash", "line 5: the hash is damaged"},
		"name,password,quota messages\nada,hunter2,5\nTotal,,5\nSumme:,1,5\ntotal@example.org,,5": {`line 3: "Total" looks like the sum`, `line 4: "Summe:" looks like the sum`},
		"name;password\nada; hunter2":                                       {"line 2: the password begins or ends with a space"},
		"name;password\nada;{hunter2}hunter2":                               {"line 2: unknown scheme"},
		"name;password;hash\nada;hunter2;" + ssha:                           {"line 2: both a hash and a password"},
		"name;password\nada;\"hunter2\nbob;y":                               {"line 2: closing quote missing"},
		"name;password\nada;hunter2;x":                                      {"line 2: 3 columns, but the header has 2"},
		"name;quota\nada;1024\neve;much\nkim;2G":                            {`line 2: quota "1024": write the unit`, `line 3: quota: "much" is not a size`},
		"name;quota\nada;#N/A":                                              {"line 2: #N/A in place of a value"},
		"name;quota (MB)\nada;10.000\nbob;1'0":                              {`line 2: quota "10.000": this may be 10000 or 10.000`, `line 3: quota "1'0"`},
		"name;messages\nada;1.5":                                            {`line 2: column "quota messages": "1.5" is not a whole number`},
		"name;hash\nJ\xf6rg;" + ssha:                                        {"line 2: not UTF-8"},
		`[{"name": "ada"}, {"name"}]`:                                       {"user 2 of the JSON list"},
		`{"Vorname": "ada"}`:                                                {"no known headings"},
		"\xd0\xcf\x11\xe0":                                                  {"a workbook of Excel 97"},
		"PK\x03\x04 mimetypeapplication/vnd.oasis.opendocument.spreadsheet": {"LibreOffice"},
		"PK\x03\x04":                                {"not an Excel workbook"},
		"name;admin\nada;perhaps":                   {`line 2: column "admin": write yes or no`},
		"name;hash\n;" + ssha:                       {"line 2: the user's name is missing"},
		"name;hash\n" + strings.Repeat("a;b\n", 25): append(slices.Repeat([]string{": not a hash"}, 20), "and 5 more lines"),
	} {
		_, err := Read(strings.NewReader(text), Options{})
		if err == nil {
			t.Errorf("%q was accepted", text)
			continue
		}
		lines := strings.Split(err.Error(), "\n")
		if len(lines) != len(want) || strings.Contains(err.Error(), "hunter2") {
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

// TestWrite: Read returns the users that were written in either format, except for the fields that
// a passwd-file lacks.
func TestWrite(t *testing.T) {
	no, yes := new(false), new(true)
	users := []auth.ListedUser{
		{Name: "ada@example.org", Secret: hashed("{ARGON2ID}$argon2id$v=19$m=65536,t=2,p=1$c29tZXNhbHQ$CTFhFdXPJO1aFaMaO6Mm5c8y7cJHAph8ArZWb2GRPPc"),
			Aliases: []string{"a", "b"}, Quota: &mailbox.QuotaLimits{Storage: 1<<30 + 1, Messages: -1}, Admin: yes, Disabled: no},
		{Name: "bob", Quota: &mailbox.QuotaLimits{Storage: -1, Messages: 5, Mailboxes: 7}, Admin: no, Disabled: yes},
		{Name: "eve", Quota: &mailbox.QuotaLimits{Storage: 1000, Messages: 1000}, Admin: no, Disabled: no},
		{Name: "kim", Quota: &mailbox.QuotaLimits{Storage: -1, Messages: -1}, Admin: no, Disabled: no},
		{Name: "lea", Quota: &mailbox.QuotaLimits{}, Admin: no, Disabled: no}, // gets no mail at all
		{Name: "max", Admin: no, Disabled: no},
	}
	var b bytes.Buffer
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		got, err := Read(&b, Options{})
		if err != nil {
			t.Fatal(err)
		}
		for i, e := range got.Users {
			if !sameEntry(Entry{0, e.ListedUser}, Entry{0, users[i]}) {
				t.Errorf("%+v %+v, want %+v %+v", e.ListedUser, e.Quota, users[i], users[i].Quota)
			}
		}
		if len(got.Users) != len(users) {
			t.Errorf("%d users", len(got.Users))
		}
		b.Reset()
	}
	check(WriteCSV(&b, users))
	err := WritePasswdFile(&b, users)
	for i := range users {
		users[i].Aliases, users[i].Admin = nil, nil
		if l := users[i].Quota; l != nil {
			l.Mailboxes = unlisted.Mailboxes
			if l.Storage == 0 {
				l.Storage, l.Messages = 1, 1 // 0 means no limit
			}
		}
		if *users[i].Disabled { // the format knows only users who may not log in
			users[i].Secret, users[i].Restrictions.NoLogin = users[i].Secret.Lock(), true
		}
		users[i].Disabled = nil
	}
	check(err)
	if err := WritePasswdFile(&b, []auth.ListedUser{{Name: "a:b"}}); err == nil {
		t.Error("a colon in a name was accepted")
	}
}

// TestStorage reads storage limits in the ways in which people and servers write them.
func TestStorage(t *testing.T) {
	const m = 1 << 20
	for text, want := range map[string]int64{
		"500M": 500 * m, "1.5 GB": 1536 * m, "1,5 Go": 1536 * m, "10'000 MB": 10000 * m, "10 000M": 10000 * m, "1.000.000 KB": 1000000 << 10, "1.024,5K": 1049088,
		"50 GB (53,687,091,200 bytes)": 50 << 30, "1073741824": 1 << 30, "1,073,741,824 bytes": 1 << 30, "0": -1, "0 MB": -1, "unlimited": -1, "Keine": -1, "0B": 0,
	} {
		if got, err := parseStorage(text, ""); err != nil || got != want {
			t.Errorf("%s: %d %v, want %d", text, got, err, want)
		}
	}
	for heading, want := range map[string]int64{"Quota (MB)": 500 * m, "Quota [GiB]": 500 << 30, "Speicher in Kb": 500 << 10, "Quota (bytes)": 500, "Espace (Mo)": 500 * m} {
		list, err := Read(strings.NewReader("name;"+heading+"\nada;500\n"), Options{})
		if err != nil || list.Users[0].Quota == nil || list.Users[0].Quota.Storage != want {
			t.Errorf("%s: %+v %v, want %d", heading, list, err, want)
		}
	}
}

func FuzzRead(f *testing.F) {
	f.Add("ada:"+ssha+":5000:5000::/home/ada::userdb_quota_rule=*:storage=1G:messages=9 nologin\n", "", false)
	f.Add("\ufeffE-Mail;Kennwort;Quota (MB);Alias\r\nada;\"a;\"\"b\"\"\";500;\"x\ny\"\r\n", "SHA", true)
	f.Add(`[{"name": "ada", "quota": "1.5 GB (1,610,612,736 bytes)", "aliases": ["a"]}]`, "", false)
	f.Fuzz(func(t *testing.T, text, scheme string, literal bool) {
		l, err := Read(strings.NewReader(text), Options{Scheme: scheme, Literal: literal})
		if err != nil {
			return
		}
		for _, u := range l.Users {
			if u.Name == "" || u.Line < 1 || u.Secret.Hash != "" && u.Secret.Password != "" {
				t.Errorf("%+v", u)
			}
		}
	})
}
