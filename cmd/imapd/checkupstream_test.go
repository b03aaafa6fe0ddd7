package main

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/starling-mail/starling/e2e/courier"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/testhost"
)

// upstreamConfig returns a configuration with one backend, whose only user is ada.
func upstreamConfig(t *testing.T, upstream string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "config.toml")
	write(t, file, "[store]\nkind = \"none\"\n[tls]\ncertificates = []\n[[listen]]\naddress = \"127.0.0.1:0\"\nprotocol = \"imap\"\n"+
		"[[upstream]]\nname = \"old\"\nusers = [\"ada\"]\n"+upstream)
	return file
}

// checkUpstream runs check-upstream for ada with this password.
func checkUpstream(config, password string, args ...string) (code int, out, errs string) {
	var stdout, stderr bytes.Buffer
	args = append([]string{"check-upstream", "--config", config, "--user", "ada", "--password-stdin"}, args...)
	code = run(args, strings.NewReader(password+"\n"), &stdout, &stderr)
	return code, stdout.String(), stderr.String()
}

// TestCheckUpstream runs check-upstream on a server that supports everything: Starling itself. If a
// setting is wrong, the error must name the cause.
func TestCheckUpstream(t *testing.T) {
	cert, key, err := testhost.SelfSigned(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	implicit, plain := freeAddr(t), freeAddr(t)
	_, file := folder(t, "")
	write(t, file, strings.Replace(testConfig, "certificates = []", fmt.Sprintf("certificates = [{cert = %q, key = %q}]", cert, key), 1)+
		fmt.Sprintf("[[listen]]\naddress = %q\nprotocol = \"imaps\"\n[[listen]]\naddress = %q\nprotocol = \"imap\"\n", implicit, plain))
	addAda(t, file)
	server := start(t, "serve", "-c", file)
	server.await("serving")
	defer server.stop()

	tls := fmt.Sprintf("address = %q\nca_file = %q\n", implicit, cert)
	for name, c := range map[string]struct {
		upstream string
		password string
		args     []string
		code     int
		out      string // regular expressions
		errs     string
	}{
		"all is well": {tls, "secret", nil, 0,
			`(?s)upstream +old, for ada\n.*TLS 1.3; certificate for localhost, 127.0.0.1, until 20.*native +CONDSTORE, QRESYNC\n.*` +
				`mailboxes +6, with the hierarchy separator "/"\nnamespace +personal: ""\nmailbox +INBOX: 0 messages.*idle +accepted.*verdict +imap: all is well\n$`, `^$`},
		"STARTTLS":                 {fmt.Sprintf("address = %q\ntls = \"starttls\"\nca_file = %q\n", plain, cert), "secret", nil, 0, `TLS 1.3`, `^$`},
		"writing":                  {tls, "secret", []string{"--write"}, 0, `(?s)(new message +reported \d+\.\d ms after.*){3}`, `^$`},
		"certificate ends":         {tls, "secret", []string{"--cert-days", "60"}, 3, `verdict +the certificate expires on`, `the certificate expires on`},
		"no such mailbox":          {tls, "secret", []string{"--mailbox", "nowhere"}, 1, ``, `EXAMINE: server says NO`},
		"wrong password":           {tls, "wrong", nil, 4, `greeting`, `old: login as ada was refused: wrong user name or password; AUTHENTICATE: server says NO \[AUTHENTICATIONFAILED\]`},
		"another name":             {tls + "server_name = \"imap.example.org\"\n", "secret", nil, 1, ``, `certificate is for localhost, 127.0.0.1, not for imap.example.org \(set server_name `},
		"unknown signer":           {fmt.Sprintf("address = %q\n", implicit), "secret", nil, 1, ``, `the certificate is not signed by a trusted CA \(check ca_file\)`},
		"no TLS there":             {fmt.Sprintf("address = %q\n", plain), "secret", nil, 1, ``, `does not use implicit TLS \(try tls = "starttls", or another port\)`},
		"no passwords without TLS": {fmt.Sprintf("address = %q\ntls = \"none\"\n", plain), "secret", nil, 1, `passwords and mail are sent in clear text`, `accepts no passwords on this connection \(check tls\)`},
		"TLS where none is asked for": {fmt.Sprintf("address = %q\ntls = \"none\"\nresponse_timeout = \"100ms\"\n", implicit), "secret", nil, 1, ``,
			`no answer in time; if the backend uses implicit TLS, set tls = "implicit"`},
		"no server":      {fmt.Sprintf("address = %q\n", freeAddr(t)), "secret", nil, 1, ``, `connection refused: nothing listens there \(start the backend, or correct address\)`},
		"master refused": {tls + "login = \"master\"\nmaster_user = \"root\"\nmaster_password = \"x\"\n", "secret", nil, 4, `login +as ada, in`, `old: login as root, for ada was refused`},
	} {
		t.Run(name, func(t *testing.T) {
			code, out, errs := checkUpstream(upstreamConfig(t, c.upstream), c.password, c.args...)
			if code != c.code || !regexp.MustCompile(c.out).MatchString(out) || !regexp.MustCompile(c.errs).MatchString(errs) {
				t.Errorf("exit code %d, want %d\n%s\n%s", code, c.code, out, errs)
			}
			if strings.Contains(out+errs, "secret") {
				t.Error("the password was printed")
			}
		})
	}
	if list := imapd(t, "check-upstream", "--help"); !strings.Contains(list, "Exit codes: 0 all is well") {
		t.Error(list)
	}
	_, out, _ := checkUpstream(upstreamConfig(t, tls), "secret")
	if strings.Contains(out, "imapd-check") || !strings.Contains(out, "mailboxes     6,") {
		t.Errorf("a mailbox was left behind:\n%s", out)
	}
}

// An oldServer is an IMAP server with few capabilities, some of them faulty.
type oldServer struct {
	caps     string
	greeting string
	mute     bool   // reports no new messages
	lateIdle bool   // accepts IDLE, but reports new messages only at its end
	limit    int    // of all logins; 0: none
	refusal  string // of a login beyond limit; empty: the server hangs up
	login    string // the only accepted login command; empty: any

	mu       sync.Mutex
	messages int
	logins   int
	open     map[net.Conn]bool
	refuses  bool // refuses all logins
}

// expire ends all connections and refuses further logins.
func (s *oldServer) expire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refuses = true
	for c := range s.open {
		c.Close()
	}
}

