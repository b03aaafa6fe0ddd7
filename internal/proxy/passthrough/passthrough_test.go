package passthrough

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/network/clientconn"
	"github.com/starling-mail/starling/mailbox"
)

// A fake is the server of a user. It answers each line with the reply for its beginning, and records the
// line. After the line "pass" it returns all bytes.
type fake struct {
	*testing.T
	address  string
	greeting string
	replies  map[string]string

	mu    sync.Mutex
	lines []string
}

func newFake(t *testing.T, greeting string, replies map[string]string) *fake {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	f := &fake{T: t, address: ln.Addr().String(), greeting: greeting, replies: replies}
	var serving sync.WaitGroup
	serving.Go(func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			serving.Go(func() { f.serve(c) })
		}
	})
	t.Cleanup(func() {
		ln.Close()
		serving.Wait()
	})
	return f
}

func (f *fake) serve(c net.Conn) {
	defer c.Close()
	r := bufio.NewReader(c)
	io.WriteString(c, crlf(f.greeting))
	for {
		line, err := r.ReadString('\n')
		if err != nil {
			return
		}
		line = strings.TrimSpace(line)
		if strings.HasSuffix(line, " crash") {
			return
		}
		if line == "pass" {
			io.Copy(c, r)
			return
		}
		f.mu.Lock()
		f.lines = append(f.lines, line)
		f.mu.Unlock()
		for begin, reply := range f.replies {
			if strings.HasPrefix(line, begin) {
				io.WriteString(c, crlf(reply))
			}
		}
	}
}

func crlf(s string) string { return strings.ReplaceAll(s, "\n", "\r\n") }

// came returns the lines since the last call.
func (f *fake) came() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	s := strings.Join(f.lines, "\n")
	f.lines = nil
	return s
}

// A dialogue is a client of the proxy.
type dialogue struct {
	*testing.T
	net.Conn
	r *bufio.Reader
}

// say sends lines, and compares the answer with want, line by line.
func (d *dialogue) say(lines, want string) {
	d.Helper()
	if lines != "" {
		io.WriteString(d, crlf(lines+"\n"))
	}
	for w := range strings.Lines(want) {
		got, err := d.r.ReadString('\n')
		if got != crlf(strings.TrimRight(w, "\n")+"\n") {
			d.Fatalf("after %q: %q, %v; want %q", lines, got, err, w)
		}
	}
}

type passthroughTest struct {
	*Server
	done sync.WaitGroup
}

