package node

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/config"
)

// readerCommands are what a client with a read-only password tries. BOX stands for a mailbox.
var readerCommands = []string{
	"SELECT BOX", "SELECT BOX (CONDSTORE)", "EXAMINE BOX", "CLOSE", "UNSELECT", "NOOP", "CHECK",
	"FETCH 1:* BODY[]", "UID FETCH 1:* (RFC822 FLAGS)", "FETCH 2 RFC822.TEXT", "FETCH 1:2 BINARY[1]", "UID FETCH 2 BODY[TEXT]<0.2>",
	`STORE 1:* +FLAGS (\Seen)`, `UID STORE 2 FLAGS.SILENT (reader)`, `UID STORE 1 +FLAGS.SILENT (\Deleted)`,
	`uid store 3 -flags (\Deleted)`, `STORE 1 (UNCHANGEDSINCE 99) +FLAGS (reader)`, "STORE 1 +X-GM-LABELS (reader)",
	"EXPUNGE", "UID EXPUNGE 1:*", "COPY 1 BOX", "UID COPY 1:* BOX", "MOVE 1 BOX", "UID MOVE 2 BOX",
	"APPEND BOX {6+}\r\nreader", "REPLACE 1 BOX {6+}\r\nreader", "APPEND BOX {13+}\r\nx DELETE Work",
	"CREATE reader", "DELETE BOX", "RENAME BOX reader", "SUBSCRIBE BOX", "UNSUBSCRIBE BOX",
	"SETACL BOX bob lr", "DELETEACL BOX bob", `SETMETADATA BOX (/private/comment "reader")`, `SETQUOTA "" (STORAGE 1)`,
	"RESETKEY", "XREADER BOX", "MYRIGHTS BOX", "STATUS BOX (RECENT UNSEEN)", "SEARCH ALL", `LIST "" *`, "GETQUOTAROOT BOX",
}

// writingCommand matches a line for a backend that would change something.
var writingCommand = regexp.MustCompile(`(?i)^\S+ (UID )?(STORE|EXPUNGE|COPY|MOVE|APPEND|REPLACE|CREATE|DELETE|RENAME|` +
	`(UN)?SUBSCRIBE|SET|RESETKEY|X|FETCH .*(BODY\[|BINARY\[|RFC822(\.TEXT)?[ )\r]))`)

// TestReadOnlyPassword: random pipelined commands change nothing, although another client writes to the same
// mailbox, and in the proxy through the same connections.
func TestReadOnlyPassword(t *testing.T) {
	t.Parallel()
	for _, place := range []string{"store", "backend"} {
		t.Run(place, func(t *testing.T) {
			t.Parallel()
			home := runSite(t, fmt.Sprint("auth.admin_login = ", place == "backend"))
			fillAccount(home)
			before := describeAccount(home)
			front := home
			var sent siteLog
			if place == "backend" {
				front = runSite(t, masterBridgeKeys(recordRequests(t, home.Addresses()[config.ProtocolIMAP], &sent), ""))
			}
			writer := front.logInByIMAP("ada@example.org", front.issue("ada", "Writer"))
			reader := front.logInByIMAP("ada@example.org", front.issue("ada", "Reader", auth.ProtocolIMAPRead))
			if writer == nil || reader == nil {
				t.Fatalf("a login is refused:\n%s", front.lines.text.String())
			}
			checkReaderResponses(t, reader)
			writer.succeed(t, "SELECT INBOX")
			random := rand.New(rand.NewPCG(1, 2))
			for range 60 {
				writer.succeed(t, "STORE 1 +FLAGS (writer)")
				front.must(reader.WriteLine(randomCommands(random) + "end NOOP"))
				writer.succeed(t, "STORE 1 -FLAGS (writer)")
				reader.SetDeadline(time.Now().Add(testTimeout))
				_, _, err := reader.ReadUntil("end OK")
				front.must(err)
			}
			if after := describeAccount(home); after != before {
				t.Errorf("before:\n%s\nafter:\n%s", before, after)
			}
			sent.mu.Lock()
			defer sent.mu.Unlock()
			for line := range strings.Lines(sent.text.String()) {
				if writingCommand.MatchString(line) && !strings.Contains(line, "writer") {
					t.Errorf("the backend got %q", line)
				}
			}
		})
	}
}

