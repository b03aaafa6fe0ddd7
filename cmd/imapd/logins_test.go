package main

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"
)

// plain returns AUTHENTICATE PLAIN for a user who acts for the user identity.
func plain(identity, user, password string) string {
	return "AUTHENTICATE PLAIN " + base64.StdEncoding.EncodeToString([]byte(identity+"\x00"+user+"\x00"+password))
}

// TestLoginsBesideOwn: app passwords and administrators' logins work over IMAP, and an
// administrator sees who has used them.
func TestLoginsBesideOwn(t *testing.T) {
	t.Parallel()
	addr := freeAddr(t)
	_, file := folder(t, "\n[[listen]]\naddress = \""+addr+"\"\nprotocol = \"imap\"\n\n[imap]\nplaintext_auth = \"loopback\"\n")
	content, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	write(t, file, strings.Replace(string(content), "[auth]\n", "[auth]\nadmin_login = true\n", 1))
	run := func(args ...string) string {
		t.Helper()
		return strings.TrimSpace(imapd(t, append(args, "-c", file)...))
	}
	run("user", "add", "alice", "--random")
	_, master, _ := strings.Cut(run("user", "add", "root", "--random", "--admin"), " ")
	server := start(t, "serve", "-c", file)
	server.await("serving")
	phone := run("user", "app-password", "add", "alice", "--name", "Phone")
	printer := run("user", "app-password", "add", "alice", "--name", "Printer", "--protocol", "smtp")

	c := dialIMAP(t, addr)
	c.do(fmt.Sprintf("LOGIN alice %q", printer), "NO [AUTHENTICATIONFAILED]")
	if line := server.await("authentication failed"); line["reason"] != "app-password-protocol" {
		t.Errorf("%v", line)
	}
	c.do(fmt.Sprintf("LOGIN alice %q", phone), "OK ")
	if err := eventually(func() error { // the use is recorded after the login
		if out := run("user", "app-password", "list", "alice"); strings.Count(out, " never ") != 1 || !strings.Contains(out, " 127.0.0.1") {
			return fmt.Errorf("unexpected list:\n%s", out)
		}
		return nil
	}); err != nil {
		t.Error(err)
	}

	agent := dialIMAP(t, addr)
	agent.do(plain("root", "alice", strings.ReplaceAll(phone, " ", "")), "NO [AUTHORIZATIONFAILED]")
	agent.do(plain("alice", "root", master), "OK ")
	for line := server.await("login"); line["authcid"] != "root" || line["user"] != "alice"; {
		line = server.await("login")
	}
	var who whoResult
	if err := json.Unmarshal([]byte(run("who", "root", "--json")), &who); err != nil || len(who.Connections) != 1 || who.Connections[0].User != "alice" || who.Connections[0].Agent != "root" {
		t.Errorf("%+v, %v", who, err)
	}
	if out := run("who"); !strings.Contains(out, "alice (by root)") {
		t.Error(out)
	}
	both := dialIMAP(t, addr)
	both.do(fmt.Sprintf("LOGIN alice*root %s", master), "OK ")
	if line := server.await("login"); line["authcid"] != "root" || line["user"] != "alice" {
		t.Errorf("%v", line)
	}
	run("user", "passwd", "root", "--random")
	agent.until("* BYE [EXPIRED] the administrator's login is no longer valid")
	run("user", "app-password", "revoke", "alice", "Phone")
	c.until("* BYE [EXPIRED] ")
	server.stop()
}

// TestExpiredWhileWaiting: a client in IDLE gets BYE if its backend closes the connections and
// then refuses to log in again.
func TestExpiredWhileWaiting(t *testing.T) {
	t.Parallel()
	server, addr := &oldServer{}, freeAddr(t)
	_, file := folder(t, fmt.Sprintf("[imap]\nplaintext_auth = \"loopback\"\n[[listen]]\naddress = %q\nprotocol = \"imap\"\n", addr)+
		"[[upstream]]\nname = \"old\"\nusers = [\"ada\"]\n"+server.start(t))
	p := start(t, "serve", "--config", file)
	p.await("serving")
	c := dialIMAP(t, addr)
	c.do("LOGIN ada secret", "OK")
	c.do("SELECT INBOX", "OK")
	fmt.Fprint(c, "a IDLE\r\n")
	c.until("+ ")
	server.expire()
	c.until("* BYE")
	p.stop()
}
