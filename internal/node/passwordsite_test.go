package node

import (
	"bufio"
	"context"
	"encoding/base64"
	"fmt"
	"net"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/config"
)

// serveLines starts a server that answers each line, unless the answer is empty, and returns its address.
func serveLines(t *testing.T, greeting string, answer func(line string) string) string {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var serving sync.WaitGroup
	t.Cleanup(func() {
		ln.Close()
		serving.Wait()
	})
	talk := func(c net.Conn) {
		defer c.Close()
		defer context.AfterFunc(t.Context(), func() { c.Close() })()
		fmt.Fprint(c, greeting+"\r\n")
		for lines := bufio.NewScanner(c); lines.Scan(); {
			if text := answer(lines.Text()); text != "" {
				fmt.Fprint(c, text+"\r\n")
			}
		}
	}
	serving.Go(func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			serving.Go(func() { talk(c) })
		}
	})
	return ln.Addr().String()
}

// A loginBackend has the addresses of servers that only answer logins.
type loginBackend struct {
	imap       string
	submission string
	services   string // the keys for the other protocols
}

// startLoginBackend starts servers that accept rightPassword or, if they are trusting, any password.
func startLoginBackend(t *testing.T, trusting bool) loginBackend {
	verdict := func(line, yes, no string) string {
		plain, _ := base64.StdEncoding.DecodeString(line[strings.LastIndex(line, " ")+1:])
		if trusting || strings.HasSuffix(string(plain), "\x00"+rightPassword) || line == "PASS "+rightPassword {
			return yes
		}
		return no
	}
	imap := serveLines(t, "* OK [CAPABILITY IMAP4rev1 SASL-IR AUTH=PLAIN] ready", func(line string) string {
		const done = " OK [CAPABILITY IMAP4rev1] done"
		tag, command, _ := strings.Cut(line, " ")
		if strings.HasPrefix(command, "AUTHENTICATE") {
			return tag + verdict(line, done, " NO [AUTHENTICATIONFAILED] wrong")
		}
		return tag + done
	})
	pop3 := serveLines(t, "+OK", func(line string) string {
		switch {
		case line == "CAPA":
			return "+OK\r\n."
		case strings.HasPrefix(line, "PASS"):
			return verdict(line, "+OK", "-ERR [AUTH] wrong")
		}
		return "+OK"
	})
	sieve := serveLines(t, "\"SASL\" \"PLAIN\"\r\nOK", func(line string) string {
		if strings.HasPrefix(line, "AUTHENTICATE") {
			return "" // a literal follows
		}
		return verdict(line, "OK", `NO "wrong"`)
	})
	smtp := serveLines(t, "220 ready", func(line string) string {
		if strings.HasPrefix(line, "AUTH") {
			return verdict(line, "235 2.7.0 welcome", "535 5.7.8 wrong")
		}
		return "250-backend\r\n250 AUTH PLAIN"
	})
	return loginBackend{imap, smtp, fmt.Sprintf("pop3 = %q\nmanagesieve = %q\nsubmission = %q\n", pop3, sieve, smtp)}
}

// A loginDialogue is a login by PLAIN in one protocol.
type loginDialogue struct {
	send string
	// end matches all output up to the result. Its group is not empty after a success.
	end *regexp.Regexp
}

var loginDialogues = map[string]loginDialogue{
	config.ProtocolIMAP:        {"a AUTHENTICATE PLAIN %s\r\n", regexp.MustCompile(`\na (OK)?`)},
	config.ProtocolPOP3:        {"AUTH PLAIN %s\r\n", regexp.MustCompile(`\n(?:(\+OK)|-ERR)`)},
	config.ProtocolManageSieve: {"AUTHENTICATE \"PLAIN\" %q\r\n", regexp.MustCompile(`\nOK.*\n(?:(OK)|NO|BYE)`)},
	config.ProtocolSubmission:  {"EHLO client\r\nAUTH PLAIN %s\r\n", regexp.MustCompile(`\n(?:(235)|[45])`)},
	config.ProtocolSASL: {
		"VERSION\t1\t1\nCPID\t1\nAUTH\t1\tPLAIN\tservice=smtp\trip=203.0.113.7\tresp=%s\n",
		regexp.MustCompile(`\n(?:(OK)|FAIL)`),
	},
}

// admits reports whether a login by a protocol, or to the console, succeeds.
func (s *testSite) admits(protocol, user, password string) bool {
	if protocol == ProtocolConsole {
		return s.logInToConsole(user, password) != nil
	}
	c, err := net.Dial("tcp", s.Addresses()[protocol])
	s.must(err)
	defer c.Close()
	c.SetDeadline(time.Now().Add(testTimeout))
	dialogue := loginDialogues[protocol]
	fmt.Fprintf(c, dialogue.send, base64.StdEncoding.EncodeToString([]byte("\x00"+user+"\x00"+password)))
	output := ""
	for lines := bufio.NewScanner(c); lines.Scan(); {
		output += lines.Text() + "\n"
		if end := dialogue.end.FindStringSubmatch(output); end != nil {
			return end[1] != ""
		}
	}
	if protocol != config.ProtocolSASL { // it reports a temporary failure by hanging up
		s.t.Fatalf("the login of %s by %s has no result: %q", user, protocol, output)
	}
	return false
}