// start serves one service in front of a server. The password is "secret".
func start(t *testing.T, service Service, f *fake, changes ...func(*Options)) (*passthroughTest, func() *dialogue) {
	rt := &passthroughTest{}
	target := func() *Target { return &Target{Address: f.address} }
	o := Options{
		Hostname:   "mail.example.org",
		Mechanisms: func() []string { return []string{"PLAIN", "LOGIN", "XOAUTH2"} },
		Servers:    func(Service) []*Target { return []*Target{target()} },
		Login: func(ctx context.Context, _ Service, remote netip.Addr, c auth.Credentials, connect func(context.Context, *Target) error) (*Target, error) {
			switch {
			case !remote.IsLoopback():
				t.Errorf("address %v", remote)
			case c.Password == "later":
				return nil, &mailbox.Error{Kind: mailbox.Unavailable}
			case c.Password != "secret" && c.Token != "secret":
				return nil, auth.ErrCredentials
			}
			to := target()
			to.Mechanism, to.Initial = "PLAIN", []byte("\x00"+c.User+"\x00"+c.Password)
			if c.Token != "" {
				to.Mechanism, to.Initial = "XOAUTH2", []byte("token")
			}
			to.Login, to.Done = auth.Login{Name: c.User}, rt.done.Done
			if err := connect(ctx, to); err != nil {
				return nil, err
			}
			rt.done.Add(1)
			return to, nil
		},
		MaxConnections: 10, LoginTimeout: time.Minute, DialTimeout: time.Minute, WriteTimeout: time.Minute, Log: zerolog.Nop(),
	}
	for _, change := range changes {
		change(&o)
	}
	rt.Server = New(o)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var serving sync.WaitGroup
	serving.Go(func() {
		if err := rt.Serve(ctx, ln, ListenerOptions{Service: service, Plaintext: netip.Addr.IsLoopback}); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(func() {
		cancel()
		serving.Wait()
		rt.Shutdown(ctx)
		rt.done.Wait()
	})
	return rt, func() *dialogue {
		c, err := net.Dial("tcp", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		c.SetDeadline(time.Now().Add(2 * time.Minute))
		return &dialogue{t, c, bufio.NewReader(c)}
	}
}

// withTarget changes the Target of each login.
func withTarget(change func(*Target)) func(*Options) {
	return func(o *Options) {
		login := o.Login
		o.Login = func(ctx context.Context, s Service, remote netip.Addr, c auth.Credentials, connect func(context.Context, *Target) error) (*Target, error) {
			return login(ctx, s, remote, c, func(ctx context.Context, t *Target) error {
				change(t)
				return connect(ctx, t)
			})
		}
	}
}

// upTo skips lines, up to one with this beginning.
func (d *dialogue) upTo(begin string) {
	d.Helper()
	for {
		line, err := d.r.ReadString('\n')
		if err != nil {
			d.Fatalf("no line %q: %v", begin, err)
		}
		if strings.HasPrefix(line, begin) {
			return
		}
	}
}

// ends checks the goodbye of the connection.
func (d *dialogue) ends(want string) {
	d.Helper()
	if got, err := io.ReadAll(d.r); string(got) != crlf(want) || err != nil {
		d.Errorf("goodbye %q, %v; want %q", got, err, want)
	}
	d.Close()
}

// passes checks that bytes pass in both directions, also those that the client sent with its login, and
// that the end of the client's data reaches the server.
func (d *dialogue) passes() {
	d.Helper()
	text := strings.Repeat("0123456789", 10_000)
	go func() {
		io.WriteString(d, text)
		d.Conn.(*net.TCPConn).CloseWrite()
	}()
	got, err := io.ReadAll(d.r)
	if string(got) != "first\r\n"+text || err != nil {
		d.Errorf("%d bytes came back, want %d: %v", len(got), len(text), err)
	}
}

func equal(t *testing.T, what, got, want string) {
	t.Helper()
	if got != want {
		t.Errorf("%s:\n%s\nwant\n%s", what, got, want)
	}
}

const plain = "AGFkYQBzZWNyZXQ=" // ada, secret

func TestPOP3(t *testing.T) {
	f := newFake(t, "+OK [XCLIENT] ready\n", map[string]string{
		"CAPA": "+OK\nTOP\nUIDL\nUTF8 USER\nLANG\nSASL PLAIN\nIMPLEMENTATION x\n.\n", "XCLIENT": "+OK\n", "AUTH PLAIN": "+ \n", plain: "+OK Logged in.\n", "AGV2ZQ": "-ERR [IN-USE] locked\n"})
	s, dial := start(t, POP3, f)
	c := dial()
	c.say("", "+OK mail.example.org ready\n")
	c.say("CAPA", "+OK\nCAPA\nRESP-CODES\nAUTH-RESP-CODE\nUSER\nSASL PLAIN LOGIN XOAUTH2\nTOP\nUIDL\n.\n")
	equal(t, "question for the features", f.came(), "CAPA")
	c.say("STAT", "-ERR Unknown command before the login\n")
	c.say("PASS secret", "-ERR Malformed command\n")
	c.say("STLS", "-ERR Unknown command before the login\n")
	c.say("USER ada\nPASS wrong", "+OK\n-ERR [AUTH] Wrong user name or password\n")
	c.say("USER ada\nPASS later", "+OK\n-ERR [SYS/TEMP] The login is not possible now: try again later\n")
	c.say("AUTH PLAIN\n*", "+ \n-ERR The login was cancelled or malformed\n")
	c.say("AUTH GSSAPI", "-ERR This mechanism is not supported\n")
	equal(t, "commands for refused logins", f.came(), "")
	c.say("USER eve\nPASS secret", "+OK\n-ERR [IN-USE] locked\n")
	f.came()
	c.say("AUTH LOGIN\nYWRh\nc2VjcmV0\npass\nfirst", "+ VXNlcm5hbWU6\n+ UGFzc3dvcmQ6\n+OK Logged in.\n")
	equal(t, "login", f.came(), "CAPA\nXCLIENT ADDR=127.0.0.1\nAUTH PLAIN\n"+plain)
	c.passes()
	s.done.Wait()
	if st := s.Stats()[0]; st != (Stats{POP3, 0, 1, 2, 1}) {
		t.Errorf("stats %+v, want {POP3 0 1 2 1}", st)
	}
}

// TestOldPOP3: a server without CAPA and SASL gets USER and PASS.
func TestOldPOP3(t *testing.T) {
	f := newFake(t, "+OK\n", map[string]string{"CAPA": "-ERR\n", "USER": "+OK\n", "PASS": "+OK\n"})
	_, dial := start(t, POP3, f)
	c := dial()
	c.say("AUTH PLAIN "+plain, "+OK mail.example.org ready\n+OK\n")
	equal(t, "login", f.came(), "CAPA\nUSER ada\nPASS secret")
	c.say("AUTH", "")
}

func TestManageSieve(t *testing.T) {
	f := newFake(t, "\"IMPLEMENTATION\" \"x\"\n\"SIEVE\" \"fileinto vacation\"\n\"SASL\" \"PLAIN\"\n\"XCLIENT\"\n\"VERSION\" \"1.0\"\nOK\n",
		map[string]string{"XCLIENT": "OK\n", plain: "OK {2}\nhi\n"})
	_, dial := start(t, ManageSieve, f)
	c := dial()
	features := "\"IMPLEMENTATION\" \"Starling\"\n\"SIEVE\" \"fileinto vacation\"\n\"VERSION\" \"1.0\"\n\"SASL\" \"PLAIN LOGIN XOAUTH2\"\nOK \"mail.example.org ready\"\n"
	c.say("", features)
	c.say("CAPABILITY", features)
	c.say(`NOOP "x"`, "OK (TAG \"x\") \"Done\"\n")
	c.say("LISTSCRIPTS", "NO \"Unknown command before the login\"\n")
	c.say(`AUTHENTICATE "PLAIN" "AGFkYQB3cm9uZw=="`, "NO \"Wrong user name or password\"\n")
	c.say("AUTHENTICATE \"PLAIN\"\n{16+}\n"+plain+"\npass\nfirst", "\"\"\nOK \"hi\"\n")
	equal(t, "login", f.came(), "XCLIENT ADDR=127.0.0.1\nAUTHENTICATE \"PLAIN\" {16+}\n"+plain)
	c.passes()
}

func TestSubmission(t *testing.T) {
	f := newFake(t, "220 x\n", map[string]string{
		"EHLO": "250-x\n250-SIZE 100\n250-XCLIENT NAME ADDR\n250-AUTH PLAIN\n250 8BITMIME\n", "XCLIENT": "220 x\n", "AUTH": "334 \n",
		plain: "235 2.7.0 Welcome\n", "dG9rZW4=": "334 eyJzdGF0dXMiOiI0MDEifQ==\n"})
	_, dial := start(t, Submission, f)
	c := dial()
	c.say("EHLO client", "220 mail.example.org ESMTP ready\n250-mail.example.org\n250-AUTH PLAIN LOGIN XOAUTH2\n250-SIZE 100\n250 8BITMIME\n")
	c.say("MAIL FROM:<>", "530 5.7.0 Log in first\n")
	c.say("AUTH", "501 5.5.2 AUTH needs a mechanism\n")
	c.say("AUTH PLAIN !", "501 5.5.2 The login was cancelled or malformed\n")
	c.say("AUTH PLAIN AGFkYQBsYXRlcg==", "454 4.7.0 The login is not possible now: try again later\n")
	f.came()
	c.say("AUTH PLAIN "+plain, "235 2.7.0 Welcome\n")
	equal(t, "login", f.came(), "EHLO mail.example.org\nXCLIENT NAME=[UNAVAILABLE] ADDR=127.0.0.1\nEHLO client\nAUTH PLAIN "+plain+"\n"+plain)
}

// TestLMTPAtSubmission: an MTA that delivers to the wrong port keeps its mail.
func TestLMTPAtSubmission(t *testing.T) {
	_, dial := start(t, Submission, newFake(t, "220 x\n", map[string]string{"EHLO": "250 x\n"}))
	dial().say("LHLO mta", "220 mail.example.org ESMTP ready\n421 4.3.5 This port is for submission, not for LMTP\n")
}

// TestNamedSubmission: a server without AUTH learns from the proxy who sends, as from nginx.
func TestNamedSubmission(t *testing.T) {
	f := newFake(t, "220 x\n", map[string]string{"EHLO": "250-x\n250-XCLIENT NAME ADDR LOGIN\n250 8BITMIME\n", "XCLIENT": "220 x\n"})
	_, dial := start(t, Submission, f)
	c := dial()
	c.say("EHLO client", "220 mail.example.org ESMTP ready\n250-mail.example.org\n250-AUTH PLAIN LOGIN XOAUTH2\n250 8BITMIME\n")
	f.came()
	c.say("AUTH PLAIN "+plain, "235 2.7.0 Welcome\n")
	equal(t, "login", f.came(), "EHLO mail.example.org\nXCLIENT NAME=[UNAVAILABLE] ADDR=127.0.0.1 LOGIN=ada\nEHLO client")
	if got := xtext("a+b=c é@x"); got != "a+2Bb+3Dc+20+C3+A9@x" {
		t.Error(got)
	}
}

// TestLeave: a session ends when the user must leave the server. A server that is silent does not keep a
// client waiting for ever.
func TestLeave(t *testing.T) {
	f := newFake(t, "+OK\n", map[string]string{"CAPA": "-ERR\n", "USER": "+OK\n", "PASS": "+OK\n"})
	s, dial := start(t, POP3, f)
	c := dial()
	c.say("USER ada\nPASS secret", "+OK mail.example.org ready\n+OK\n+OK\n")
	ada := func(one *Session) bool { return one.User == "ada" }
	if n := s.End(func(one *Session) bool { return !ada(one) }); n != 0 {
		t.Errorf("%d sessions of others", n)
	}
	if list := s.Sessions(ada); len(list) != 1 || list[0].Service != POP3 || !list[0].Address.IsLoopback() || list[0].ID == "" || list[0].Active().Before(list[0].Since) {
		t.Errorf("sessions: %+v", list)
	}
	if n := s.End(ada); n != 1 {
		t.Errorf("%d sessions have ended", n)
	}
	c.say("", "-ERR [SYS/TEMP] disconnected by an administrator\n")
	if _, err := c.r.ReadByte(); !errors.Is(err, io.EOF) {
		t.Error(err)
	}
	// It also ends while the proxy logs in to the server.
	slow := newFake(t, "+OK\n", nil)
	s, dial = start(t, POP3, slow)
	c = dial()
	c.say("USER ada\nPASS secret", "+OK mail.example.org ready\n+OK\n")
	for s.End(ada) == 0 {
		runtime.Gosched()
	}
	c.say("", "-ERR [SYS/TEMP] disconnected by an administrator\n")
	s, dial = start(t, POP3, newFake(t, "+OK\n", nil))
	s.o.DialTimeout = 10 * time.Millisecond
	dial().say("USER ada\nPASS secret", "+OK mail.example.org ready\n+OK\n-ERR [SYS/TEMP] The login is not possible now: try again later\n")
}

// FuzzClient: no input of a client causes a panic, or a command to a server before the login.
func FuzzClient(f *testing.F) {
	f.Add(uint8(0), []byte("USER a\r\nPASS b\r\nAUTH PLAIN =\r\n"))
	f.Add(uint8(1), []byte("AUTHENTICATE \"PLAIN\" {3+}\r\nabc\r\nNOOP \"\\\"\"\r\n"))
	f.Add(uint8(2), []byte("EHLO x\r\nAUTH LOGIN\r\n\r\n*\r\n"))
	s := New(Options{Hostname: "x", Mechanisms: auth.Mechanisms, Servers: func(Service) []*Target { return nil }, MaxConnections: 1, LoginTimeout: time.Minute,
		Login: func(context.Context, Service, netip.Addr, auth.Credentials, func(context.Context, *Target) error) (*Target, error) {
			return nil, auth.ErrCredentials
		}})
	f.Fuzz(func(t *testing.T, which uint8, input []byte) {
		service := []Service{POP3, ManageSieve, Submission}[which%3]
		client, server := net.Pipe()
		go io.Copy(io.Discard, client)
		go func() {
			client.Write(input)
			client.Close()
		}()
		conn, _ := clientconn.Accept(server, new(clientconn.Options))
		s.open(conn, &ListenerOptions{Service: service, Plaintext: func(netip.Addr) bool { return true }}).Serve()
		server.Close()
	})
}