func checkReaderResponses(t *testing.T, reader *mailClient) {
	for _, step := range []struct{ command, want string }{
		{"SELECT Work", `(?s)PERMANENTFLAGS \(\).*\nOK \[READ-WRITE\]`},
		{"FETCH 1 BODY[TEXT]", `(?s)text.*\nOK`},
		{`STORE 1 +FLAGS (\Seen)`, `^\nOK`},
		{`STORE 1 +FLAGS (\deleted)`, `^\nNO \[NOPERM\]`},
		{"STORE 1 (UNCHANGEDSINCE 99) +FLAGS (claimed)", `^\nNO \[NOPERM\]`},
		{"EXPUNGE", `^\nNO \[NOPERM\]`},
		{"XFUTURE", `^\nNO \[NOPERM\]`},
		{"MYRIGHTS Work", `MYRIGHTS "?Work"? "?lr"?\nOK`},
		{`LIST "" Work RETURN (MYRIGHTS)`, `MYRIGHTS "?Work"? "?lr"?\nOK|^\nNO \[NOPERM\]`},
		{"EXAMINE Work", `\nOK \[READ-ONLY\]`},
	} {
		untagged, status, err := reader.Exchange("a", step.command)
		got := strings.Join(untagged, "\n") + "\n" + status
		if err != nil || !regexp.MustCompile(step.want).MatchString(got) {
			t.Errorf("%s: %q, %v", step.command, got, err)
		}
	}
}

// randomCommands returns some of readerCommands, a few of them twice, as a batch would have them.
func randomCommands(random *rand.Rand) string {
	boxes := []string{"INBOX", "Work"}
	text := "a SELECT " + boxes[random.IntN(len(boxes))] + "\r\n"
	for range 8 {
		command := readerCommands[random.IntN(len(readerCommands))]
		command = strings.ReplaceAll(command, "BOX", boxes[random.IntN(len(boxes))])
		text += strings.Repeat("a "+command+"\r\n", 1+random.IntN(2))
	}
	return text
}

// fillAccount adds the users root, bob and ada. Each of ada's mailboxes has two new messages and a deleted one.
func fillAccount(s *testSite) {
	administer(s, admin.NewUser{Name: "root", Password: rightPassword, Admin: true})
	administer(s, admin.NewUser{Name: "bob", Password: rightPassword})
	administer(s, admin.NewUser{Name: "ada", Password: rightPassword})
	ada := s.logInByIMAP("ada", rightPassword)
	ada.succeed(s.t, "CREATE Work")
	ada.succeed(s.t, "SUBSCRIBE Work")
	ada.succeed(s.t, "SETACL Work bob lrs")
	const text = "Subject: hello\r\n\r\ntext\r\n"
	for _, box := range []string{"INBOX", "Work"} {
		for _, flags := range []string{"", "", `\Deleted`} {
			ada.succeed(s.t, "APPEND %s (%s) {%d+}\r\n%s", box, flags, len(text), text)
		}
	}
	ada.succeed(s.t, "SELECT INBOX") // takes \Recent, as the writing client would
	ada.Close()
}

// describeAccount returns all that a client could change in ada's account.
func describeAccount(s *testSite) string {
	ada := s.logInByIMAP("ada", rightPassword)
	defer ada.Close()
	text := ada.succeed(s.t, `LIST "" * RETURN (SUBSCRIBED)`) + ada.succeed(s.t, "GETQUOTAROOT INBOX")
	for _, box := range []string{"INBOX", "Work"} {
		text += ada.succeed(s.t, "STATUS %s (MESSAGES RECENT UIDNEXT UIDVALIDITY)", box)
		text += ada.succeed(s.t, "GETACL %s", box)
		text += ada.succeed(s.t, "GETMETADATA %s /private/comment", box)
		ada.succeed(s.t, "EXAMINE %s", box)
		text += ada.succeed(s.t, "FETCH 1:* (UID FLAGS)")
	}
	return text
}

// issue returns a new app password.
func (s *testSite) issue(user, name string, protocols ...string) string {
	s.t.Helper()
	return administer(s, admin.AddAppPassword{User: user, Name: name, Protocols: protocols}).Password
}

// masterBridgeKeys returns a backend with app passwords and the master user root, and with further keys.
func masterBridgeKeys(address, keys string) string {
	return fmt.Sprintf(`
		[[upstream]]
		name = "backend"
		address = %q
		tls = "none"
		users = ["*"]
		login = "master"
		master_user = "root"
		master_password = %q
		app_passwords = "allow"
		%s`, address, rightPassword, keys)
}

// recordRequests starts a TCP proxy for a server, which also writes all that clients send to a log. It returns
// the proxy's address.
func recordRequests(t *testing.T, server string, log io.Writer) string {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var copying sync.WaitGroup
	t.Cleanup(func() {
		ln.Close()
		copying.Wait()
	})
	forward := func(to net.Conn, from io.Reader) {
		defer to.Close()
		io.Copy(to, from)
	}
	copying.Go(func() {
		for {
			client, err := ln.Accept()
			if err != nil {
				return
			}
			backend, err := net.Dial("tcp", server)
			if err != nil {
				client.Close()
				continue
			}
			copying.Go(func() { forward(backend, io.TeeReader(client, log)) })
			copying.Go(func() { forward(client, backend) })
		}
	})
	return ln.Addr().String()
}
