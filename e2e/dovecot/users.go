package dovecot

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// SetPassword changes the password of a user. Connections of the user continue. Dovecot notices the
// change within a second or two, so callers wait until a login succeeds.
func (s *Server) SetPassword(name, password string) error {
	return s.changeUser(name, func(fields []string) { fields[1] = "{PLAIN}" + password })
}

// Reassign is like SetPassword, but gives the name to a new person with an empty account. Existing
// connections keep the old account, and so do Mail and Doveadm.
func (s *Server) Reassign(name, password string) error {
	home := filepath.Join(s.folder, fmt.Sprint(name, "-", time.Now().UnixNano()))
	return s.changeUser(name, func(fields []string) { fields[1], fields[7] = "{PLAIN}"+password, "userdb_home="+home })
}

// SetAppPassword gives a user a second password for the same account, or removes it if password is
// empty. Logins with it belong to the ACL group, unless that is empty. As with SetPassword,
// connections continue, and Dovecot needs a moment.
func (s *Server) SetAppPassword(name, password, group string) error {
	users, err := s.readLines("users")
	if err != nil {
		return err
	}
	_, fields, err := findUser(users, name)
	if err != nil {
		return err
	}
	apps, err := s.readLines("apps")
	if err != nil {
		return err
	}
	apps = slices.DeleteFunc(apps, func(line string) bool { return strings.HasPrefix(line, name+":") })
	if password != "" {
		fields[1] = "{PLAIN}" + password
		fields[7] = strings.TrimSpace(fields[7] + " userdb_acl_groups=" + group)
		apps = append(apps, strings.Join(fields, ":"))
	}
	return s.writeLines("apps", apps)
}

// changeUser changes the fields of a user in the passwd-file.
func (s *Server) changeUser(name string, change func(fields []string)) error {
	lines, err := s.readLines("users")
	if err != nil {
		return err
	}
	i, fields, err := findUser(lines, name)
	if err != nil {
		return err
	}
	change(fields)
	lines[i] = strings.Join(fields, ":")
	return s.writeLines("users", lines)
}

// findUser returns the index and the eight fields of a user's line in a passwd-file.
func findUser(lines []string, name string) (int, []string, error) {
	i := slices.IndexFunc(lines, func(line string) bool { return strings.HasPrefix(line, name+":") })
	if i < 0 {
		return 0, nil, fmt.Errorf("there is no user %q", name)
	}
	fields := make([]string, 8)
	copy(fields, strings.SplitN(lines[i], ":", len(fields)))
	return i, fields, nil
}

func (s *Server) readLines(file string) ([]string, error) {
	text, err := os.ReadFile(filepath.Join(s.dir, file))
	return strings.FieldsFunc(string(text), func(r rune) bool { return r == '\n' }), err
}

// writeLines replaces a passwd-file so that Dovecot notices it.
func (s *Server) writeLines(file string, lines []string) error {
	path := filepath.Join(s.dir, file)
	old, err := os.Stat(path)
	if err != nil {
		return err
	}
	next := path + ".new"
	if err := os.WriteFile(next, []byte(strings.Join(lines, "\n")+"\n"), 0o644); err != nil {
		return err
	}
	// Dovecot compares the file's time in whole seconds.
	if err := os.Chtimes(next, time.Time{}, old.ModTime().Add(time.Second)); err != nil {
		return err
	}
	return os.Rename(next, path)
}
