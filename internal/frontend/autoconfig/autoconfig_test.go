package autoconfig

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/xml"
	"io"
	"math/big"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/smallstep/pkcs7"
)

func settings() Settings {
	return Settings{
		Name:        "Mail & <more>",
		IMAP:        Server{Host: "imap.example.org", Port: 993},
		Submission:  Server{Host: "smtp.example.org", Port: 587, StartTLS: true},
		Certificate: func() *tls.Certificate { return nil },
		Log:         zerolog.Nop(),
	}
}

// request returns the answer to a request; body is empty for GET.
func request(s Settings, target, body string) (int, string) {
	method := http.MethodGet
	if body != "" {
		method = http.MethodPost
	}
	w := httptest.NewRecorder()
	NewHandler(s).ServeHTTP(w, httptest.NewRequest(method, target, strings.NewReader(body)))
	return w.Code, w.Body.String()
}

// elements returns the number of elements in an answer, which must be well-formed XML.
func elements(t *testing.T, answer string) (n int) {
	t.Helper()
	d := xml.NewDecoder(strings.NewReader(answer))
	for {
		token, err := d.Token()
		if err == io.EOF {
			return n
		}
		if err != nil {
			t.Fatalf("%v in\n%s", err, answer)
		}
		if _, ok := token.(xml.StartElement); ok {
			n++
		}
	}
}

// contains checks that an answer is well-formed XML and has the given parts in their order,
// ignoring white space between elements.
func contains(t *testing.T, answer string, parts ...string) {
	t.Helper()
	elements(t, answer)
	var lines strings.Builder
	for line := range strings.Lines(answer) {
		lines.WriteString(strings.TrimSpace(line))
	}
	rest := lines.String()
	for _, p := range parts {
		_, after, ok := strings.Cut(rest, p)
		if !ok {
			t.Fatalf("%s is missing or at the wrong place in\n%s", p, answer)
		}
		rest = after
	}
}

func TestThunderbird(t *testing.T) {
	for _, c := range []struct{ url, domain string }{
		{"http://autoconfig.example.org/mail/config-v1.1.xml?emailaddress=bob%40example.com", "example.com"},
		{"http://autoconfig.example.org:8080/mail/config-v1.1.xml", "example.org"},
		{"http://example.org/.well-known/autoconfig/mail/config-v1.1.xml", "example.org"},
		{"http://example.org/mail/config-v1.1.xml?emailaddress=bob%40%3Cb%3E", "&lt;b&gt;"},
	} {
		code, answer := request(settings(), c.url, "")
		if code != http.StatusOK {
			t.Errorf("%s: %d", c.url, code)
		}
		contains(t, answer, `<clientConfig version="1.1"><emailProvider id="`+c.domain+`"><domain>`+c.domain+`</domain>`,
			"<displayName>Mail &amp; &lt;more&gt;</displayName>",
			`<incomingServer type="imap"><hostname>imap.example.org</hostname><port>993</port><socketType>SSL</socketType>`,
			"<authentication>password-cleartext</authentication><username>%EMAILADDRESS%</username></incomingServer>",
			`<outgoingServer type="smtp"><hostname>smtp.example.org</hostname><port>587</port><socketType>STARTTLS</socketType>`)
	}
	s := settings()
	s.LocalPart = true
	_, answer := request(s, "http://example.org/mail/config-v1.1.xml", "")
	contains(t, answer, "<username>%EMAILLOCALPART%</username>")
}

// ask returns a request of Outlook.
func ask(address, schema string) string {
	return `<?xml version="1.0" encoding="utf-8"?>
<Autodiscover xmlns="http://schemas.microsoft.com/exchange/autodiscover/outlook/requestschema/2006"><Request>
<EMailAddress>` + address + `</EMailAddress><AcceptableResponseSchema>` + schema + `</AcceptableResponseSchema></Request></Autodiscover>`
}

