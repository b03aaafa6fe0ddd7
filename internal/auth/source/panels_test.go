package source

import (
	"errors"
	"net/netip"
	"os"
	"regexp"
	"testing"

	"github.com/starling-mail/starling/internal/auth"
)

// panels has the tables with users of mail administration programs: the columns that the queries of
// docs/guides/login-sources.md need, and those that must not confuse them. All passwords are "secret".
var panels = map[string]string{
	"postfixadmin": `CREATE TABLE domain (domain varchar(255) PRIMARY KEY, active tinyint(1) NOT NULL DEFAULT 1) CHARSET latin1;
		CREATE TABLE mailbox (username varchar(255) PRIMARY KEY, password varchar(255) NOT NULL, name varchar(255) CHARACTER SET utf8mb4 NOT NULL,
			domain varchar(255) NOT NULL, active tinyint(1) NOT NULL DEFAULT 1) CHARSET latin1;
		INSERT INTO domain VALUES ('example.org', 1), ('example.com', 0);
		INSERT INTO mailbox VALUES ('ann@example.org', '$1$p-q#$WNxUcssW.0HyuYf7lEeSx0', 'Ann Ä.', 'example.org', 1), ('off@example.org', '{PLAIN}secret', '', 'example.org', 0),
			('off@example.com', '{PLAIN}secret', '', 'example.com', 1);`,
	"mailcow": `CREATE TABLE domain (domain varchar(255) PRIMARY KEY, active tinyint(1) NOT NULL DEFAULT 1) CHARSET utf8mb4;
		CREATE TABLE mailbox (username varchar(255) PRIMARY KEY, password varchar(255) NOT NULL, name varchar(255), domain varchar(255) NOT NULL,
			attributes JSON, active tinyint(1) NOT NULL DEFAULT 1) CHARSET utf8mb4;
		INSERT INTO domain VALUES ('example.org', 1), ('example.com', 0);
		INSERT INTO mailbox VALUES ('ann@example.org', '{PLAIN}secret', 'Ann', 'example.org', '{"imap_access": "1"}', 1), ('off@example.org', '{PLAIN}secret', '', 'example.org', '{}', 0),
			('off@example.com', '{PLAIN}secret', '', 'example.com', '{}', 1), ('mute@example.org', '{PLAIN}secret', '', 'example.org', '{}', 2),
			('mute2@example.org', '{PLAIN}secret', '', 'example.org', '{"imap_access": "0"}', 1);`,
	"iredmail": `CREATE TABLE domain (domain varchar(255) PRIMARY KEY, active tinyint(1) NOT NULL DEFAULT 1);
		CREATE TABLE mailbox (username varchar(255) PRIMARY KEY, password varchar(255) NOT NULL, name varchar(255), domain varchar(255) NOT NULL,
			enableimapsecured tinyint(1) NOT NULL DEFAULT 1, allow_nets text, active tinyint(1) NOT NULL DEFAULT 1);
		INSERT INTO domain VALUES ('example.org', 1), ('example.com', 0);
		INSERT INTO mailbox VALUES ('ann@example.org', '{PLAIN}secret', 'Ann', 'example.org', 1, NULL, 1), ('off@example.org', '{PLAIN}secret', '', 'example.org', 1, NULL, 0),
			('off@example.com', '{PLAIN}secret', '', 'example.com', 1, NULL, 1), ('mute@example.org', '{PLAIN}secret', '', 'example.org', 0, NULL, 1),
			('lan@example.org', '{PLAIN}secret', '', 'example.org', 1, '10.0.0.0/8', 1);
		ALTER TABLE mailbox ADD enablepop3secured tinyint(1) DEFAULT 0, ADD enablesmtpsecured tinyint(1) DEFAULT 1, ADD enablesievesecured tinyint(1) DEFAULT 1;`,
	"ispconfig": `CREATE TABLE mail_user (mailuser_id int PRIMARY KEY AUTO_INCREMENT, email varchar(255) NOT NULL, login varchar(255) NOT NULL, password varchar(255) NOT NULL,
			name varchar(255) NOT NULL DEFAULT '', disableimap enum('n','y') NOT NULL DEFAULT 'n');
		INSERT INTO mail_user (email, login, password, name, disableimap) VALUES ('ann@example.org', 'web1_ann', '{PLAIN}secret', 'Ann', 'n'),
			('mute@example.org', 'mute@example.org', '{PLAIN}secret', '', 'y');`,
}

