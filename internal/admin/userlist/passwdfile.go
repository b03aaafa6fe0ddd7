package userlist

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/transfer/table"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/quota"
)

// readPasswdFile reads lines of the form user:password:uid:gid:gecos:home:shell:extra fields.
func (l *reading) readPasswdFile(lines []string) {
	for i, line := range lines {
		if table.Blank(line) {
			continue
		}
		u, err := l.passwdLine(line)
		l.add(i+1, u, err)
		if l.tooLarge != nil {
			return
		}
	}
}

func (l *reading) passwdLine(line string) (u auth.ListedUser, err error) {
	if err := table.CheckText(line); err != nil {
		return u, err
	}
	fields := strings.SplitN(line, ":", 8)
	if len(fields) < 2 {
		return u, errors.New("no colon after the user's name")
	}
	u.Name = strings.TrimSpace(fields[0])
	hash := fields[1]
	barred := hash != "" && strings.Trim(hash, "!*") == ""
	if barred || auth.IsMissingPassword(hash) {
		u.Barred = barred && l.o.Source
		u.NullPassword = !barred && l.o.Source
		hash = ""
	}
	hash, u.Restrictions.NoLogin = strings.CutPrefix(hash, "!") // passwd -l locks a password in this way
	if hash == "x" {
		return u, errors.New("the password is not in this file, but in /etc/shadow")
	}
	if hash != "" {
		if u.Secret, err = l.hash(hash); err != nil {
			return u, err
		}
	}
	if hasShellNologin(fields) {
		fields[shellField] = ""
		if l.o.Source {
			u.Fields = append(u.Fields, [2]string{"the shell nologin", ""}) // so that the source warns
		}
	}
	if hasMisplacedRestriction(fields) {
		return u, errors.New("extra fields such as nologin count only after the seventh colon")
	}
	if len(fields) > extraFields {
		for f := range strings.FieldsSeq(fields[extraFields]) {
			if err := l.extraField(&u, f); err != nil {
				return u, err
			}
		}
	}
	if (barred || u.Restrictions.NoLogin) && !l.o.Source {
		u.Secret = u.Secret.Lock()
	}
	return u, nil
}

// The positions of fields in a line.
const (
	uidField    = 2
	gecosField  = 4
	homeField   = 5
	shellField  = 6
	extraFields = 7
)

// hasShellNologin reports whether a complete line has nologin where a shell is to be expected: after a
// home directory.
func hasShellNologin(fields []string) bool {
	return len(fields) > extraFields && fields[homeField] != "" && fields[shellField] == "nologin"
}

// hasMisplacedRestriction reports whether a line has a restriction before its extra fields.
func hasMisplacedRestriction(fields []string) bool {
	for i := uidField; i < min(len(fields), extraFields); i++ {
		isLast := i == len(fields)-1
		isProse := i == gecosField && !isLast && fields[i] != "nologin" && !strings.Contains(fields[i], "=")
		if hasRestriction(fields[i]) && !isProse {
			return true
		}
	}
	return false
}

// hasRestriction reports whether a field has an extra field that limits the user's logins. The shell
// /usr/sbin/nologin is none.
func hasRestriction(field string) bool {
	return slices.ContainsFunc(strings.Fields(field), func(word string) bool {
		name, _, _ := strings.Cut(word, "=")
		return name == "nologin" || name == "fail" || strings.HasPrefix(name, "allow_")
	})
}

