package main

import (
	"bufio"
	"fmt"
	"io"
	"net"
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
		{"submission", smtp("DSN"), 0, `advice .*XCLIENT.*smtpd_authorized_xclient_hosts.*\nverdict .*but see the advice`},
		{"lmtp", lmtp("250 ok"), 0, `verdict +imap, lmtp: all is well\n$`},
		{"lmtp", lmtp("550 5.1.1 unknown"), exitFaults, `lmtp +\S+ fails: 550 .*\nverdict +lmtp does not work`},
		{"lmtp", systemUsers, 0, `advice +LMTP accepts ada, but refuses ada@.*strip_domain.*auth_username_format.*\nverdict .*but see the advice`},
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