func (s *oldServer) start(t *testing.T) string {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var work sync.WaitGroup
	t.Cleanup(work.Wait)
	t.Cleanup(func() { ln.Close() })
	work.Go(func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			work.Go(func() {
				defer c.Close()
				s.serve(c)
			})
		}
	})
	return fmt.Sprintf("address = %q\ntls = \"none\"\n", ln.Addr())
}

func (s *oldServer) serve(c net.Conn) {
	s.mu.Lock()
	if s.open == nil {
		s.open = map[net.Conn]bool{}
	}
	s.open[c] = true
	s.mu.Unlock()
	r := bufio.NewReader(c)
	greeting := s.greeting
	if greeting == "" {
		greeting = "* OK [CAPABILITY IMAP4rev1 " + s.caps + "] old\x1b[2J server"
	}
	fmt.Fprintf(c, "%s\r\n", greeting)
	seen := 0
	for {
		line, err := r.ReadString('\n')
		tag, command, _ := strings.Cut(strings.TrimSpace(line), " ")
		verb, args, _ := strings.Cut(command, " ")
		if err != nil {
			return
		}
		s.mu.Lock()
		if verb == "LOGIN" {
			s.logins++
		}
		switch full := verb == "LOGIN" && s.limit > 0 && s.logins > s.limit; {
		case full && s.refusal == "":
			s.mu.Unlock()
			return
		case full:
			tag += " NO " + s.refusal
		case verb == "APPEND":
			size, _ := strconv.Atoi(strings.TrimRight(args[strings.IndexByte(args, '{')+1:], "}"))
			fmt.Fprint(c, "+ go on\r\n")
			_, _ = io.CopyN(io.Discard, r, int64(size)+2)
			s.messages++
		case verb == "NOOP" && s.messages != seen && !s.mute:
			seen = s.messages
			fmt.Fprintf(c, "* %d EXISTS\r\n", seen)
		case verb == "LIST":
			fmt.Fprint(c, "* LIST (\\HasNoChildren) \".\" INBOX\r\n* LIST (\\Noselect) \".\" lists\r\n")
		case verb == "EXAMINE", verb == "SELECT":
			fmt.Fprint(c, "* 0 EXISTS\r\n* OK [UIDVALIDITY 7] x\r\n* OK [UIDNEXT 1] x\r\n")
		case verb == "STATUS":
			fmt.Fprint(c, "* STATUS INBOX (MESSAGES 0 UIDNEXT 1 UIDVALIDITY 7 UNSEEN 0)\r\n")
		case verb == "IDLE" && s.lateIdle:
			s.mu.Unlock()
			fmt.Fprint(c, "+ idling\r\n")
			_, _ = r.ReadString('\n') // DONE
			s.mu.Lock()
			fmt.Fprintf(c, "* %d EXISTS\r\n", s.messages)
		case verb == "IDLE", verb == "NOTIFY":
			tag += " NO"
		case verb == "LOGIN" && s.login == "" && !strings.Contains(args, "secret"):
			tag += " NO [AUTHENTICATIONFAILED]"
		case (verb == "LOGIN" || verb == "AUTHENTICATE") && (s.refuses || s.login != "" && s.login != command):
			tag += " NO [AUTHENTICATIONFAILED]"
		}
		s.mu.Unlock()
		if !strings.Contains(tag, " NO") {
			tag += " OK"
		}
		if _, err := fmt.Fprintf(c, "%s done\r\n", tag); err != nil {
			return
		}
	}
}