// extraField reads one of the extra fields, which Dovecot uses for settings of the user or the
// password.
func (l *reading) extraField(u *auth.ListedUser, field string) error {
	name, value, _ := strings.Cut(field, "=")
	if l.o.Source {
		name = strings.TrimSuffix(name, ":protected")
		if strings.EqualFold(name, "nopassword") && isNegative(value) { // as in Dovecot, the field counts all the same
			u.Fields = append(u.Fields, [2]string{"the value in " + field, ""}) // so that the source warns
		}
		if known, err := u.Restrictions.Set(name, value); known {
			return err
		}
		full, err := expand(value, u.Name)
		if known, setErr := u.Place.Set(name, full); known {
			return cmp.Or(err, setErr)
		}
		if err != nil && (name == "user" || name == "username" || name == "domain") {
			return err
		}
		name = strings.Trim(name, ":")
		if name != "" {
			u.Fields = append(u.Fields, [2]string{name, full})
		}
	} else if strings.HasPrefix(name, "allow_") { // without it, the user could log in from everywhere
		return fmt.Errorf("the store of Starling cannot limit a user to networks: delete %s, or use this file as a login source", name)
	}
	name = strings.TrimPrefix(name, "userdb_")
	switch {
	case name == "nologin", name == "fail":
		u.Restrictions.NoLogin = true
		return nil
	case name == "quota_rule" && strings.HasPrefix(value, "*:"):
		return addRule(u, value[len("*:"):])
	case name == "quota_storage_size": // Dovecot 2.4, where sizes without a unit are bytes
		return addRule(u, "bytes="+value)
	case name == "quota_message_count":
		return addRule(u, "messages="+value)
	}
	name = strings.Trim(name, ":")
	if name != "" && !slices.Contains(l.Ignored, name) && len(l.Ignored) < maxFaults {
		l.Ignored = append(l.Ignored, name)
	}
	return nil
}

func isNegative(value string) bool {
	return slices.Contains([]string{"n", "no", "f", "false", "off", "0"}, strings.ToLower(value))
}

// addRule adds the limits of a quota rule, such as storage=1G:messages=1000, to those of the user.
// As in Dovecot, 0 means no limit.
func addRule(u *auth.ListedUser, rule string) error {
	if u.Quota == nil {
		u.Quota = new(unlisted)
	}
	for part := range strings.SplitSeq(rule, ":") {
		name, value, _ := strings.Cut(part, "=")
		limit := &u.Quota.Storage
		var err error
		switch name {
		case "messages":
			limit = &u.Quota.Messages
			*limit, err = strconv.ParseInt(value, 10, 64)
		case "storage", "bytes":
			if name == "storage" && value != "" && value[len(value)-1] <= '9' {
				value += "K"
			}
			if value == "unlimited" {
				value = "0"
			}
			*limit, err = quota.ParseSize(value)
		default:
			err = errors.ErrUnsupported
		}
		if err != nil {
			return fmt.Errorf("the quota rule %q cannot be used: write it as *:storage=1G", rule)
		}
		if *limit == 0 {
			*limit = -1
		}
	}
	return nil
}

// WritePasswdFile writes users in the format of Dovecot's passwd-file. The format has no place for
// aliases and administrators, and disabled users become users who may not log in. If it cannot
// hold one of the names, nothing is written.
func WritePasswdFile(w io.Writer, users []auth.ListedUser) error {
	for _, u := range users {
		isComment := table.Blank(u.Name + ":")
		if isComment || strings.ContainsAny(u.Name, ":\n") {
			return fmt.Errorf("a passwd-file cannot contain the user name %q: use the format csv", u.Name)
		}
	}
	if len(users) > 0 && strings.IndexAny(users[0].Name, "[{") == 0 {
		if _, err := io.WriteString(w, "# a passwd-file, not JSON\n"); err != nil {
			return err
		}
	}
	for _, u := range users {
		var extra []string
		if u.Quota != nil {
			extra = append(extra, "userdb_quota_rule="+formatRule(*u.Quota))
		}
		hash, locked := mailbox.CutLock(u.Secret.Hash)
		if locked || u.Disabled != nil && *u.Disabled {
			extra = append(extra, "nologin")
		}
		if _, err := fmt.Fprintf(w, "%s:%s::::::%s\n", u.Name, hash, strings.Join(extra, " ")); err != nil {
			return err
		}
	}
	return nil
}

func formatRule(l mailbox.QuotaLimits) string {
	return "*:bytes=" + formatLimit(l.Storage) + ":messages=" + formatLimit(l.Messages)
}

// formatLimit formats a limit for Dovecot. There 0 means no limit, so formatLimit writes a limit of
// 0 as 1.
func formatLimit(n int64) string {
	if n < 0 {
		return "0"
	}
	return strconv.FormatInt(max(n, 1), 10)
}
