package console

import (
	"net/url"
	"strings"

	"github.com/starling-mail/starling/internal/frontend/autoconfig"
)

// A programServer is a server to which mail programs connect.
type programServer struct {
	Purpose string
	autoconfig.Server
}

// programSettings are the settings of the user's mail programs.
type programSettings struct {
	User    string
	Servers []programServer
}

func (v *request) programs() programSettings {
	p := programSettings{User: v.user.Name}
	if strings.Contains(p.User, "@") {
		p.User = v.o.Programs.LoginName(p.User)
	}
	for _, s := range []programServer{{"Incoming mail (IMAP)", v.o.Programs.IMAP}, {"Outgoing mail (SMTP)", v.o.Programs.Submission}} {
		if s.Host != "" {
			p.Servers = append(p.Servers, s)
		}
	}
	return p
}

// profilePath is the path of a configuration profile for Apple's devices, also in package autoconfig.
const profilePath = "/apple.mobileconfig"

func (v *request) profile() error {
	r := v.r.Clone(v.r.Context())
	r.URL.RawQuery = ""
	if strings.Contains(v.user.Name, "@") { // otherwise the device asks for the address
		r.URL.RawQuery = url.Values{"email": {v.user.Name}}.Encode()
	}
	autoconfig.NewHandler(v.o.Programs).ServeHTTP(v.w, r)
	return nil
}