const allIsWell = `verdict +imap: all is well\n$`

// TestCheckOldUpstream runs check-upstream on servers with few or faulty capabilities. The output
// must name the missing features and the faults.
func TestCheckOldUpstream(t *testing.T) {
	for name, c := range map[string]struct {
		server    *oldServer
		args      []string
		code      int
		out, errs string
	}{
		"without IDLE": {&oldServer{}, []string{"--write"}, 0,
			`(?s)greeting +old\?\[2J server.*absent +MOVE: not supported by the backend\n.*mailboxes +1, with the hierarchy separator "\.".*idle +absent.*(new message +reported \d.*){3}` + allIsWell, `^$`},
		"MOVE by UIDPLUS":         {&oldServer{caps: "UIDPLUS"}, nil, 0, `emulated +MOVE: COPY, STORE and UID EXPUNGE`, `^$`},
		"tells nothing":           {&oldServer{mute: true}, []string{"--write", "--wait", "200ms"}, 3, `new message +not reported within 200ms`, `a change was not reported within 200ms`},
		"IDLE tells nothing":      {&oldServer{caps: "IDLE", lateIdle: true}, []string{"--write", "--wait", "500ms"}, 3, `not reported within 500ms\nadvice .*idled`, `a change was not reported`},
		"IDLE is refused":         {&oldServer{caps: "IDLE"}, nil, 3, `idle +refused`, `advertises IDLE, but refuses it`},
		"no IMAP":                 {&oldServer{greeting: "220 mail.example.org ESMTP"}, nil, 1, ``, `not an IMAP server, or a broken one.*SMTP`},
		"POP3":                    {&oldServer{greeting: "+OK Dovecot ready"}, nil, 1, ``, `greets like a POP3 server`},
		"Dovecot without a limit": {&oldServer{greeting: "* OK [CAPABILITY IMAP4rev1] Dovecot ready."}, nil, 0, `addresses +not tested(?s).*` + allIsWell, `^$`},
		"Courier without a limit": {&oldServer{greeting: "* OK [CAPABILITY IMAP4rev1] Courier-IMAP ready."}, []string{"--connections", "3"}, 0, `limit +none found with 3 connections(?s).*` + allIsWell, `^$`},
		"limit for a user":        {&oldServer{limit: 3, refusal: "[LIMIT]"}, nil, 0, `limit +3 connections of one user(?s).*` + allIsWell, `^$`},
		"limit of one":            {&oldServer{caps: "IDLE", lateIdle: true, limit: 1, refusal: "[LIMIT]"}, nil, 0, `in IDLE, at most 1 for a user`, `^$`},
		"limit for an address":    {&oldServer{limit: 4}, nil, 0, `limit +4 connections from 127.0.0.1(?s).*advice +raise .*MAXPERIP.*but see the advice`, `^$`},
		"limit in other words":    {&oldServer{limit: 4, refusal: "enough"}, nil, 0, `advice +if this is a limit.* below 4`, `^$`},
		"Dovecot without trust":   {&oldServer{greeting: "* OK [CAPABILITY IMAP4rev1] Dovecot ready.", limit: 2, refusal: "[LIMIT]"}, nil, 0, `advice +add 127\.0\.0\.1 and every other node to login_trusted_networks`, `^$`},
		"no connections":          {&oldServer{}, []string{"--connections", "0"}, 2, `^$`, `--connections must be at least 1`},
		"NOTIFY is refused":       {&oldServer{caps: "NOTIFY"}, nil, 0, `notify +advertised, but refused(?s).*neither NOTIFY nor IDLE: all mailboxes are polled, so their changes arrive up to 30s late`, `^$`},
		"QRESYNC is a lie":        {&oldServer{caps: "QRESYNC ENABLE"}, nil, 3, `absent +CONDSTORE, QRESYNC: the backend does not enable QRESYNC`, `does not enable it`},
	} {
		t.Run(name, func(t *testing.T) {
			code, out, errs := checkUpstream(upstreamConfig(t, c.server.start(t)), "secret", c.args...)
			if code != c.code || !regexp.MustCompile(c.out).MatchString(out) || !regexp.MustCompile(c.errs).MatchString(errs) {
				t.Errorf("exit code %d, want %d\n%s\n%s", code, c.code, out, errs)
			}
		})
	}
}

