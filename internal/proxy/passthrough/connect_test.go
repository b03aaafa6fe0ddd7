package passthrough

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/auth"
)

// TestMechanismOfTheServer: the proxy logs in by a mechanism that the server has.
func TestMechanismOfTheServer(t *testing.T) {
	b64 := func(s string) string { return encode([]byte(s)) }
	user, password := b64("ada"), b64("secret")
	xoauth2 := "user=ada\x01auth=Bearer t\x01\x01"
	bearer := "n,a=ada,\x01auth=Bearer t\x01\x01"
	for _, test := range []struct {
		service            Service
		offer              string
		mechanism, initial string
		want               string
	}{
		{Submission, "AUTH PLAIN LOGIN", "", "", "AUTH PLAIN " + plain},
		{Submission, "AUTH LOGIN", "", "", "AUTH LOGIN\n" + user + "\n" + password},
		{Submission, "AUTH=login", "", "", "AUTH LOGIN\n" + user + "\n" + password},
		{Submission, "AUTH PLAIN", "PLAIN", "\x00ada\x00" + strings.Repeat("x", 400), "AUTH PLAIN\n" + b64("\x00ada\x00"+strings.Repeat("x", 400))},
		{Submission, "AUTH OAUTHBEARER", "XOAUTH2", xoauth2, "AUTH OAUTHBEARER " + b64(bearer)},
		{Submission, "AUTH XOAUTH2", "OAUTHBEARER", bearer, "AUTH XOAUTH2 " + b64(xoauth2)},
		{POP3, "SASL LOGIN", "", "", "AUTH LOGIN\n" + user + "\n" + password},
		{ManageSieve, `"SASL" "LOGIN"`, "", "", "AUTHENTICATE \"LOGIN\"\n{4+}\n" + user + "\n{8+}\n" + password},
	} {
		words := map[Service][4]string{
			Submission:  {"220 x\n", "334 \n", "235 in\n", "EHLO mail.example.org\n"},
			POP3:        {"+OK\n", "+ \n", "+OK in\n", "CAPA\n"},
			ManageSieve: {test.offer + "\nOK\n", "{0}\n\n", "OK \"in\"\n", ""},
		}[test.service]
		replies := map[string]string{"EHLO": "250-x\n250 " + test.offer + "\n", "CAPA": "+OK\n" + test.offer + "\n.\n"}
		lines := strings.Split(test.want, "\n")
		for _, line := range lines {
			if line[0] != '{' {
				replies[line] = words[1]
			}
		}
		replies[lines[len(lines)-1]] = words[2]
		f := newFake(t, words[0], replies)
		_, dial := start(t, test.service, f, withTarget(func(t *Target) {
			if test.mechanism != "" {
				t.Mechanism, t.Initial = test.mechanism, []byte(test.initial)
			}
		}))
		dial().logIn(test.service)
		equal(t, test.offer, f.came(), words[3]+test.want)
	}
}

// TestWrongPasswordAtTheServer: only refusals of the credentials count as failed logins.
func TestWrongPasswordAtTheServer(t *testing.T) {
	for _, test := range []struct {
		read  func(*lineConn) (response, error)
		lines map[string]bool
	}{
		{readPOP3, map[string]bool{"-ERR no": true, "-ERR [AUTH] no": true, "-ERR [IN-USE] no": false, "-ERR [SYS/TEMP] no": false}},
		{readSieve, map[string]bool{`NO "no"`: true, `NO (TRYLATER) "no"`: false, `BYE "no"`: false}},
		{readSMTP, map[string]bool{"535 5.7.8 no": true, "454 4.7.0 no": false, "504 no": false}},
	} {
		for line, want := range test.lines {
			r, err := test.read(&lineConn{r: bufio.NewReader(strings.NewReader(line + "\r\n"))})
			if err != nil || errors.Is(refusedError{r}, auth.ErrCredentials) != want {
				t.Errorf("%s: %+v, %v", line, r, err)
			}
		}
	}
}

