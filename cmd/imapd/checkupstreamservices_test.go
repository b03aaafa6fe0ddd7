package main

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// lineServer starts a server that answers each line by its first word, and returns its address. The
// key "WORD @" has the answer to such a line with an @.
func lineServer(t *testing.T, greeting string, answers map[string]string) string {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	serve := func(c net.Conn) {
		defer c.Close()
		io.WriteString(c, greeting+"\r\n")
		for lines := bufio.NewScanner(c); lines.Scan(); {
			word, _, _ := strings.Cut(lines.Text(), " ")
			answer, known := answers[word]
			if !known {
				t.Errorf("unexpected command %s", word)
				return
			}
			if other := answers[word+" @"]; other != "" && strings.Contains(lines.Text(), "@") {
				answer = other
			}
			io.WriteString(c, answer+"\r\n")
		}
	}
	go func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			serve(c)
		}
	}()
	return ln.Addr().String()
}

func TestCheckUpstreamTriesEachProtocol(t *testing.T) {
	address := freeAddr(t)
	_, file := folder(t, "")
	write(t, file, testConfig+fmt.Sprintf("[[listen]]\naddress = %q\nprotocol = \"imap\"\n[imap]\nplaintext_auth = \"loopback\"\n", address))
	addAda(t, file)
	server := start(t, "serve", "-c", file)
	server.await("serving")
	defer server.stop()

	smtp := func(extension string) string {
		return lineServer(t, "220 x", map[string]string{"EHLO": "250-x\r\n250-" + extension + "\r\n250 AUTH PLAIN", "AUTH": "235 in"})
	}
	lmtp := func(toRecipient string) string {
		return lineServer(t, "220 x", map[string]string{"LHLO": "250 x", "MAIL": "250 ok", "RCPT": toRecipient, "QUIT": "221 bye"})
	}
	systemUsers := lineServer(t, "220 x", map[string]string{
		"LHLO": "250 x", "MAIL": "250 ok", "RCPT": "250 ok", "RCPT @": "550 5.1.1 unknown", "QUIT": "221 bye",
	})
	pop3 := lineServer(t, "+OK", map[string]string{"CAPA": "-ERR", "USER": "+OK", "PASS": "-ERR [SYS/TEMP] no storage"})
	for _, test := range []struct {
		key, address string
		code         int
		out          string
	}{
		{"submission", smtp("XCLIENT ADDR"), 0, `submission +\S+ accepts the login\nverdict +imap, submission: all is well\n$`},
		{"submission", smtp("DSN"), 0, `advice .*XCLIENT.*permit_mynetworks.*any sender address.*smtpd_authorized_xclient_hosts.*\nverdict .*but see the advice`},
		{"lmtp", lmtp("250 ok"), 0, `verdict +imap, lmtp: all is well\n$`},
		{"lmtp", lmtp("550 5.1.1 unknown"), exitFaults, `lmtp +\S+ fails: 550 .*\nverdict +lmtp does not work`},
		{"lmtp", systemUsers, 0, `advice +LMTP accepts ada, but refuses ada@.*auth_username_format.*strip_domain.*\nverdict .*but see the advice`},
		{"pop3", pop3, exitFaults, `pop3 +\S+ fails: .*no storage`},
		{"managesieve", freeAddr(t), exitFaults, `managesieve +\S+ fails: .*connection refused`},
	} {
		config := upstreamConfig(t, fmt.Sprintf("address = %q\ntls = \"none\"\n%s = %q\n", address, test.key, test.address))
		code, out, errs := checkUpstream(config, "secret", "--connections", "1")
		if code != test.code || !regexp.MustCompile(test.out).MatchString(out) {
			t.Errorf("%s: exit code %d, want %d\n%s\n%s", test.key, code, test.code, out, errs)
		}
	}
}

// TestCheckAdvisesDeliveryThroughNodes: only several servers can have one user's mail open.
func TestCheckAdvisesDeliveryThroughNodes(t *testing.T) {
	const common = `store.kind = "none"
		tls.certificates = []
		auth.default_domain = "example.org"
		listen = [{ address = "127.0.0.1:0", protocol = "imap" }]
		[[upstream]]
		name = "old"
		users = ["*"]
		strip_domain = true
		tls = "none"
		`
	first, second := oldServerAddress(t), oldServerAddress(t)
	lmtp := lineServer(t, "220 x", map[string]string{"LHLO": "250 x", "MAIL": "250 ok", "RCPT": "250 ok", "QUIT": "221 bye"})
	_, lmtpPort, _ := net.SplitHostPort(lmtp)
	for upstream, advised := range map[string]bool{
		fmt.Sprintf("servers = [%q, %q]", first, second):                           true,
		fmt.Sprintf("servers = [%q, %q]\nlmtp = \":%s\"", first, second, lmtpPort): false,
		fmt.Sprintf("servers = [%q]", first):                                       false,
		fmt.Sprintf("address = %q", first):                                         false,
	} {
		config := filepath.Join(t.TempDir(), "config.toml")
		write(t, config, common+upstream)
		code, out, errs := checkUpstream(config, "secret", "--connections", "1")
		if code != 0 || strings.Contains(out, "mail for a pool must go through the nodes") != advised {
			t.Errorf("%s: exit code %d, want 0 and advice: %t\n%s\n%s", upstream, code, advised, out, errs)
		}
	}
}

// oldServerAddress starts an oldServer, and returns its address.
func oldServerAddress(t *testing.T) string {
	return regexp.MustCompile(`127\.0\.0\.1:\d+`).FindString(new(oldServer).start(t))
}

// TestCheckAdvisesHidingAuth: only if submission calls the password wrong.
func TestCheckAdvisesHidingAuth(t *testing.T) {
	const advice = "Only if Postfix has no passwords, as behind nginx, " +
		"add -o smtpd_discard_ehlo_keywords=auth to the service in master.cf that only the nodes use"
	smtp := func(toAuth string) string {
		return lineServer(t, "220 x", map[string]string{"EHLO": "250-x\r\n250 AUTH PLAIN", "AUTH": toAuth})
	}
	pop3 := lineServer(t, "+OK", map[string]string{"CAPA": "-ERR", "USER": "+OK", "PASS": "-ERR [AUTH] wrong password"})
	for _, test := range []struct {
		key, address string
		code         int
		advised      bool
	}{
		{"submission", smtp("535 5.7.8 Error: authentication failed"), exitFaults, true},
		{"submission", smtp("454 4.7.0 Temporary authentication failure"), exitFaults, false},
		{"submission", smtp("235 in"), 0, false},
		{"submission", freeAddr(t), exitFaults, false},
		{"pop3", pop3, exitFaults, false},
	} {
		config := upstreamConfig(t, new(oldServer).start(t)+fmt.Sprintf("\n%s = %q\n", test.key, test.address))
		code, out, errs := checkUpstream(config, "secret", "--connections", "1")
		if code != test.code || strings.Contains(out, advice) != test.advised {
			t.Errorf("%+v: exit code %d\n%s\n%s", test, code, out, errs)
		}
	}
}
