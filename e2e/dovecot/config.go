package dovecot

import (
	"fmt"
	"os/user"
	"strings"
	"time"
)

// configuration has the values for the template conf.
type configuration struct {
	Dir, Host             string
	IMAP, IMAPS           string // ports
	Cert, Key             string
	Location              string
	IndexLayout           bool
	Internal, Login, Mail string // system users
	Hibernate             string
	IdleCheck             string // "0s": its own default
	Capability            string // announced capabilities; "": all
	Master                string // master user; "": none
	Trusts                bool   // accept client addresses forwarded by other servers
	HAProxy               bool   // expect PROXY headers
	ProxyHost, ProxyPort  string // backend of a proxy; "": this server has mail of its own
	ProxyCA               string // verifies the backend; "": it has no TLS
	Clients, Processes    int    // limits of connections, and of processes per service
	IMAPProcesses         int
	Reuse, PerUser        int
	Deflate               bool
	Xapian                bool
	Quota                 string // quota_rule without its mailbox; "": no quota
	ACL, Metadata         bool
	Shared                string // location of the mail of other users; "": no shared namespace
	NoSync                bool
	POP3, Sieve, LMTP     string // ports; "": only IMAP
	Folder                string // of the mail
	Log                   string // file with logins and logouts; "": none
	Hints                 string // URL for the OX driver; "": none
	Extra                 string // further settings
}

// conf is the configuration of a Dovecot 2.3 that uses only its own directory. It is made for many
// clients: each login process serves many connections. Without NoSync, every write is flushed to
// the disk (mail_fsync).
var conf = parseConf(`
{{template "instance" .}}
default_vsz_limit = 0
{{template "limits and users" .}}
mail_home = {{.Folder}}/%n
mail_location = {{.Location}}{{if .IndexLayout}}:LAYOUT=index{{end}}
mail_fsync = {{if .NoSync}}never{{else}}always{{end}}
mail_max_userip_connections = {{.PerUser}}
disable_plaintext_auth = no
auth_mechanisms = plain login
auth_failure_delay = 0
ssl = yes
ssl_cert = <{{.Cert}}
ssl_key = <{{.Key}}
{{- if .Quota}}
mail_plugins = $mail_plugins quota
plugin {
  quota = count:User quota
  quota_vsizes = yes
  quota_rule = *:{{.Quota}}
}
{{- end}}
{{- if .ACL}}
mail_plugins = $mail_plugins acl
plugin {
  acl = vfile{{if .Shared}}::cache_secs=0{{end}}
}
{{- end}}
{{- if .Metadata}}
mail_attribute_dict = file:%h/attributes
{{- end}}
{{- if .Xapian}}
mail_plugins = $mail_plugins fts fts_xapian
plugin {
  fts = xapian
  fts_xapian = partial=3 full=20
  fts_autoindex = yes
  fts_enforced = yes
}
{{- end}}
namespace inbox {
  inbox = yes
{{- if .Shared}}
  separator = /
}
namespace shared {
  type = shared
  separator = /
  prefix = shared/%%u/
  location = {{.Shared}}{{if .IndexLayout}}:LAYOUT=index{{end}}
  subscriptions = no
  list = children
}
plugin {
  acl_shared_dict = file:{{.Folder}}/shared-mailboxes
{{- end}}
}
{{- if .ProxyHost}}
passdb {
  driver = static
  args = proxy=y nopassword=y host={{.ProxyHost}} port={{.ProxyPort}}{{if .ProxyCA}} ssl=yes{{end}}
}
{{- if .ProxyCA}}
ssl_ca = <{{.ProxyCA}}
ssl_require_crl = no
{{- end}}
{{- else}}
{{- template "trusted networks" .}}
{{- if .Master}}
auth_master_user_separator = *
passdb {
  driver = passwd-file
  args = {{.Dir}}/masters
  master = yes
  pass = yes
}
{{- end}}
passdb {
  driver = passwd-file
  args = {{.Dir}}/users
}
passdb {
  driver = passwd-file
  args = {{.Dir}}/apps
}
{{- end}}
userdb {
  driver = static
  args = uid={{.Mail}} gid={{.Mail}}{{if .Shared}} allow_all_users=yes{{end}}
}
service imap-login {
  chroot =
  service_count = 0
{{- template "imap login" .}}
}
{{- if .POP3}}
{{template "pop3 and sieve logins" .}}
service lmtp {
  inet_listener lmtp {
    address = {{.Host}}
    port = {{.LMTP}}
  }
}
protocol lmtp {
  mail_plugins = $mail_plugins sieve
  postmaster_address = postmaster@example.org
{{- if .Hints}}
  mail_plugins = $mail_plugins notify push_notification
}
plugin {
  push_notification_driver = ox:url={{.Hints}} user_from_metadata
{{- end}}
}
{{- end}}
{{template "anvil and stats" .}}
service imap {
  process_limit = {{.IMAPProcesses}}
  service_count = {{.Reuse}}
  extra_groups = $default_internal_group
  unix_listener imap-master {
    user = $default_internal_user
  }
}
{{template "idle" .}}
protocol imap {
  imap_hibernate_timeout = {{.Hibernate}}
{{- if .Capability}}
  imap_capability = {{.Capability}}
{{- end}}
{{- if .Deflate}}
  mail_plugins = $mail_plugins imap_zlib
{{- end}}
{{- if .Quota}}
  mail_plugins = $mail_plugins imap_quota
{{- end}}
{{- if .ACL}}
  mail_plugins = $mail_plugins imap_acl
{{- end}}
{{- if .Metadata}}
  imap_metadata = yes
{{- end}}
}
{{.Extra}}
`)

// systemUsers returns the users for Dovecot's own processes, its login processes and its mail
// processes. For root these are the users of Debian's package. Other users run all processes as
// themselves.
func systemUsers() (internal, login, mail string, err error) {
	me, err := user.Current()
	if err != nil {
		return "", "", "", err
	}
	if me.Uid != "0" {
		return me.Username, me.Username, me.Username, nil
	}
	return "dovecot", "dovenull", "mail", nil
}

func location(format string) (string, error) {
	switch format {
	case "", "maildir":
		return "maildir:~/Maildir", nil
	case "mbox", "sdbox", "mdbox":
		return format + ":~/" + format, nil
	}
	return "", fmt.Errorf("unknown mailbox format %q", format)
}

// usersFile returns a passwd-file. Its passwords are not hashed, so that logins cost Dovecot no CPU
// time.
func usersFile(names []string, password string) string {
	var b strings.Builder
	for _, n := range names {
		fmt.Fprintf(&b, "%s:{PLAIN}%s\n", n, password)
	}
	return b.String()
}

func seconds(d time.Duration) string {
	return fmt.Sprintf("%ds", int(d.Round(time.Second).Seconds()))
}
