package main

import (
	"bytes"
	"cmp"
	"crypto/rand"
	_ "embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/admin"
	"github.com/starling-mail/starling/config"
)

// setupConfig is the template of the configuration for a new server.
//
//go:embed setup.toml
var setupConfig string

// setupText is the template of the steps that remain for the administrator.
//
//go:embed setup.txt
var setupText string

// installedConfig is the configuration in Starling's Debian package.
//
//go:embed installed.toml
var installedConfig []byte

// installed reports whether the systemd unit of Starling's packages is installed.
func installed() bool {
	const unit = "/lib/systemd/system/imapd.service"
	return exists("/usr"+unit) || exists("/usr/local"+unit)
}

// A setup has the values of both templates.
type setup struct {
	Host, Domain  string // of the server, and of its users' addresses
	Data          string // the data folder
	Cert, Key     string // the files of the certificate
	Program, File string // the paths of imapd and of the configuration
	Installed     bool   // with the user and the service imapd
	ACME          bool   // the server gets its certificate itself
	Console       bool   // the server has web pages

	Sieve            bool   // Dovecot filters the mail
	Dovecot, Scripts string // the path of Dovecot's configuration, and the folder of the filters
	Filter, Password string // the administrator as whom Dovecot logs in
}

func (a *app) setupCommand() *cobra.Command {
	s := setup{Program: os.Args[0]}
	var yes bool
	cmd := &cobra.Command{
		Use:   "setup HOST",
		Short: "Write the configuration of a new server, and print the next steps",
		Long: `Write the configuration of a new server, add the first administrator, and print the next
steps: DNS records, the certificate, the settings of Postfix, and the service.

HOST is the server's name in DNS. An existing configuration stays as it is if it has the
same names, data folder and certificate. Otherwise it is replaced if you agree, and the
old file is kept. Existing users stay as they are.`,
		Example: `  imapd setup mail.example.org
  imapd setup mail.example.org --acme
  imapd setup mail.example.org --console
  imapd setup mail.example.org --sieve
  imapd setup mx1.example.net --domain example.org`,
		Args:        cobra.ExactArgs(1),
		Annotations: staysRoot,
		RunE: func(cmd *cobra.Command, args []string) error {
			s.Host, s.File = strings.ToLower(args[0]), a.configFile
			s.Domain = cmp.Or(strings.ToLower(s.Domain), mailDomain(s.Host))
			for _, name := range []string{s.Host, s.Domain} {
				if !dnsName.MatchString(name) {
					return fmt.Errorf("%q is not a full name in DNS, such as mail.example.org", name)
				}
			}
			if s.ACME {
				s.Cert = filepath.Join(s.Data, config.ACMEFile)
				s.Key = s.Cert
			} else if certbot := "/etc/letsencrypt/live/" + s.Host; !cmd.Flags().Changed("cert") && !cmd.Flags().Changed("key") && exists(certbot) {
				s.Cert, s.Key = certbot+"/fullchain.pem", certbot+"/privkey.pem"
			}
			for _, path := range []*string{&s.File, &s.Data, &s.Cert, &s.Key, &s.Dovecot, &s.Scripts} {
				var err error
				if *path, err = filepath.Abs(*path); err != nil {
					return err
				}
			}
			if !yes && !cmd.Flags().Changed("console") && a.hasTerminal() && !s.done(s.File) {
				answer, err := a.ask("Turn on the console, web pages for administrators and users, on port 8443? Type yes or no:")
				if err != nil {
					return err
				}
				s.Console = strings.EqualFold(answer, "yes")
			}
			return a.setUp(&s, yes)
		},
	}
	cmd.Flags().StringVar(&s.Domain, "domain", "", "the `domain` of the users' addresses (default: HOST without mail., imap. or mx.)")
	cmd.Flags().StringVar(&s.Data, "data", "/var/lib/imapd", "data `folder` of the server")
	cmd.Flags().StringVar(&s.Cert, "cert", "/etc/ssl/mail.pem", "`file` of the certificate; certbot's, if it has one for HOST")
	cmd.Flags().StringVar(&s.Key, "key", "/etc/ssl/private/mail.key", "`file` of the certificate's key")
	cmd.Flags().BoolVar(&s.ACME, "acme", false, "get the certificate from Let's Encrypt, whose terms you accept")
	cmd.MarkFlagsMutuallyExclusive("acme", "cert")
	cmd.MarkFlagsMutuallyExclusive("acme", "key")
	cmd.Flags().BoolVar(&s.Console, "console", false, "turn on web pages for administrators and users, on port 8443 (default: ask on a terminal)")
	cmd.Flags().BoolVar(&s.Sieve, "sieve", false, "let Dovecot on this machine filter mail (Sieve), and serve ManageSieve and POP3")
	cmd.Flags().StringVar(&s.Scripts, "scripts", "/var/lib/starling-sieve", "`folder` of the filters, which several nodes can share")
	cmd.Flags().StringVar(&s.Dovecot, "dovecot", "/etc/dovecot/dovecot.conf", "`file` of Dovecot's configuration")
	cmd.Flags().BoolVar(&yes, "yes", false, "replace an existing configuration without asking")
	return cmd
}

