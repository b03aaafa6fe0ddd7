package autoconfig

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/xml"
	"fmt"
	"net/http"

	"github.com/google/uuid"
	"github.com/smallstep/pkcs7"
)

// apple answers with a configuration profile for iPhones, iPads and Macs. If the request has no
// address, the device asks the user for it.
func (s *Settings) apple(w http.ResponseWriter, r *http.Request) {
	address := r.URL.Query().Get("email")
	if address != "" && domainOf(address) == "" {
		http.Error(w, "email is not a mail address", http.StatusBadRequest)
		return
	}
	profile := s.profile(address)
	if c := s.Certificate(); c != nil {
		signed, err := sign(profile, c)
		if err != nil {
			s.fail(w, fmt.Errorf("sign a configuration profile: %w", err))
			return
		}
		profile = signed
	}
	w.Header().Set("Content-Type", "application/x-apple-aspen-config")
	w.Header().Set("Content-Disposition", `attachment; filename="mail.mobileconfig"`)
	_, _ = w.Write(profile) // the client may have gone
}

// profile returns a configuration profile as a property list.
func (s *Settings) profile(address string) []byte {
	account := dict{
		{"EmailAccountType", "EmailTypeIMAP"},
		{"EmailAccountDescription", s.Name},
		{"IncomingMailServerAuthentication", "EmailAuthPassword"},
		{"IncomingMailServerHostName", s.IMAP.Host},
		{"IncomingMailServerPortNumber", s.IMAP.Port},
		{"IncomingMailServerUseSSL", true}, // also means STARTTLS
		{"OutgoingMailServerAuthentication", "EmailAuthPassword"},
		{"OutgoingMailServerHostName", s.Submission.Host},
		{"OutgoingMailServerPortNumber", s.Submission.Port},
		{"OutgoingMailServerUseSSL", true},
		{"OutgoingPasswordSameAsIncomingPassword", true},
	}
	if address != "" {
		account = append(account, dict{
			{"EmailAddress", address},
			{"IncomingMailServerUsername", s.LoginName(address)},
			{"OutgoingMailServerUsername", s.LoginName(address)},
		}...)
	}
	// A profile replaces an earlier one with the same identifier.
	about := func(kind string) dict {
		id := uuid.NewSHA1(uuid.NameSpaceDNS, []byte(s.IMAP.Host+" "+kind+" "+address)).String()
		return dict{
			{"PayloadType", kind},
			{"PayloadVersion", 1},
			{"PayloadIdentifier", "starling." + id},
			{"PayloadUUID", id},
			{"PayloadDisplayName", s.Name},
		}
	}
	account = append(account, about("com.apple.mail.managed")...)
	var b bytes.Buffer
	b.WriteString(xml.Header)
	b.WriteString(`<!DOCTYPE plist PUBLIC "-//Apple//DTD PLIST 1.0//EN" "http://www.apple.com/DTDs/PropertyList-1.0.dtd">`)
	b.WriteString("\n<plist version=\"1.0\">")
	append(about("Configuration"), dictItem{"PayloadContent", []dict{account}}).write(&b)
	b.WriteString("</plist>\n")
	return b.Bytes()
}

// A dict is a dictionary of a property list.
type dict []dictItem

type dictItem struct {
	key   string
	value any // string, int, bool or []dict
}

func (d dict) write(b *bytes.Buffer) {
	b.WriteString("<dict>\n")
	for _, e := range d {
		b.WriteString("<key>" + e.key + "</key>")
		switch v := e.value.(type) {
		case []dict:
			b.WriteString("<array>")
			for _, element := range v {
				element.write(b)
			}
			b.WriteString("</array>")
		case bool:
			fmt.Fprintf(b, "<%t/>", v)
		case int:
			fmt.Fprintf(b, "<integer>%d</integer>", v)
		case string:
			b.WriteString("<string>")
			_ = xml.EscapeText(b, []byte(v)) // a Buffer returns no errors
			b.WriteString("</string>")
		}
		b.WriteByte('\n')
	}
	b.WriteString("</dict>")
}

// sign returns a PKCS #7 message with the profile and its signature.
func sign(profile []byte, c *tls.Certificate) ([]byte, error) {
	var chain []*x509.Certificate
	for _, der := range c.Certificate {
		cert, err := x509.ParseCertificate(der)
		if err != nil {
			return nil, err
		}
		chain = append(chain, cert)
	}
	message, err := pkcs7.NewSignedData(profile)
	if err != nil {
		return nil, err
	}
	message.SetDigestAlgorithm(pkcs7.OIDDigestAlgorithmSHA256)
	if err := message.AddSignerChain(chain[0], c.PrivateKey, chain[1:], pkcs7.SignerInfoConfig{}); err != nil {
		return nil, err
	}
	return message.Finish()
}
