package autoconfig

import (
	"encoding/json"
	"encoding/xml"
	"net/http"
	"strings"
)

// outlookSchema is the name of the only format in which outlook answers.
const outlookSchema = "http://schemas.microsoft.com/exchange/autodiscover/outlook/responseschema/2006a"

// maxRequest is the largest size of a request's body, in bytes.
const maxRequest = 64 << 10

type outlookRequest struct {
	Address string `xml:"Request>EMailAddress"`
	Schema  string `xml:"Request>AcceptableResponseSchema"`
}

type outlookAnswer struct {
	XMLName  xml.Name `xml:"http://schemas.microsoft.com/exchange/autodiscover/responseschema/2006 Autodiscover"`
	Response any
}

type outlookSettings struct {
	XMLName   xml.Name          `xml:"http://schemas.microsoft.com/exchange/autodiscover/outlook/responseschema/2006a Response"`
	Name      string            `xml:"User>DisplayName"`
	Type      string            `xml:"Account>AccountType"`
	Action    string            `xml:"Account>Action"`
	Protocols []outlookProtocol `xml:"Account>Protocol"`
}

// An outlookProtocol has the settings of one server. The schema prescribes the order of the fields.
type outlookProtocol struct {
	Type           string
	Server         string
	Port           int
	LoginName      string
	DomainRequired string
	SPA            string // a login without a password, by Windows
	SSL            string
	Encryption     string // takes precedence over SSL; TLS means STARTTLS
	AuthRequired   string
}

type outlookError struct {
	XMLName xml.Name `xml:"Response"`
	Code    int      `xml:"Error>ErrorCode"`
	Message string   `xml:"Error>Message"`
}

// outlook answers a request of Outlook's Autodiscover in XML.
func (s *Settings) outlook(w http.ResponseWriter, r *http.Request) {
	var q outlookRequest
	err := xml.NewDecoder(http.MaxBytesReader(w, r.Body, maxRequest)).Decode(&q)
	address := strings.TrimSpace(q.Address)
	switch {
	case err != nil || domainOf(address) == "":
		s.sendXML(w, outlookAnswer{Response: outlookError{Code: 600, Message: "Invalid Request"}})
	case strings.TrimSpace(q.Schema) != outlookSchema: // such as the one for Exchange ActiveSync
		s.sendXML(w, outlookAnswer{Response: outlookError{Code: 601, Message: "Requested schema version not supported"}})
	default:
		s.sendXML(w, outlookAnswer{Response: outlookSettings{Name: address, Type: "email", Action: "settings",
			Protocols: []outlookProtocol{s.protocol("IMAP", s.IMAP, address), s.protocol("SMTP", s.Submission, address)}}})
	}
}

func (s *Settings) protocol(kind string, to Server, address string) outlookProtocol {
	p := outlookProtocol{Type: kind, Server: to.Host, Port: to.Port, LoginName: s.LoginName(address),
		DomainRequired: "off", SPA: "off", SSL: "on", Encryption: "SSL", AuthRequired: "on"}
	if to.StartTLS {
		p.Encryption = "TLS"
	}
	return p
}

// findOutlook tells newer versions of Outlook the URL for their request in XML.
func findOutlook(w http.ResponseWriter, r *http.Request) {
	const protocol = "AutodiscoverV1"
	answer := map[string]string{"Protocol": protocol, "Url": "https://" + r.Host + "/autodiscover/autodiscover.xml"}
	w.Header().Set("Content-Type", "application/json")
	if !strings.EqualFold(r.URL.Query().Get("Protocol"), protocol) {
		w.WriteHeader(http.StatusBadRequest)
		answer = map[string]string{"ErrorCode": "InvalidProtocol", "ErrorMessage": "The only supported protocol is " + protocol + "."}
	}
	_ = json.NewEncoder(w).Encode(answer) // the client may have gone
}