// TestNamedOnlyIfVerified: a server without AUTH checks no password, so the proxy must.
func TestNamedOnlyIfVerified(t *testing.T) {
	f := newFake(t, "220 x\n", map[string]string{"EHLO": "250-x\n250 XCLIENT LOGIN\n", "XCLIENT": "220 x\n"})
	_, dial := start(t, Submission, f, withTarget(func(t *Target) { t.Verify = func(context.Context) error { return auth.ErrCredentials } }))
	dial().greeted(Submission).say("AUTH PLAIN "+plain, "535 5.7.8 Wrong user name or password\n")
	equal(t, "commands", f.came(), "EHLO mail.example.org")

	_, dial = start(t, Submission, f, withTarget(func(t *Target) { t.Name = "countess" }))
	dial().logIn(Submission)
	equal(t, "commands", f.came(), "EHLO mail.example.org\nXCLIENT LOGIN=countess\nEHLO mail.example.org")
}

// TestDataBeforeTLS: lines that were sent in clear text never count as protected.
func TestDataBeforeTLS(t *testing.T) {
	web := httptest.NewTLSServer(nil) // for its certificate
	web.Close()
	roots := x509.NewCertPool()
	roots.AddCert(web.Certificate())
	config := &tls.Config{Certificates: web.TLS.Certificates}
	for inserted, want := range map[string]string{"": "+OK in\n", "+OK inserted\r\n": "-ERR [SYS/TEMP] The login is not possible now: try again later\n"} {
		f := servers(t)[POP3]
		_, dial := start(t, POP3, f, withTarget(func(to *Target) {
			to.TLS = &tls.Config{RootCAs: roots}
			to.Dial = func(context.Context) (net.Conn, string, error) {
				near, far := net.Pipe()
				go func() {
					io.WriteString(far, "+OK\r\n")
					far.Read(make([]byte, 100))
					io.WriteString(far, "+OK Begin TLS\r\n"+inserted)
					(&fake{replies: f.replies}).serve(tls.Server(far, config))
				}()
				return near, "127.0.0.1", nil
			}
		}), func(o *Options) { o.TLS = config })
		c := dial().greeted(POP3)
		c.say("USER eve\nSTLS", "+OK\n+OK Begin TLS\n")
		c.Conn = tls.Client(c.Conn, &tls.Config{RootCAs: roots, ServerName: "127.0.0.1"})
		c.r.Reset(c.Conn)
		c.say("PASS secret", "-ERR Malformed command\n")
		c.say("AUTH PLAIN "+plain, want)

		c = dial().greeted(POP3)
		c.say("STLS\nUSER eve", "")
		c.ends("+OK Begin TLS\n")
	}
}

// TestCommonFeatures: clients see the features of all servers in use, and do not wait long for a silent one.
func TestCommonFeatures(t *testing.T) {
	t.Parallel()
	a := newFake(t, "\"SIEVE\" \"fileinto vacation regex\"\n\"NOTIFY\" \"mailto\"\n\"MAXREDIRECTS\" \"4\"\n\"VERSION\" \"1.0\"\nOK\n", nil)
	b := newFake(t, "\"SIEVE\" {17}\nvacation fileinto\n\"MAXREDIRECTS\" \"9\"\n\"VERSION\" \"1.0\"\nOK\n", nil)
	inUse := make(chan []*Target, 2)
	inUse <- []*Target{{Address: "0", Dial: (&Target{Address: newFake(t, "", nil).address}).dial}, {Address: "1", Dial: (&Target{Address: a.address}).dial}, {Address: b.address}}
	_, dial := start(t, ManageSieve, a, func(o *Options) { o.Servers = func(Service) []*Target { return <-inUse } })
	const first, last = "\"IMPLEMENTATION\" \"Starling\"\n", "\"VERSION\" \"1.0\"\n\"SASL\" \"PLAIN LOGIN XOAUTH2\"\nOK \"mail.example.org ready\"\n"
	c := dial()
	c.say("", first+"\"SIEVE\" \"fileinto vacation\"\n"+last)
	inUse <- []*Target{{Address: b.address}}
	c.say("CAPABILITY", first+"\"SIEVE\" \"vacation fileinto\"\n\"MAXREDIRECTS\" \"9\"\n"+last)

	got := common([]string{"SIZE 1000", "CHUNKING", "8BITMIME"}, []string{"8bitmime", "SIZE 5000"})
	equal(t, "submission", strings.Join(got, ", "), "SIZE, 8BITMIME")
}

