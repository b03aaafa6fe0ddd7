package dovecot

import "strings"

// Driver returns the format in the Location, such as "maildir".
func (c configuration) Driver() string {
	driver, _, _ := strings.Cut(c.Location, ":")
	return driver
}

// HomeFolder returns the name of the directory in the Location, which is in the user's home.
func (c configuration) HomeFolder() string {
	_, folder, _ := strings.Cut(c.Location, ":~/")
	return folder
}

// QuotaLimit returns the limit with this name in the Quota, or "unlimited".
func (c configuration) QuotaLimit(name string) string {
	for limit := range strings.SplitSeq(c.Quota, ":") {
		if value, ok := strings.CutPrefix(limit, name+"="); ok {
			return value
		}
	}
	return "unlimited"
}

// conf24 is conf for Dovecot 2.4. That version always offers COMPRESS=DEFLATE, and has no plugin
// for Config.Xapian.
var conf24 = parseConf(`dovecot_config_version = 2.4.0
dovecot_storage_version = 2.4.0
{{template "instance" .}}
default_vsz_limit = unlimited
{{template "limits and users" .}}
mail_home = {{.Folder}}/%{user | username}
mail_driver = {{.Driver}}
mail_path = ~/{{.HomeFolder}}
{{- if .IndexLayout}}
mailbox_list_layout = index
{{- end}}
mail_fsync = {{if .NoSync}}never{{else}}always{{end}}
mail_max_userip_connections = {{.PerUser}}
auth_allow_cleartext = yes
auth_mechanisms = plain login
auth_failure_delay = 0
ssl = yes
ssl_server_cert_file = {{.Cert}}
ssl_server_key_file = {{.Key}}
{{- if .Quota}}
mail_plugins {
  quota = yes
}
quota "User quota" {
  storage_size = {{.QuotaLimit "storage"}}
  message_count = {{.QuotaLimit "messages"}}
}
{{- end}}
{{- if .ACL}}
mail_plugins {
  acl = yes
}
acl_driver = vfile
{{- end}}
{{- if .Metadata}}
mail_attribute {
  dict file {
    path = %{home}/attributes
  }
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
  prefix = shared/$user/
  mail_path = {{.Folder}}/%{owner_user | username}/{{.HomeFolder}}
  subscriptions = no
  list = children
}
acl_cache_ttl = 0
acl_sharing_map {
  dict file {
    path = {{.Folder}}/shared-mailboxes
  }
{{- end}}
}
{{- if .ProxyHost}}
passdb static {
  fields {
    proxy = y
    nopassword = y
    host = {{.ProxyHost}}
    port = {{.ProxyPort}}
{{- if .ProxyCA}}
    ssl = yes
{{- end}}
  }
}
{{- if .ProxyCA}}
ssl_client_ca_file = {{.ProxyCA}}
{{- end}}
{{- else}}
{{- template "trusted networks" .}}
{{- if .Master}}
auth_master_user_separator = *
passdb masters {
  driver = passwd-file
  passwd_file_path = {{.Dir}}/masters
  master = yes
  result_success = continue
}
{{- end}}
passdb passwd-file {
  passwd_file_path = {{.Dir}}/users
}
passdb apps {
  driver = passwd-file
  passwd_file_path = {{.Dir}}/apps
}
{{- end}}
userdb static {
{{- if .Shared}}
  static_allow_all_users = yes
{{- end}}
  fields {
    uid = {{.Mail}}
    gid = {{.Mail}}
  }
}
service imap-login {
  chroot =
  restart_request_count = unlimited
{{- template "imap login" .}}
}
{{- if .POP3}}
{{template "pop3 and sieve logins" .}}
service lmtp {
  inet_listener lmtp {
    port = {{.LMTP}}
  }
}
sieve_script personal {
  path = ~/sieve
  active_path = ~/.dovecot.sieve
}
protocol lmtp {
  postmaster_address = postmaster@example.org
  mail_plugins {
    sieve = yes
{{- if .Hints}}
    notify = yes
    push_notification = yes
  }
}
push_notification ox {
  ox_url = {{.Hints}}
  ox_user_from_metadata = yes
{{- else}}
  }
{{- end}}
}
{{- end}}
{{template "anvil and stats" .}}
service imap {
  process_limit = {{.Processes}}
  restart_request_count = {{.Reuse}}
  extra_groups = {{.Internal}}
  unix_listener imap-master {
    user = {{.Internal}}
  }
}
{{template "idle" .}}
protocol imap {
  imap_hibernate_timeout = {{.Hibernate}}
{{- if .Capability}}
  imap_capability = {{.Capability}}
{{- end}}
  mail_plugins {
{{- if .Quota}}
    imap_quota = yes
{{- end}}
{{- if .ACL}}
    imap_acl = yes
{{- end}}
  }
{{- if .Metadata}}
  imap_metadata = yes
{{- end}}
}
{{.Extra}}
`)
