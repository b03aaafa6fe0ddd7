//go:build unix

package delivery

import (
	"bufio"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/e2e/testhost"
)

// TestSieve: two nodes have a Dovecot each, which share the filters. A user installs a filter by
// ManageSieve on one node, and it works on the other one. Spam goes to Junk, a sender gets one
// vacation message from both nodes together, and POP3 shows the mail.
func TestSieve(t *testing.T) {
	dir := sieveFolder(t)
	t.Parallel()
	var err error
	settings := e2e.OnPostgres(t)
	settings["auth"] = map[string]any{"admin_login": true, "default_domain": "example.org"}
	var nodes [2]*node.Node
	for i := range nodes {
		if nodes[i], err = node.New(e2e.Binary, t.TempDir(), settings); err != nil {
			t.Fatal(err)
		}
		e2e.Serve(t, nodes[i])
	}
	conf := setupSieve(t, dir, nodes[0])
	addFilterAdmin(t, nodes[0], conf)
	if err := nodes[0].AddUser(t.Context(), e2e.User, e2e.Password); err != nil {
		t.Fatal(err)
	}
	first, second := startFilter(t, dir, "a", conf, nodes[0]), startFilter(t, dir, "b", conf, nodes[1])

	putScript(t, first.Sieve, `require ["fileinto", "imap4flags", "vacation"];
if header :contains "subject" "invoice" { fileinto :flags "\\Flagged" "Archive"; }
vacation :days 7 "I am away.";
`)
	second.Deliver(t, "invoice 7", "")
	first.Deliver(t, "invoice 8", "")
	second.Deliver(t, "cheap pills", "X-Spam: Yes\r\n")
	second.Deliver(t, "hello", "")

	c := e2e.Login(t, nodes[0], nil)
	for box, want := range map[string]uint32{"INBOX": 1, "Archive": 2, "Junk": 1} {
		data, err := c.Select(box, &imap.SelectOptions{ReadOnly: true}).Wait()
		if err != nil {
			t.Fatal(err)
		}
		if data.NumMessages != want {
			t.Errorf("%s has %d messages, want %d", box, data.NumMessages, want)
		}
	}
	e2e.Select(t, c, "Archive")
	if found, err := c.Search(&imap.SearchCriteria{Flag: []imap.Flag{imap.FlagFlagged}}, nil).Wait(); err != nil || len(found.AllSeqNums()) != 2 {
		t.Errorf("flagged messages: %v, %v; want 2", found, err)
	}
	replies, err := os.ReadFile(filepath.Join(dir, "replies"))
	if err != nil || strings.Count(string(replies), "I am away.") != 1 {
		t.Errorf("the sender got %q, %v; want one vacation message", replies, err)
	}
	if got := e2e.POP3(t, first.POP3, "STAT"); !strings.HasPrefix(got, "+OK 1 ") {
		t.Errorf("POP3 STAT: %q, want one message", got)
	}
}

// sieveFolder returns a directory for Dovecot. It skips the test if Dovecot cannot filter mail here.
func sieveFolder(t *testing.T) string {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skip("Dovecot must be started by root")
	}
	for _, file := range []string{"lmtp", "managesieve", "pop3", "modules/lib90_sieve_plugin.so"} {
		if _, err := os.Stat("/usr/lib/dovecot/" + file); err != nil && !e2e.Strict() {
			t.Skip(err)
		} else if err != nil {
			t.Fatal(err)
		}
	}
	dir, err := os.MkdirTemp("", "sieve") // other users cannot enter the parents of t.TempDir
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	if err := os.Chmod(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	return dir
}

// addFilterAdmin adds the administrator that Dovecot's configuration names.
func addFilterAdmin(t *testing.T, n *node.Node, conf string) {
	t.Helper()
	admin := regexp.MustCompile(`imapc_master_user = (.*)\nimapc_password = (.*)\n`).FindStringSubmatch(conf)
	if admin == nil {
		t.Fatalf("no administrator in\n%s", conf)
	}
	if out, err := n.Run(t.Context(), admin[2]+"\n", "user", "add", admin[1], "--admin", "--password-stdin"); err != nil {
		t.Fatal(out, err)
	}
}