var dnsName = regexp.MustCompile(`^([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\.)+[a-z]([a-z0-9-]{0,61}[a-z0-9])$`)

// mailDomain guesses the domain of the users' addresses from the name of their server.
func mailDomain(host string) string {
	for _, prefix := range []string{"mail.", "imap.", "mx."} {
		if domain, ok := strings.CutPrefix(host, prefix); ok && strings.Contains(domain, ".") {
			return domain
		}
	}
	return host
}

func (a *app) setUp(s *setup, yes bool) error {
	s.Installed = installed()
	if s.Sieve {
		if _, err := dovecotTemplate(); err != nil {
			return err
		}
	}
	var conf, steps bytes.Buffer
	if err := errors.Join(fill(&conf, setupConfig, s), fill(&steps, setupText, s)); err != nil {
		return err
	}
	if !yes && s.done(a.configFile) {
		fmt.Fprintf(a.stdout, "%s stays as it is\n", a.configFile)
	} else if err := a.writeConfig(conf.Bytes(), yes); err != nil {
		return err
	}
	if err := a.firstAdmin(s.Domain); err != nil {
		return err
	}
	if s.Sieve {
		if err := a.addFilters(s, yes); err != nil {
			return err
		}
	}
	if err := a.endControl(); err != nil {
		return err
	}
	if err := a.giveToService(); err != nil {
		return err
	}
	return a.printf("\n%s", steps.Bytes())
}

// done reports whether a configuration already has the values of s. The administrator may have
// changed all other settings, for example to PostgreSQL.
func (s *setup) done(file string) bool {
	c, err := config.Load(file)
	if err != nil || len(c.TLS.Certificates) == 0 {
		return false
	}
	if s.Sieve && (!c.Auth.AdminLogin || c.IMAP.PlaintextAuth == config.PlaintextNever) {
		return false
	}
	if s.Console && c.Console.Listen == "" {
		return false
	}
	cert := c.TLS.Certificates[0]
	return c.Server.Hostname == s.Host && c.Auth.DefaultDomain == s.Domain && c.Server.DataDir == s.Data && cert.Cert == s.Cert && cert.Key == s.Key
}

// writeConfig writes the configuration file. If there is another one already, the administrator
// must agree, and the old file gets a new name.
func (a *app) writeConfig(conf []byte, yes bool) error {
	old, err := os.ReadFile(a.configFile)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if err := os.MkdirAll(filepath.Dir(a.configFile), 0o755); err != nil {
			return err
		}
		if err := writeNew(a.configFile, conf); err != nil {
			return err
		}
		// The file has no secrets, and the user of the service must be able to read it.
		if err := os.Chmod(a.configFile, 0o644); err != nil {
			return err
		}
	case err != nil:
		return err
	case bytes.Equal(old, conf):
		fmt.Fprintf(a.stdout, "%s stays as it is\n", a.configFile)
		return nil
	default:
		if !bytes.Equal(old, installedConfig) { // somebody has changed it since the installation
			if err := a.keepFile(a.configFile, old, yes); err != nil {
				return err
			}
		}
		// The file keeps its owner and mode, so that the service can still read it.
		if err := os.WriteFile(a.configFile, conf, 0o644); err != nil {
			return err
		}
	}
	return a.printf("The configuration is %s\n", a.configFile)
}

