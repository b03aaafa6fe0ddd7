package autoconfig

import (
	"encoding/xml"
	"net"
	"net/http"
	"strings"
)

// A clientConfig has the format that Thunderbird, Evolution and K-9 Mail read.
type clientConfig struct {
	XMLName  xml.Name `xml:"clientConfig"`
	Version  string   `xml:"version,attr"`
	Provider struct {
		ID        string       `xml:"id,attr"`
		Domain    string       `xml:"domain"`
		Name      string       `xml:"displayName"`
		ShortName string       `xml:"displayShortName"`
		Incoming  clientServer `xml:"incomingServer"`
		Outgoing  clientServer `xml:"outgoingServer"`
	} `xml:"emailProvider"`
}

type clientServer struct {
	Type           string `xml:"type,attr"`
	Host           string `xml:"hostname"`
	Port           int    `xml:"port"`
	Socket         string `xml:"socketType"`
	Authentication string `xml:"authentication"`
	User           string `xml:"username"`
}

// thunderbird answers with the settings for the domain of the address in the request. Without an
// address, the domain is the host of the request without the prefix autoconfig.
func (s *Settings) thunderbird(w http.ResponseWriter, r *http.Request) {
	domain := domainOf(r.URL.Query().Get("emailaddress"))
	if domain == "" {
		host, _, err := net.SplitHostPort(r.Host)
		if err != nil {
			host = r.Host // has no port
		}
		domain = strings.TrimPrefix(host, "autoconfig.")
	}
	c := clientConfig{Version: "1.1"}
	p := &c.Provider
	p.ID = domain
	p.Domain = domain
	p.Name = s.Name
	p.ShortName = s.Name
	p.Incoming, p.Outgoing = s.clientServer("imap", s.IMAP), s.clientServer("smtp", s.Submission)
	s.sendXML(w, c)
}

func (s *Settings) clientServer(kind string, to Server) clientServer {
	// Clients replace these placeholders.
	c := clientServer{kind, to.Host, to.Port, "SSL", "password-cleartext", "%EMAILADDRESS%"}
	if to.StartTLS {
		c.Socket = "STARTTLS"
	}
	if s.LocalPart {
		c.User = "%EMAILLOCALPART%"
	}
	return c
}

// sendXML sends v as an XML document.
func (s *Settings) sendXML(w http.ResponseWriter, v any) {
	doc, err := xml.MarshalIndent(v, "", "  ")
	if err != nil {
		s.fail(w, err)
		return
	}
	w.Header().Set("Content-Type", "text/xml; charset=utf-8")
	_, _ = w.Write([]byte(xml.Header + string(doc) + "\n")) // the client may have gone
}

// fail logs an error of the server, and answers without the cause.
func (s *Settings) fail(w http.ResponseWriter, err error) {
	s.Log.Error().Err(err).Msg("the settings for a mail client could not be sent")
	http.Error(w, "internal error", http.StatusInternalServerError)
}