// setupSieve returns the configuration for Dovecot that imapd setup writes.
func setupSieve(t *testing.T, dir string, n *node.Node) string {
	t.Helper()
	file := filepath.Join(dir, "dovecot.conf")
	line := dovecot.Command(e2e.Binary, "setup", "mail.example.org", "--sieve", "-c", filepath.Join(dir, "config.toml"), "--data", filepath.Join(dir, "data"),
		"--cert", n.CertFile, "--key", filepath.Join(filepath.Dir(n.CertFile), "key.pem"), "--dovecot", file, "--scripts", filepath.Join(dir, "scripts"))
	e2e.Run(t, line[0], line[1:]...)
	conf, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(conf)
}

// startFilter starts a Dovecot beside a node, on free ports. Replies to senders go to the file
// replies in dir.
func startFilter(t *testing.T, dir, name, conf string, n *node.Node) (f e2e.SieveFilter) {
	t.Helper()
	send := filepath.Join(dir, "sendmail")
	if err := os.WriteFile(send, []byte("#!/bin/sh\ncat >>"+dir+"/replies\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	replies, err := os.OpenFile(filepath.Join(dir, "replies"), os.O_CREATE|os.O_APPEND, 0o666)
	if err == nil {
		err = errors.Join(replies.Chmod(0o666), replies.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
	var listens []testhost.Endpoint
	replace := func(old, value string) {
		t.Helper()
		if !strings.Contains(conf, old) {
			t.Fatalf("the configuration does not have %q:\n%s", old, conf)
		}
		conf = strings.ReplaceAll(conf, old, value)
	}
	replace("port = 143", "port = "+e2e.Port(n.IMAP))
	conf = strings.ReplaceAll(conf, "port=143", "port="+e2e.Port(n.IMAP)) // only in Dovecot 2.3
	replace("listen = *", "listen = 127.0.0.1")
	var pop3s string
	for old, addr := range map[string]*string{"port = 2424": &f.LMTP, "port = 4190": &f.Sieve, "port = 110": &f.POP3, "port = 995": &pop3s} {
		if *addr, err = testhost.FreeAddr(); err != nil {
			t.Fatal(err)
		}
		replace(old, "port = "+e2e.Port(*addr))
		listens = append(listens, testhost.Endpoint{Network: "tcp", Addr: *addr})
	}
	base := filepath.Join(dir, name)
	if err := os.Mkdir(base, 0o755); err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(base, "dovecot.conf")
	conf += fmt.Sprintf("base_dir = %s/run\nstate_dir = %[1]s/run\ninstance_name = starling-%[2]s\nlog_path = /dev/stderr\nsendmail_path = %[3]s\n", base, name, send)
	if err := os.WriteFile(file, []byte(conf), 0o600); err != nil {
		t.Fatal(err)
	}
	line := dovecot.Command("/usr/sbin/dovecot", "-F", "-c", file)
	process, err := testhost.Start(t.Context(), listens, line[0], line[1:]...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := process.Stop(dovecot.StopTime); err != nil {
			t.Errorf("stop Dovecot: %v", err)
		}
		if t.Failed() {
			t.Logf("log of Dovecot:\n%s", process.Log())
		}
	})
	return f
}

// putScript installs and activates a filter by ManageSieve (RFC 5804).
func putScript(t *testing.T, addr, script string) {
	t.Helper()
	nc, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	r := bufio.NewReader(nc)
	for _, command := range []string{
		"", // the greeting
		fmt.Sprintf("AUTHENTICATE \"PLAIN\" %q\r\n", base64.StdEncoding.EncodeToString([]byte("\x00"+e2e.User+"\x00"+e2e.Password))),
		fmt.Sprintf("PUTSCRIPT \"main\" {%d+}\r\n%s\r\n", len(script), script),
		"SETACTIVE \"main\"\r\n",
	} {
		io.WriteString(nc, command)
		for line := ""; !strings.HasPrefix(line, "OK"); {
			if line, err = r.ReadString('\n'); err != nil || strings.HasPrefix(line, "NO") || strings.HasPrefix(line, "BYE") {
				t.Fatalf("%.20q: %q, %v", command, line, err)
			}
		}
	}
}