// keepFile copies the old content of a configuration file to a new file, if the administrator
// agrees to replace it.
func (a *app) keepFile(path string, old []byte, yes bool) error {
	if !yes {
		if !a.hasTerminal() {
			return fmt.Errorf("%s exists and differs, so nothing was changed; --yes replaces it", path)
		}
		if err := a.confirm(path + " exists. Replace it?"); err != nil {
			return err
		}
	}
	kept := path + "." + time.Now().UTC().Format("20060102T150405.000")
	if err := writeNew(kept, old); err != nil {
		return err
	}
	return a.printf("The old configuration is now %s\n", kept)
}

// firstAdmin adds an administrator if there are no users yet.
func (a *app) firstAdmin(domain string) error {
	users, err := do(a, admin.ListUsers{})
	if err != nil || len(users) > 0 {
		return err
	}
	u := admin.NewUser{Name: "postmaster@" + domain, Password: rand.Text(), Admin: true}
	if _, err := do(a, u); err != nil {
		return fmt.Errorf("add user %s: %w", u.Name, err)
	}
	return a.printf("The first administrator is %s with the password %s\n", u.Name, u.Password)
}

// setupDovecot and setupDovecot24 are the templates of the configuration with which Dovecot filters
// mail for Starling. Dovecot 2.4 has another syntax.
//
//go:embed setupsieve.conf
var setupDovecot string

//go:embed setupsieve24.conf
var setupDovecot24 string

// setupSpam is the filter that runs before those of the users.
//
//go:embed setupspam.sieve
var setupSpam []byte

const (
	// dovecotMark begins the configurations that addFilters has written.
	dovecotMark = `# Created by "imapd setup --sieve"`
	// debianDovecot is the original of Debian's configuration, which Debian copies to /etc/dovecot.
	debianDovecot = "/usr/share/dovecot/dovecot.conf"
	// mailUser is the system user in whose name Dovecot works.
	mailUser = "mail"
)

// filterUser is the local part of the administrator's account that Dovecot uses.
const filterUser = "sieve"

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
func (a *app) addFilters(s *setup, yes bool) error {
	old, err := os.ReadFile(s.Dovecot)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if bytes.HasPrefix(old, []byte(dovecotMark)) && !yes {
		return a.printf("%s stays as it is\n", s.Dovecot)
	}
	users, err := do(a, admin.ListUsers{})
	if err != nil {
		return err
	}
	s.Filter, s.Password = filterUser+"@"+s.Domain, rand.Text()
	known := slices.ContainsFunc(users, func(u admin.User) bool { return u.Name == s.Filter })
	if known && !yes {
		return fmt.Errorf("%s exists already, probably for Dovecot on another node: copy %s from there; --yes gives the user a new password", s.Filter, s.Dovecot)
	}
	if original, _ := os.ReadFile(debianDovecot); len(old) > 0 && !bytes.Equal(old, original) {
		if err := a.keepFile(s.Dovecot, old, yes); err != nil {
			return err
		}
	}
	if known {
		err = change(a, admin.SetPassword{User: s.Filter, Password: s.Password})
	} else {
		_, err = do(a, admin.NewUser{Name: s.Filter, Password: s.Password, Admin: true})
	}
	if err != nil {
		return fmt.Errorf("user %s: %w", s.Filter, err)
	}
	if err := s.makeFilterFolder(); err != nil {
		return err
	}
	text, err := dovecotTemplate()
	if err != nil {
		return err
	}
	var conf bytes.Buffer
	if err := fill(&conf, text, s); err != nil {
		return err
	}
	if err := os.Remove(s.Dovecot); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := writeNew(s.Dovecot, conf.Bytes()); err != nil { // only root may read the password
		return err
	}
	return a.printf("Dovecot's configuration is %s\n", s.Dovecot)
}

// makeFilterFolder creates the folder of the filters, with the filter for spam.
func (s *setup) makeFilterFolder() error {
	u, err := user.Lookup(mailUser)
	if err != nil {
		return err
	}
	uid, _ := strconv.Atoi(u.Uid)
	gid, _ := strconv.Atoi(u.Gid)
	if err := errors.Join(os.MkdirAll(s.Scripts, 0o700), os.Chown(s.Scripts, uid, gid)); err != nil {
		return err
	}
	spam := filepath.Join(s.Scripts, "spam.sieve")
	if err := writeNew(spam, setupSpam); errors.Is(err, fs.ErrExist) {
		return nil // the administrator may have changed it
	} else if err != nil {
		return err
	}
	return os.Chown(spam, uid, gid)
}