// TestCheckShowsUTF8: the extension is a feature like others, and needs no note.
func TestCheckShowsUTF8(t *testing.T) {
	for keys, want := range map[string]string{"": "absent", "emulate_utf8 = true": "emulated"} {
		upstream := new(oldServer).start(t) + "\n" + keys + "\n"
		code, out, errs := checkUpstream(upstreamConfig(t, upstream), "secret")
		if code != 0 || !regexp.MustCompile(want+` +UTF8=ACCEPT(?s).*`+allIsWell).MatchString(out) {
			t.Errorf("%q: exit code %d\n%s\n%s", keys, code, out, errs)
		}
	}
}

// TestCheckWithToken: a user with a token logs in by the first mechanism in the configuration.
func TestCheckWithToken(t *testing.T) {
	token := filepath.Join(t.TempDir(), "token")
	write(t, token, "hush\n")
	for tokens, c := range map[string]struct {
		login, errs string
		code        int
	}{
		`["xoauth2", "oauthbearer"]`: {login: "AUTHENTICATE XOAUTH2 dXNlcj1hZGEBYXV0aD1CZWFyZXIgaHVzaAEB"},
		`["oauthbearer"]`:            {login: "AUTHENTICATE OAUTHBEARER bixhPWFkYSwBYXV0aD1CZWFyZXIgaHVzaAEB"},
		`[]`:                         {errs: `"tokens" is empty for the [[upstream]] old`, code: 2},
	} {
		server := &oldServer{caps: "SASL-IR", login: c.login}
		var out, errs bytes.Buffer
		code := run([]string{"check-upstream", "--config", upstreamConfig(t, server.start(t)+"tokens = "+tokens+"\n"), "--user", "ada", "--token-file", token}, nil, &out, &errs)
		if code != c.code || !strings.Contains(errs.String(), c.errs) || strings.Contains(out.String()+errs.String(), "hush") {
			t.Errorf("%s: exit code %d\n%s\n%s", tokens, code, out.String(), errs.String())
		}
	}
}

// TestCheckOthers: check-upstream finds no faults in Dovecot and Courier.
func TestCheckOthers(t *testing.T) {
	testhost.NeedReal(t)
	t.Parallel() // Courier starts slowly
	d, err := dovecot.Start(t.Context(), dovecot.Config{Users: []string{"ada"}, Password: "secret"})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	c, err := courier.Start(t.Context(), courier.Config{Users: []string{"ada"}, Password: "secret"})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for name, o := range map[string]struct{ upstream, out string }{
		"dovecot": {fmt.Sprintf("address = %q\ntls = \"none\"\n", d.IMAP), `(?s)native +CONDSTORE, QRESYNC\n.*idle +accepted.*(new message +reported \d.*){3}` + allIsWell},
		"courier": {fmt.Sprintf("address = %q\ntls = \"none\"\n", c.IMAP), `(?s)absent +CONDSTORE.*personal: "INBOX\.".*(new message +reported \d.*){3}all is well`},
	} {
		t.Run(name, func(t *testing.T) {
			code, out, errs := checkUpstream(upstreamConfig(t, o.upstream), "secret", "--write", "--connections", "2")
			if code != 0 || !regexp.MustCompile(o.out).MatchString(out) {
				t.Errorf("exit code %d\n%s\n%s", code, out, errs)
			}
		})
	}
}

func TestCheckUpstreamInRelayMode(t *testing.T) {
	server := &oldServer{caps: "IMAP4rev1 IDLE", limit: 2, refusal: "NO [LIMIT] too many connections"}
	keys := server.start(t) + "mode = \"relay\"\nkeep_separator = true\n"
	_, out, errs := checkUpstream(upstreamConfig(t, keys), "secret")
	if strings.Contains(out, "emulated") || strings.Contains(out, "share") || !strings.Contains(out, "further ones are refused") {
		t.Errorf("got the promises of tracking:\n%s%s", out, errs)
	}
}