// TestCommandHasOneLimit: the lines and literals of a command together are no longer than one line.
func TestCommandHasOneLimit(t *testing.T) {
	word := strings.Repeat("a", maxLine/3)
	for input, want := range map[string]error{
		word + " {0+}\r\n" + word + "\r\n":                                      nil,
		strings.Repeat(word+" {0+}\r\n", 4) + "\r\n":                            tooLong,
		word + word + " {" + strconv.Itoa(2*len(word)) + "+}\r\n" + word + word: tooLong,
	} {
		in := &lineConn{r: bufio.NewReader(strings.NewReader(input))}
		line, _ := in.line()
		if _, err := in.readStrings(line, strict); err != want {
			t.Errorf("%d bytes: %v", len(input), err)
		}
	}
}

// TestServerFailures: limits of one user do not count against a server.
func TestServerFailures(t *testing.T) {
	for _, test := range []struct {
		read  func(*lineConn) (response, error)
		lines map[string]bool
	}{
		{readPOP3, map[string]bool{
			"-ERR [SYS/TEMP] Temporary authentication failure.":          true,
			"-ERR [SYS/TEMP] Maximum number of connections from user+IP": false,
			"-ERR [IN-USE] Mailbox is locked":                            false,
			"-ERR [AUTH] no":                                             false,
		}},
		{readSieve, map[string]bool{`NO (TRYLATER) "no"`: true, `NO "no"`: false}},
		{readSMTP, map[string]bool{"454 4.7.0 no": true, "535 5.7.8 no": false, "504 no": false}},
	} {
		for line, want := range test.lines {
			r, err := test.read(&lineConn{r: bufio.NewReader(strings.NewReader(line + "\r\n"))})
			if err != nil || IsServerFailure(refusedError{r}) != want {
				t.Errorf("%s: %+v, %v", line, r, err)
			}
		}
	}
}

// TestAddressOfAnotherFamily: if the server refuses the client's address, the client has none. It must
// not keep that of the node, with or without AUTH.
func TestAddressOfAnotherFamily(t *testing.T) {
	for extension, want := range map[string]string{
		"AUTH PLAIN": "XCLIENT ADDR=127.0.0.1\nXCLIENT ADDR=[UNAVAILABLE]\nEHLO mail.example.org\nAUTH PLAIN " + plain,
		"8BITMIME":   "XCLIENT ADDR=127.0.0.1 LOGIN=ada\nXCLIENT ADDR=[UNAVAILABLE] LOGIN=ada\nEHLO mail.example.org",
	} {
		f := newFake(t, "220 x\n", map[string]string{
			"EHLO":           "250-x\n250-" + extension + "\n250 XCLIENT ADDR LOGIN\n",
			"XCLIENT ADDR=1": "501 5.5.4 Bad ADDR syntax\n",
			"XCLIENT ADDR=[": "220 x\n",
			"AUTH":           "235 in\n",
		})
		_, dial := start(t, Submission, f)
		dial().logIn(Submission)
		equal(t, extension, f.came(), "EHLO mail.example.org\n"+want)
	}
}

// TestGreetingIsReported: the Target learns that its server turns connections away.
func TestGreetingIsReported(t *testing.T) {
	for greeting, want := range map[string]error{"421 busy\n": ErrTurnedAway, "220 x\n": nil} {
		results := make(chan error, 1)
		f := newFake(t, greeting, map[string]string{"EHLO": "250 x\n", "AUTH": "454 no\n"})
		_, dial := start(t, Submission, f, withTarget(func(t *Target) { t.Greeted = func(err error) { results <- err } }))
		c := dial().greeted(Submission)
		c.say("AUTH PLAIN "+plain, "")
		c.upTo("454")
		if got := <-results; !errors.Is(got, want) {
			t.Errorf("%q: %v", greeting, got)
		}
	}
}
