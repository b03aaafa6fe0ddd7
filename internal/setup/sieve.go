package setup

import (
	"bytes"
	"crypto/rand"
	_ "embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/config"
)

// setupDovecot and setupDovecot24 are the templates of the configuration with which Dovecot filters
// mail for Starling. Dovecot 2.4 has another syntax.
//
//go:embed templates/setupsieve.conf
var setupDovecot string

//go:embed templates/setupsieve24.conf
var setupDovecot24 string

// setupSpam is the filter that runs before those of the users.
//
//go:embed templates/setupspam.sieve
var setupSpam []byte

// setupDetail is the template of the filter that runs after those of the users, for plus addressing.
//
//go:embed templates/setupdetail.sieve
var setupDetail string

const (
	// DovecotMark begins the configurations of Dovecot that Run has written.
	DovecotMark = `# Created by "imapd setup --sieve"`
	// ScriptsLink is a symbolic link in the data directory to the directory of the Sieve scripts.
	ScriptsLink = "sieve-scripts"
	// debianDovecot is the original of Debian's configuration, which Debian copies to /etc/dovecot.
	debianDovecot = "/usr/share/dovecot/dovecot.conf"
	// mailUser is the system user in whose name Dovecot works.
	mailUser = "mail"
)

// filterUser is the local part of the administrator's account that Dovecot uses.
const filterUser = "sieve"

// dovecotValues are the values for the templates of Dovecot's configuration.
type dovecotValues struct {
	*setup
	LMTP config.LMTP // Dovecot delivers by the same rules
}

// dovecotTemplate returns the template for the installed Dovecot.
func dovecotTemplate() (string, error) {
	const packages = "apt install dovecot-lmtpd dovecot-sieve dovecot-managesieved dovecot-pop3d"
	out, err := exec.Command("/usr/sbin/dovecot", "--version").Output()
	if err != nil {
		return "", fmt.Errorf("mail is filtered by Dovecot, which is not installed: %w\nInstall it first: %s", err, packages)
	}
	return templateFor(strings.TrimSpace(string(out)))
}

// templateFor returns the template for a version of Dovecot, such as "2.3.19.1 (9b53102964)".
func templateFor(version string) (string, error) {
	switch {
	case strings.HasPrefix(version, "2.3."):
		return setupDovecot, nil
	case strings.HasPrefix(version, "2.4."):
		return setupDovecot24, nil
	}
	return "", fmt.Errorf("the installed Dovecot has version %s, but Starling works with Dovecot 2.3 and 2.4", version)
}

// addFilters writes Dovecot's configuration, and adds the administrator's account that Dovecot uses
// to Starling.
func (s *setup) addFilters() error {
	old, err := os.ReadFile(s.Dovecot)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if bytes.HasPrefix(old, []byte(DovecotMark)) && !s.Replace {
		return s.reportf("%s stays as it is", s.Dovecot)
	}
	users, err := admin.DoThrough(s.env.Control, admin.ListUsers{})
	if err != nil {
		return err
	}
	s.Filter, s.Password = filterUser+"@"+s.Domain, rand.Text()
	known := slices.ContainsFunc(users, func(u admin.User) bool { return u.Name == s.Filter })
	if known && !s.Replace {
		return fmt.Errorf("%s exists already, probably for Dovecot on another node: "+
			"copy %s from there; --yes gives the user a new password", s.Filter, s.Dovecot)
	}
	if original, _ := os.ReadFile(debianDovecot); len(old) > 0 && !bytes.Equal(old, original) {
		if err := s.keepFile(s.Dovecot, old, s.Replace); err != nil {
			return err
		}
	}
	if known {
		err = admin.ChangeThrough(s.env.Control, admin.SetPassword{User: s.Filter, Password: s.Password})
	} else {
		_, err = admin.DoThrough(s.env.Control, admin.NewUser{Name: s.Filter, Password: s.Password, Admin: true})
	}
	if err != nil {
		return fmt.Errorf("user %s: %w", s.Filter, err)
	}
	text, err := dovecotTemplate()
	if err != nil {
		return err
	}
	c, err := s.env.LoadConfig()
	if err != nil {
		return err
	}
	if err := s.makeFilterFolder(c.Mailboxes.Default); err != nil {
		return err
	}
	if err := LinkScripts(c.Server.DataDir, s.Scripts); err != nil {
		return err
	}
	var conf bytes.Buffer
	if err := display.Fill(&conf, text, dovecotValues{setup: s, LMTP: c.LMTP}); err != nil {
		return err
	}
	if err := os.Remove(s.Dovecot); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := writeNew(s.Dovecot, conf.Bytes()); err != nil { // only root may read the password
		return err
	}
	return s.reportf("Dovecot's configuration is %s", s.Dovecot)
}

// makeFilterFolder creates the directory of the filters, with those that apply to all users.
func (s *setup) makeFilterFolder(mailboxes []config.Mailbox) error {
	detail, err := detailScript(mailboxes)
	if err != nil {
		return err
	}
	u, err := user.Lookup(mailUser)
	if err != nil {
		return err
	}
	uid, _ := strconv.Atoi(u.Uid)
	gid, _ := strconv.Atoi(u.Gid)
	if err := errors.Join(os.MkdirAll(s.Scripts, 0o700), os.Chown(s.Scripts, uid, gid)); err != nil {
		return err
	}
	return errors.Join(
		addScript(filepath.Join(s.Scripts, "spam.sieve"), setupSpam, uid, gid),
		addScript(filepath.Join(s.Scripts, "detail.sieve"), detail, uid, gid),
	)
}

// detailScript returns the filter for plus addressing. Dovecot does not learn the special uses of
// mailboxes, so the filter has the usual and the configured names of Sent, Drafts and Trash.
func detailScript(mailboxes []config.Mailbox) ([]byte, error) {
	names := []string{`"Sent"`, `"Drafts"`, `"Trash"`}
	escape := strings.NewReplacer(`\`, `\\`, `"`, `\"`)
	for _, m := range mailboxes {
		name := `"` + escape.Replace(m.Name) + `"`
		if slices.Contains([]string{`\sent`, `\drafts`, `\trash`}, strings.ToLower(m.Use)) && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	var script bytes.Buffer
	err := display.Fill(&script, setupDetail, strings.Join(names, ", "))
	return script.Bytes(), err
}

// addScript writes a filter, unless its file exists: the administrator may have changed it.
func addScript(file string, script []byte, uid, gid int) error {
	err := writeNew(file, script)
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return os.Chown(file, uid, gid)
}

// LinkScripts records the directory of the scripts for later commands.
func LinkScripts(dataDir, scripts string) error {
	scripts, err := filepath.Abs(scripts)
	if err != nil {
		return err
	}
	link := filepath.Join(dataDir, ScriptsLink)
	if err := os.Remove(link); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return os.Symlink(scripts, link)
}
