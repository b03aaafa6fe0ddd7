// Package setup writes the first configuration of a server or a proxy, with the files that it names:
// Run for a machine in production, and Quickstart for a trial. Its errors name the flags of imapd.
package setup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/base/lazy"
	"github.com/starling-mail/starling/internal/config"
)

const (
	// DefaultConfigFile is the configuration that imapd reads unless it is given another.
	DefaultConfigFile = "/etc/imapd/config.toml"
	// PackagedUser is the user of the service in Starling's packages.
	PackagedUser = "imapd"
)

// Installed reports whether the systemd unit of Starling's packages is installed.
func Installed() bool {
	const unit = "/lib/systemd/system/imapd.service"
	return exists("/usr"+unit) || exists("/usr/local"+unit)
}

// Options describe the server that Run sets up. Paths may be relative.
type Options struct {
	Program    string // the path of imapd, for the next steps
	ConfigFile string
	Replace    bool // replace existing files without confirmation

	Host           string // the name by which clients reach the server
	UseMachineName bool   // in place of Host
	Domain         string // of the users' addresses; empty: follows from Host, or none for a proxy
	Data           string // the data directory

	Cert, Key string // the files of the certificate
	CertNamed bool   // the administrator has named them; otherwise those of certbot are preferred
	ACME      bool   // the server gets its certificate itself
	Console   bool   // the server has web pages
	Sieve     bool   // it files spam, lets scripts send mail, and serves ManageSieve and POP3

	Proxy *ProxyOptions // nil: the server keeps the mail itself
}

// An Environment connects Run to the administrator and to the store.
type Environment struct {
	// Report shows a step that is done. Its error ends the run.
	Report func(text string) error
	Warn   func(text string)
	// Confirm returns an error unless the administrator agrees. Nil: nobody can be asked.
	Confirm func(question string) error
	// WantsConsole asks for Options.Console, unless the existing configuration stays. It may be nil.
	WantsConsole func() (bool, error)

	// Open opens a file with cluster keys.
	Open func(path string) (io.ReadCloser, error)
	// LoadConfig and Control are used once Options.ConfigFile is written.
	LoadConfig func() (*config.Config, error)
	Control    admin.Opener
	// InstalledConfig is the configuration in Starling's packages. It is replaced without a copy.
	InstalledConfig []byte
}

// A Result is the outcome of Run.
type Result struct {
	NextSteps string // for the administrator
}

// A setup is one call of Run. Its exported fields are the values of the templates.
type setup struct {
	Options
	env Environment

	File      string // the absolute path of ConfigFile
	Installed bool   // with the user and the service imapd

	HasUser      bool     // the machine has the user imapd
	HasCert      bool     // Cert and Key are a pair that has not expired
	MissingNames []string // for which this certificate is not valid
}

// Run writes the configuration and the files that it names. They belong to the user of this process.
func Run(ctx context.Context, o Options, env Environment) (Result, error) {
	s := &setup{Options: o, env: env, File: o.ConfigFile, Installed: Installed()}
	if err := s.chooseNames(); err != nil {
		return Result{}, err
	}
	if err := s.choosePaths(); err != nil {
		return Result{}, err
	}
	if err := s.chooseConsole(); err != nil {
		return Result{}, err
	}
	if o.Proxy == nil {
		return s.setUpServer()
	}
	p := &proxySetup{setup: s, ProxyOptions: *o.Proxy}
	return p.setUpProxy(ctx)
}

func (s *setup) reportf(format string, args ...any) error {
	return s.env.Report(fmt.Sprintf(format, args...))
}

func (s *setup) warnf(format string, args ...any) {
	s.env.Warn(fmt.Sprintf(format, args...))
}

// chooseConsole lets the administrator decide on the console.
func (s *setup) chooseConsole() (err error) {
	if s.env.WantsConsole == nil {
		return nil
	}
	if s.Proxy == nil && s.matchesConfig(s.File) {
		return nil
	}
	s.Console, err = s.env.WantsConsole()
	return err
}

// chooseNames sets and checks Host and Domain. A proxy needs no domain, because its backend
// knows the users.
func (s *setup) chooseNames() error {
	var given []string
	if !s.UseMachineName {
		s.Host = strings.ToLower(s.Host)
		given = append(given, s.Host)
	} else {
		if s.ACME {
			return errors.New("--acme needs the name for the certificate: imapd setup imap.example.org --upstream HOST")
		}
		machine, err := os.Hostname()
		if err != nil {
			return err
		}
		s.Host = strings.ToLower(machine)
	}
	if s.Domain != "" {
		s.Domain = strings.ToLower(s.Domain)
		given = append(given, s.Domain)
	} else if s.Proxy == nil {
		s.Domain = mailDomain(s.Host)
	}
	for _, name := range given {
		if !dnsName().MatchString(name) {
			return fmt.Errorf("%q is not a full name in DNS, such as mail.example.org", name)
		}
	}
	return nil
}

// choosePaths finds the files of the certificate, and makes all paths absolute.
func (s *setup) choosePaths() error {
	certbot := "/etc/letsencrypt/live/" + s.Host
	switch {
	case s.ACME:
		s.Cert = filepath.Join(s.Data, config.ACMEFile)
		s.Key = s.Cert
	case !s.CertNamed && exists(certbot):
		s.Cert = certbot + "/fullchain.pem"
		s.Key = certbot + "/privkey.pem"
	}
	for _, path := range []*string{&s.File, &s.Data, &s.Cert, &s.Key} {
		absolute, err := filepath.Abs(*path)
		if err != nil {
			return err
		}
		*path = absolute
	}
	return nil
}

var dnsName = lazy.Regexp(`^([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\.)+[a-z]([a-z0-9-]{0,61}[a-z0-9])$`)

// mailDomain guesses the domain of the users' addresses from the name of their server.
func mailDomain(host string) string {
	for _, prefix := range []string{"mail.", "imap.", "mx."} {
		if domain, ok := strings.CutPrefix(host, prefix); ok && strings.Contains(domain, ".") {
			return domain
		}
	}
	return host
}

// Packaged reports whether the service of Starling's packages uses a configuration file.
func Packaged(file string) bool { return file == DefaultConfigFile && Installed() }
