package setup

import (
	"bytes"
	"crypto/rand"
	"crypto/tls"
	_ "embed"
	"errors"
	"fmt"
	"os/user"
	"time"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/config"
)

// setupConfig is the template of the configuration for a new server.
//
//go:embed templates/setup.toml
var setupConfig string

// setupText is the template of the steps that remain for the administrator.
//
//go:embed templates/setup.txt
var setupText string

// setUpServer sets up a server that keeps the mail itself.
func (s *setup) setUpServer() (Result, error) {
	_, err := user.Lookup(PackagedUser)
	s.HasUser = s.Installed || err == nil
	s.inspectCertificate()
	var conf, steps bytes.Buffer
	if err := errors.Join(display.Fill(&conf, setupConfig, s), display.Fill(&steps, setupText, s)); err != nil {
		return Result{}, err
	}
	if err := s.writeServerConfig(conf.Bytes()); err != nil {
		return Result{}, err
	}
	if s.Sieve {
		if err := s.writeSiteRules(); err != nil {
			return Result{}, err
		}
	}
	if err := s.addFirstAdmin(); err != nil {
		return Result{}, err
	}
	return Result{NextSteps: steps.String()}, s.env.Control.Release()
}

// writeServerConfig writes the configuration, unless the existing one fits the options.
func (s *setup) writeServerConfig(conf []byte) error {
	if !s.Replace && s.matchesConfig(s.ConfigFile) {
		return s.reportf("%s stays as it is", s.ConfigFile)
	}
	s.warnOfLostSettings(conf)
	return s.writeConfig(conf, s.Replace)
}

// inspectCertificate sets HasCert and MissingNames.
func (s *setup) inspectCertificate() {
	pair, err := tls.LoadX509KeyPair(s.Cert, s.Key)
	if err != nil || time.Now().After(pair.Leaf.NotAfter) {
		return
	}
	s.HasCert = true
	for _, name := range []string{s.Host, "autoconfig." + s.Domain, "autodiscover." + s.Domain} {
		if pair.Leaf.VerifyHostname(name) != nil {
			s.MissingNames = append(s.MissingNames, name)
		}
	}
}

// matchesConfig reports whether a configuration already has the values of s. The administrator may
// have changed all other settings, for example to PostgreSQL.
func (s *setup) matchesConfig(file string) bool {
	c, err := config.Load(file)
	if err != nil || len(c.TLS.Certificates) == 0 {
		return false
	}
	if s.Sieve && c.Sieve.Before == "" && c.Sieve.After == "" {
		return false
	}
	if s.Console && c.Console.Listen == "" {
		return false
	}
	cert := c.TLS.Certificates[0]
	sameNames := c.Server.Hostname == s.Host && c.Auth.DefaultDomain == s.Domain
	samePaths := c.Server.DataDir == s.Data && cert.Cert == s.Cert && cert.Key == s.Key
	return sameNames && samePaths
}

// addFirstAdmin adds an administrator if there are no users yet.
func (s *setup) addFirstAdmin() error {
	users, err := admin.DoThrough(s.env.Control, admin.ListUsers{})
	if err != nil || len(users) > 0 {
		return err
	}
	u := admin.NewUser{Name: "postmaster@" + s.Domain, Password: rand.Text(), Admin: true}
	if _, err := admin.DoThrough(s.env.Control, u); err != nil {
		return fmt.Errorf("add user %s: %w", u.Name, err)
	}
	return s.reportf("The first administrator is %s with the password %s", u.Name, u.Password)
}
