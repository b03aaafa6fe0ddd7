package setup

import (
	"cmp"
	"context"
	"crypto/rand"
	_ "embed"
	"fmt"
	"net"
	"strings"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/config"
)

// quickstartText is the output of a quick start.
//
//go:embed templates/quickstart.txt
var quickstartText string

// quickstartUpstreamText is the output of a quick start with a backend.
//
//go:embed templates/quickstartupstream.txt
var quickstartUpstreamText string

// quickstartOAuthText is the output of a quick start with --oauth.
//
//go:embed templates/quickstartoauth.txt
var quickstartOAuthText string

// An Introduction tells the user of a quick start how to connect. Its fields are the values of the
// templates.
type Introduction struct {
	User, Password, Program, Config string
	Upstream                        string // its address, or "" for a store on this machine
	Relays                          bool   // the backend has mode = "relay"
	ModeAdvice                      string // may be empty

	Host, Port, Connection string // for a mail client
	Plain                  string // the port with STARTTLS; empty if there is none

	OAuth    bool           // Starling logs in to Upstream with tokens
	Loopback bool           // all listeners are on loopback addresses
	Running  bool           // another process serves the user already
	Services []servicePorts // only with OAuth
}

// A servicePorts is a row of the table in quickstartoauth.txt.
type servicePorts struct {
	Name, Plain, TLS string
}

// Complete returns the next steps for the running server s. It first creates the user or the password
// for a first login, if these are missing.
func (i *Introduction) Complete(ctx context.Context, conf *config.Config, s *admin.Service) (string, error) {
	i.chooseAddress(conf.Listen)
	i.Relays = len(conf.Upstreams) > 0 && conf.Upstreams[0].Mode == config.ModeRelay
	if i.Relays {
		i.ModeAdvice = "" // an earlier start has followed it
	}
	var template string
	var err error
	switch {
	case i.OAuth:
		template = quickstartOAuthText
		i.listServices(conf.Listen)
		err = i.ensureAppPassword(ctx, s)
	case i.Upstream != "":
		template = quickstartUpstreamText
	default:
		template = quickstartText
		err = i.ensureUser(ctx, s)
	}
	if err != nil {
		return "", err
	}
	var text strings.Builder
	err = display.Fill(&text, template, i)
	return text.String(), err
}

// ensureUser adds the first user if there is none.
func (i *Introduction) ensureUser(ctx context.Context, s *admin.Service) error {
	users, err := s.Do(ctx, admin.ListUsers{})
	if err != nil {
		return err
	}
	if len(users) > 0 {
		i.User = users[0].Name
		return nil
	}
	i.Password = rand.Text()
	_, err = s.Do(ctx, admin.NewUser{Name: i.User, Password: i.Password})
	if err != nil {
		return fmt.Errorf("add user %s: %w", i.User, err)
	}
	return nil
}

// ensureAppPassword issues a password if the user has none.
func (i *Introduction) ensureAppPassword(ctx context.Context, s *admin.Service) error {
	passwords, err := s.Do(ctx, admin.ListAppPasswords{User: i.User})
	if err != nil {
		return err
	}
	if len(passwords) == 0 {
		issued, err := s.Do(ctx, admin.AddAppPassword{User: i.User, Name: "Quickstart"})
		if err != nil {
			return fmt.Errorf("issue a password for %s: %w", i.User, err)
		}
		i.Password = strings.ReplaceAll(issued.Password, " ", "") // old clients and scripts stumble over spaces
	}
	return nil
}

// listServices sets Services and Loopback.
func (i *Introduction) listServices(listeners []config.Listen) {
	ports := map[string]string{} // by protocol
	i.Loopback = true
	for _, l := range listeners {
		host, port, err := net.SplitHostPort(l.Address)
		if err == nil && host != "unix" && host != "localhost" && !net.ParseIP(host).IsLoopback() {
			i.Loopback = false
		}
		ports[l.Protocol] = cmp.Or(ports[l.Protocol], port)
	}
	for _, service := range []servicePorts{
		{"IMAP port", ports[config.ProtocolIMAP], ports[config.ProtocolIMAPS]},
		{"POP3 port", ports[config.ProtocolPOP3], ports[config.ProtocolPOP3S]},
		{"SMTP port", ports[config.ProtocolSubmission], ports[config.ProtocolSubmissions]},
	} {
		if service.Plain != "" || service.TLS != "" {
			i.Services = append(i.Services, service)
		}
	}
}

// chooseAddress sets the values for a mail client. It prefers TLS from the first byte.
func (i *Introduction) chooseAddress(list []config.Listen) {
	for _, l := range list {
		host, port, err := net.SplitHostPort(l.Address)
		if err != nil {
			continue
		}
		if host == "" || net.ParseIP(host).IsUnspecified() {
			host = "127.0.0.1"
		}
		switch {
		case l.Protocol == config.ProtocolIMAPS && i.Connection != "SSL/TLS":
			i.Host, i.Port, i.Connection = host, port, "SSL/TLS"
		case l.Protocol == config.ProtocolIMAP && i.Plain == "":
			i.Plain = port
			if i.Port == "" {
				i.Host, i.Port, i.Connection = host, port, "STARTTLS"
			}
		}
	}
}