// A panelUser is a login name, with the answers that a panel's query must give for it.
type panelUser struct {
	name     string
	login    error // by IMAP; nil: the user gets the account ann@example.org
	getsMail bool
}

// panelAnswers has the expected answers for each of the panels.
var panelAnswers = map[string]struct {
	pop3  error // for ann@example.org
	users []panelUser
}{
	"postfixadmin": {users: []panelUser{
		{name: "ann@example.org", getsMail: true},
		{name: "eve@example.org", login: ErrUnknown},
		{name: "web1_ann", login: ErrUnknown},
		{name: "off@example.org", login: auth.ErrDisabled},
		{name: "off@example.com", login: auth.ErrDisabled},
	}},
	"mailcow": {users: []panelUser{
		{name: "ann@example.org", getsMail: true},
		{name: "eve@example.org", login: ErrUnknown},
		{name: "web1_ann", login: ErrUnknown},
		{name: "off@example.org", login: auth.ErrDisabled},
		{name: "off@example.com", login: auth.ErrDisabled},
		{name: "mute@example.org", login: auth.ErrDisabled, getsMail: true},
		{name: "mute2@example.org", login: auth.ErrDisabled, getsMail: true},
	}},
	"iredmail": {pop3: auth.ErrDisabled, users: []panelUser{
		{name: "ann@example.org", getsMail: true},
		{name: "eve@example.org", login: ErrUnknown},
		{name: "web1_ann", login: ErrUnknown},
		{name: "off@example.org", login: auth.ErrDisabled},
		{name: "off@example.com", login: auth.ErrDisabled},
		{name: "mute@example.org", login: auth.ErrDisabled, getsMail: true},
		{name: "lan@example.org", login: auth.ErrAddress, getsMail: true},
	}},
	"ispconfig": {users: []panelUser{
		{name: "ann@example.org", getsMail: true},
		{name: "eve@example.org", login: ErrUnknown},
		{name: "web1_ann", getsMail: true},
		{name: "mute@example.org", login: auth.ErrDisabled, getsMail: true},
	}},
}

// TestPanels runs the queries of docs/guides/login-sources.md for mail administration programs.
func TestPanels(t *testing.T) {
	s := startMariaDB(t)
	page, err := os.ReadFile("../../../docs/guides/login-sources.md")
	if err != nil {
		t.Fatal(err)
	}
	for name, tables := range panels {
		query := regexp.MustCompile(`(?s)name = "` + name + `".*?query = """\n(.*?)"""`).FindSubmatch(page)
		if query == nil {
			t.Errorf("docs/guides/login-sources.md has no query for %s", name)
			continue
		}
		if err := s.Exec(t.Context(), "CREATE DATABASE "+name+"; GRANT SELECT ON "+name+".* TO starling@'127.0.0.1'; USE "+name+"; "+tables); err != nil {
			t.Fatal(name, err)
		}
		sql := newSQL(t, s.URL(name, "starling", mariaPassword), string(query[1]))
		want := panelAnswers[name]
		remote := netip.MustParseAddr("192.0.2.1")
		for _, user := range want.users {
			got, err := sql.Verify(t.Context(), Login{User: user.name, Password: "secret", Remote: remote})
			wantAnswer(t, name+": "+user.name, got, err, "ann@example.org", user.login)
			if user.login == ErrUnknown {
				continue
			}
			entry, err := sql.Find(t.Context(), Login{User: user.name})
			getsMail := !entry.Disabled
			if err != nil || getsMail != user.getsMail {
				t.Errorf("%s: %s gets mail: %v, %v; want %v", name, user.name, getsMail, err, user.getsMail)
			}
		}
		// The collations of some tables ignore accents.
		got, err := sql.Verify(t.Context(), Login{User: "ánn@example.org", Password: "secret", Remote: remote})
		if err == nil && got != "ann@example.org" {
			t.Errorf("%s: the name with an accent has the account %q", name, got)
		}
		_, err = sql.Verify(t.Context(), Login{User: "ann@example.org", Password: "secret", Protocol: auth.ProtocolPOP3})
		if !errors.Is(err, want.pop3) {
			t.Errorf("%s: POP3: %v, want %v", name, err, want.pop3)
		}
		if _, err := sql.Verify(t.Context(), Login{User: "ann@example.org", Password: "Secret"}); !errors.Is(err, auth.ErrCredentials) {
			t.Errorf("%s: wrong password: %v", name, err)
		}
	}
}