func TestOutlook(t *testing.T) {
	const url = "http://autodiscover.example.org/Autodiscover/Autodiscover.xml"
	s := settings()
	s.LocalPart = true
	_, answer := request(s, url, ask("b&amp;b@example.org", outlookSchema))
	contains(t, answer, `<Autodiscover xmlns="http://schemas.microsoft.com/exchange/autodiscover/responseschema/2006">`,
		`<Response xmlns="`+outlookSchema+`">`, "<DisplayName>b&amp;b@example.org</DisplayName>",
		"<Account><AccountType>email</AccountType><Action>settings</Action><Protocol><Type>IMAP</Type><Server>imap.example.org</Server><Port>993</Port>",
		"<LoginName>b&amp;b</LoginName>", "<Encryption>SSL</Encryption>", "</Protocol><Protocol><Type>SMTP</Type>", "<Port>587</Port>", "<Encryption>TLS</Encryption>")
	for body, code := range map[string]string{
		ask("bob@example.org", "http://schemas.microsoft.com/exchange/autodiscover/mobilesync/responseschema/2006"): "601",
		ask("bob", outlookSchema): "600",
		"<Autodiscover>":          "600",
		ask(strings.Repeat("x", maxRequest)+"@example.org", outlookSchema): "600",
	} {
		_, answer := request(s, url, body)
		contains(t, answer, "<Response><Error><ErrorCode>"+code+"</ErrorCode>")
	}
	for url, want := range map[string]string{
		"/autodiscover/autodiscover.json?Email=bob%40example.org&Protocol=AutodiscoverV1":      `"Url":"https://example.com/autodiscover/autodiscover.xml"`,
		"/autodiscover/autodiscover.json/v1.0/bob%40example.org?Protocol=Autodiscoverv1":       `"Url":"https://example.com/autodiscover/autodiscover.xml"`,
		"/autodiscover/autodiscover.json?Email=bob%40example.org&Protocol=ActiveSync&Redirect": `"ErrorCode":"InvalidProtocol"`,
	} {
		if _, answer := request(s, url, ""); !strings.Contains(answer, want) {
			t.Errorf("%s: %s", url, answer)
		}
	}
}

// TestApple: a profile has the settings, and the signature of the server's certificate.
func TestApple(t *testing.T) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	s := settings()
	s.Certificate = func() *tls.Certificate { return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key} }
	_, answer := request(s, "/apple.mobileconfig?email=b%26b%40example.org", "")
	signed, err := pkcs7.Parse([]byte(answer))
	if err != nil {
		t.Fatal(err)
	}
	if err := signed.Verify(); err != nil {
		t.Error(err)
	}
	contains(t, string(signed.Content), "<string>Configuration</string>", "<key>PayloadContent</key><array><dict>",
		"<key>EmailAccountDescription</key><string>Mail &amp; &lt;more&gt;</string>",
		"<key>IncomingMailServerPortNumber</key><integer>993</integer>", "<key>OutgoingMailServerUseSSL</key><true/>",
		"<key>EmailAddress</key><string>b&amp;b@example.org</string>", "<string>com.apple.mail.managed</string>")

	_, unsigned := request(settings(), "/apple.mobileconfig", "")
	contains(t, unsigned, "<string>imap.example.org</string>")
	if strings.Contains(unsigned, "EmailAddress") {
		t.Error("a profile without an address has the key EmailAddress, so the device does not ask for the address")
	}
	if code, _ := request(s, "/apple.mobileconfig?email=bob", ""); code != http.StatusBadRequest {
		t.Errorf("an invalid address: %d", code)
	}
}

// FuzzAddress: no text in an address adds elements to an answer, or makes it unreadable.
func FuzzAddress(f *testing.F) {
	for _, a := range []string{"bob@example.org", "<b>@]]>", "&amp;@\x00\xff", "@", "a@b@c", "a@\"'<!--"} {
		f.Add(a)
	}
	answers := func(t *testing.T, address string) (n []int) {
		var escaped strings.Builder
		if err := xml.EscapeText(&escaped, []byte(address)); err != nil {
			t.Fatal(err)
		}
		_, thunderbird := request(settings(), "/mail/config-v1.1.xml?emailaddress="+url.QueryEscape(address), "")
		_, outlook := request(settings(), "/autodiscover/autodiscover.xml", ask(escaped.String(), outlookSchema))
		n = append(n, elements(t, thunderbird), elements(t, outlook))
		if code, apple := request(settings(), "/apple.mobileconfig?email="+url.QueryEscape(address), ""); code == http.StatusOK {
			n = append(n, elements(t, apple))
		}
		return n
	}
	f.Fuzz(func(t *testing.T, address string) {
		if domainOf(strings.TrimSpace(address)) == "" || domainOf(address) == "" {
			return // other answers
		}
		if got, want := answers(t, address), answers(t, "bob@example.org"); !slices.Equal(got, want) {
			t.Errorf("%q: %d elements, want %d", address, got, want)
		}
	})
}

// FuzzOutlook: the answer to any request is well-formed.
func FuzzOutlook(f *testing.F) {
	f.Add(ask("bob@example.org", outlookSchema))
	f.Add("<Autodiscover><Request><EMailAddress><a>")
	f.Fuzz(func(t *testing.T, body string) {
		if body == "" {
			return // request would send a GET
		}
		if _, answer := request(settings(), "/autodiscover/autodiscover.xml", body); elements(t, answer) == 0 {
			t.Error("the answer is empty")
		}
	})
}
