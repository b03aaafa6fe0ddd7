package main

import (
	"bufio"
	"encoding/base64"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
)

// trustingServer starts an IMAP server that agrees to everything. Its greeting has this status.
func trustingServer(t *testing.T, status string) (address string) {
	return loginServer(t, status, "ready", func(string) bool { return true })
}

// loginServer is like trustingServer, but asks accepts about the decoded message of each AUTHENTICATE.
func loginServer(t *testing.T, status, greeting string, accepts func(credentials string) bool) (address string) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	talk := func(c net.Conn) {
		defer c.Close()
		fmt.Fprintf(c, "* %s [CAPABILITY IMAP4rev1 SASL-IR AUTH=PLAIN AUTH=LOGIN AUTH=CRAM-MD5 AUTH=XOAUTH2] %s\r\n", status, greeting)
		for lines := bufio.NewScanner(c); lines.Scan(); {
			tag, command, _ := strings.Cut(lines.Text(), " ")
			if strings.HasPrefix(command, "AUTHENTICATE") {
				credentials, _ := base64.StdEncoding.DecodeString(strings.Fields(command)[2])
				if !accepts(string(credentials)) {
					fmt.Fprintf(c, "%s NO [AUTHENTICATIONFAILED] wrong\r\n", tag)
					continue
				}
			}
			if strings.HasPrefix(command, "EXAMINE") {
				fmt.Fprint(c, "* 0 EXISTS\r\n* OK [UIDVALIDITY 1] valid\r\n* OK [UIDNEXT 1] next\r\n")
			}
			fmt.Fprintf(c, "%s OK [CAPABILITY IMAP4rev1] done\r\n", tag)
		}
	}
	go func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			go talk(c)
		}
	}()
	return ln.Addr().String()
}

func TestCheckUpstreamWarnsOfLogins(t *testing.T) {
	keys := fmt.Sprintf("address = %q\ntls = 'none'\ntokens = ['xoauth2']\n", trustingServer(t, "OK"))
	code, out, errs := checkUpstream(upstreamConfig(t, keys), "secret", "--connections", "1")
	for _, want := range []string{"offers CRAM-MD5:", "accepts a wrong token", "accepts a wrong password", "see the warning"} {
		if code != 0 || !strings.Contains(out, want) {
			t.Errorf("exit code %d, want 0 and %q\n%s%s", code, want, out, errs)
		}
	}
	_, out, _ = checkUpstream(upstreamConfig(t, keys+"probe_passwords = false"), "secret", "--connections", "1")
	if strings.Contains(out, "accepts a wrong") {
		t.Errorf("without probes:\n%s", out)
	}
}

// TestCheckUpstreamWrongPassword: the server refuses made-up users.
func TestCheckUpstreamWrongPassword(t *testing.T) {
	for _, c := range []struct {
		flag, trustsKnownUsers bool
		keys, want             string
		wrongLogins            int32 // under the user's name
	}{
		{keys: "tokens = ['xoauth2']"},
		{trustsKnownUsers: true},
		{flag: true, wrongLogins: 1, want: "a wrong one is refused"},
		{flag: true, wrongLogins: 1, trustsKnownUsers: true, want: "accepts a wrong password"},
		{flag: true, wrongLogins: 1, keys: "probe_passwords = false", want: "a wrong one is refused"},
	} {
		var wrongLogins atomic.Int32
		address := loginServer(t, "OK", "ready", func(credentials string) bool {
			switch {
			case strings.Contains(credentials, "starling-probe-"):
				return false
			case strings.HasSuffix(credentials, "\x00secret"):
				return true
			}
			wrongLogins.Add(1)
			return c.trustsKnownUsers
		})
		file := upstreamConfig(t, fmt.Sprintf("address = %q\ntls = 'none'\n%s", address, c.keys))
		code, out, errs := checkUpstream(file, "secret", "--connections", "1", fmt.Sprintf("--wrong-password=%t", c.flag))
		if code != 0 || !strings.Contains(out, c.want) || wrongLogins.Load() != c.wrongLogins {
			t.Errorf("%+v: exit code %d after %d wrong logins\n%s%s", c, code, wrongLogins.Load(), out, errs)
		}
	}
}

func TestCheckUpstreamRecommendsRelayForCourier(t *testing.T) {
	for _, c := range []struct {
		greeting, mode string
		want           bool
	}{
		{"Courier-IMAP ready.", "track", true},
		{"Courier-IMAP ready.", "relay", false},
		{"ready", "track", false},
	} {
		address := loginServer(t, "OK", c.greeting, func(string) bool { return true })
		file := upstreamConfig(t, fmt.Sprintf("address = %q\ntls = 'none'\nkeep_separator = true\nmode = %q", address, c.mode))
		code, out, errs := checkUpstream(file, "secret", "--connections", "1")
		if code != 0 || strings.Contains(out, "recommended for Courier") != c.want {
			t.Errorf("%+v: exit code %d\n%s%s", c, code, out, errs)
		}
	}
}

func TestNoLoginAfterPreauth(t *testing.T) {
	keys := fmt.Sprintf("address = %q\ntls = 'none'\n", trustingServer(t, "PREAUTH"))
	code, _, errs := checkUpstream(upstreamConfig(t, keys), "any")
	if code != exitNoUpstream || !strings.Contains(errs, "PREAUTH") {
		t.Errorf("exit code %d: %s", code, errs)
	}
}

func TestSetupWarnsOfLogins(t *testing.T) {
	out := newProxyMachine(t).mustSetUp(t, "imap.example.org", "--upstream", trustingServer(t, "OK"), "--upstream-tls", "none")
	for _, want := range []string{"offers CRAM-MD5, XOAUTH2:", "with a wrong password"} {
		if !strings.Contains(out, want) {
			t.Errorf("no %q in\n%s", want, out)
		}
	}
}
