//go:build unix

package diagnosis

import (
	"bufio"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/e2e/testhost"
)

// A traceLine is a line of "imapd trace --json".
type traceLine struct {
	Node, Kind, Connection, Session, Protocol, Text string
	Content, Memory                                 bool
}

// A runningTrace is a process of "imapd trace --json".
type runningTrace struct {
	cmd   *exec.Cmd
	ended chan struct{} // its output

	mu    sync.Mutex
	lines []traceLine
}

// startTrace starts a trace at a node, and waits until it runs on the given number of nodes.
func startTrace(t *testing.T, n *node.Node, nodes int, args ...string) *runningTrace {
	t.Helper()
	args = append([]string{"trace", "--json", "--config", n.ConfigFile}, args...)
	r := &runningTrace{cmd: exec.CommandContext(t.Context(), n.Binary, args...), ended: make(chan struct{})}
	out, err := r.cmd.StdoutPipe()
	if err == nil {
		err = r.cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	go r.read(out)
	t.Cleanup(func() {
		r.wait()
		if t.Failed() || testing.Verbose() {
			t.Logf("imapd %s:\n%s", strings.Join(args, " "), r.text())
		}
	})
	e2e.Within(t, e2e.Soon, "the trace runs on all nodes", func() bool {
		return len(r.find(func(l traceLine) bool { return l.Kind == "started" })) >= nodes
	})
	return r
}

func (r *runningTrace) read(out io.Reader) {
	defer close(r.ended)
	lines := json.NewDecoder(out)
	for {
		var l traceLine
		if lines.Decode(&l) != nil {
			return
		}
		r.mu.Lock()
		r.lines = append(r.lines, l)
		r.mu.Unlock()
	}
}

// wait returns the exit code.
func (r *runningTrace) wait() int {
	<-r.ended
	r.cmd.Wait()
	return r.cmd.ProcessState.ExitCode()
}

func (r *runningTrace) find(match func(traceLine) bool) []traceLine {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(r.lines), func(l traceLine) bool { return !match(l) })
}

func (r *runningTrace) text() string {
	var b strings.Builder
	for _, l := range r.find(func(traceLine) bool { return true }) {
		fmt.Fprintf(&b, "%s %s %s %s memory=%t %s\n", l.Node, l.Session, l.Connection, l.Kind, l.Memory, l.Text)
	}
	return b.String()
}

// await returns the first line with a text on a side, which is "client" or "server".
func (r *runningTrace) await(t *testing.T, protocol, side, text string) traceLine {
	t.Helper()
	var found []traceLine
	e2e.Within(t, e2e.Soon, fmt.Sprintf("the trace shows %q on the %s side of %s", text, side, protocol), func() bool {
		found = r.find(func(l traceLine) bool {
			return l.Protocol == protocol && strings.HasPrefix(l.Connection, side) && strings.Contains(l.Text, text)
		})
		return len(found) > 0
	})
	return found[0]
}

func (r *runningTrace) hides(t *testing.T, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if strings.Contains(r.text(), text) {
			t.Errorf("the trace has %q", text)
		}
	}
}

var plainLogin = base64.StdEncoding.EncodeToString([]byte("\x00" + e2e.User + "\x00" + e2e.Password))

// TestTrace: a trace at one node shows a user's clients and server connections on both nodes.
func TestTrace(t *testing.T) {
	t.Parallel()
	const other = "grace@example.org"
	f := e2e.StartProxies(t, 2, dovecot.Config{}, nil, nil, other)
	first, second := f.Nodes[0], f.Nodes[1]
	idler, err := e2e.IdlingAs(second.IMAP, e2e.User) // before the trace
	if err != nil {
		t.Fatal(err)
	}
	defer idler.Close()
	trace := startTrace(t, first, 2, e2e.User)
	byAddress := startTrace(t, second, 2, "--address", "127.0.0.0/8", "--content")

	bystander := e2e.RawConnect(t, first.IMAP)
	bystander.Command(t, fmt.Sprintf("LOGIN %s %q", other, e2e.Password))
	bystander.Command(t, "CREATE Private")
	if _, err := e2e.RawConnect(t, first.IMAP).Try("LOGN " + e2e.User + " " + e2e.Password); err == nil {
		t.Error("LOGN works")
	}
	byAddress.await(t, "imap", "client", "BAD unknown command")
	byAddress.await(t, "imap", "server", `CREATE "Private"`)

	f.Doveadm(t, "Subject: news\r\n\r\nfor your eyes \x1b[2J only\r\n", "save", e2e.User)
	idler.Hear(t, "* 1 EXISTS", "")
	trace.await(t, "imap", "server", "* 1 EXISTS")
	told := trace.await(t, "imap", "client", "* 1 EXISTS")
	who, err := first.Run(t.Context(), "", "who", e2e.User)
	if told.Node != "n2" || told.Session == "" || told.Memory || !strings.Contains(who, told.Session) {
		t.Errorf("the notification is traced as %+v, and imapd who says %s, %v", told, who, err)
	}

	// A message stays in memory only if another client could read it.
	e2e.RawConnect(t, first.IMAP).Command(t, "AUTHENTICATE PLAIN "+plainLogin)
	c := e2e.RawConnect(t, first.IMAP)
	c.Command(t, "AUTHENTICATE PLAIN "+plainLogin)
	c.Command(t, "SELECT INBOX")
	c.Command(t, "UID FETCH 1 BODY.PEEK[]")
	c.Command(t, "UID FETCH 1 BODY.PEEK[]")
	fromServer, fromMemory := trace.await(t, "imap", "client", "r3 OK"), trace.await(t, "imap", "client", "r4 OK")
	if fromServer.Memory || !fromMemory.Memory {
		t.Errorf("only the second FETCH is answered from memory: %+v, %+v", fromServer, fromMemory)
	}
	if asked := trace.await(t, "imap", "server", "BODY.PEEK[]"); asked.Session != fromServer.Session {
		t.Errorf("the server's FETCH is for session %q, want %q", asked.Session, fromServer.Session)
	}
	byAddress.await(t, "imap", "client", `for your eyes \x1b[2J only`)

	if _, err := e2e.RawConnect(t, second.IMAP).Try("LOGIN " + e2e.User + " {9+}\r\nnot-right"); err == nil {
		t.Error("a wrong password works")
	}
	trace.await(t, "imap", "server", "NO [AUTHENTICATIONFAILED]")
	trace.await(t, "imap", "client", "NO [AUTHENTICATIONFAILED]")

	trace.hides(t, e2e.Password, plainLogin, "not-right", "your eyes", other, "Private", "LOGN")
	byAddress.hides(t, e2e.Password, plainLogin, "not-right")

	// A killed command ends its trace, and a trace names a node that is gone.
	byAddress.cmd.Process.Kill()
	for _, n := range f.Nodes {
		e2e.Within(t, e2e.Soon, "each node logs the end of the trace", func() bool { return strings.Contains(n.Log(), "trace ended") })
		if want := fmt.Sprintf("uid %d", os.Getuid()); !strings.Contains(n.Log(), want) {
			t.Errorf("the log does not name the operator, %s", want)
		}
	}
	if err := second.Close(); err != nil {
		t.Error(err)
	}
	e2e.Within(t, e2e.Soon, "the trace names the node that is gone", func() bool {
		return len(trace.find(func(l traceLine) bool { return l.Kind == "unanswered" && l.Node == "n2" })) > 0
	})
	trace.cmd.Process.Signal(os.Interrupt)
	if code := trace.wait(); code != 1 {
		t.Errorf("an incomplete trace ends with exit code %d", code)
	}
}

// TestTraceOtherProtocols: a trace shows both sides of LMTP and of the relayed protocols.
func TestTraceOtherProtocols(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("Dovecot must be started by root")
	}
	t.Parallel()
	d := e2e.StartProxies(t, 1, dovecot.Config{Services: true, Trusts: true}, nil, nil).Upstream
	listen := map[string]any{}
	for _, protocol := range []string{"pop3", "managesieve", "lmtp", "submission"} {
		address, err := testhost.FreeAddr()
		if err != nil {
			t.Fatal(err)
		}
		listen[protocol] = address
	}
	n, err := node.New(e2e.Binary, t.TempDir(), node.Settings{
		"store":  {"kind": "none"},
		"listen": listen,
		"upstream": {"dovecot": map[string]any{"address": d.IMAP, "tls": "none", "users": []string{"*"},
			"pop3": d.POP3, "managesieve": d.Sieve, "lmtp": d.LMTP, "submission": e2e.Submissions(t)}},
	})
	if err != nil {
		t.Fatal(err)
	}
	e2e.Serve(t, n)
	trace := startTrace(t, n, 1, e2e.User)

	e2e.DeliverAt(t, listen["lmtp"].(string), e2e.User, "Subject: confidential\r\n\r\nHello\r\n")
	converse(t, listen["pop3"].(string), "", "+OK", "USER "+e2e.User, "+OK", "PASS "+e2e.Password, "+OK", "RETR 1", ".\r", "QUIT", "+OK")
	converse(t, listen["managesieve"].(string), "", "OK", `AUTHENTICATE "PLAIN" "`+plainLogin+`"`, "OK",
		"PUTSCRIPT \"main\" {23+}\r\n# confidential\r\nkeep;\r\n", "OK", "LOGOUT", "OK")
	converse(t, listen["submission"].(string), "", "220 ", "EHLO client", "250 ", "AUTH PLAIN", "334", plainLogin, "235",
		"MAIL FROM:<"+e2e.User+">", "250", "RCPT TO:<grace@example.net>", "250", "DATA", "354", "Subject: sent\r\n\r\nconfidential\r\n.", "250", "QUIT", "221")
	for _, side := range []string{"client", "server"} {
		trace.await(t, "lmtp", side, "RCPT TO:<"+e2e.User+">")
		trace.await(t, "lmtp", side, " bytes]")
		trace.await(t, "pop3", side, "RETR 1")
		trace.await(t, "pop3", side, " bytes]")
		trace.await(t, "managesieve", side, `PUTSCRIPT "main" {23+}`)
		trace.await(t, "submission", side, "[31 bytes]")
		trace.await(t, "submission", side, "221 ")
	}
	trace.hides(t, e2e.Password, plainLogin, "confidential")
}

// converse takes pairs of a line to send, if not empty, and the beginning of a line to wait for.
func converse(t *testing.T, address string, steps ...string) {
	t.Helper()
	nc, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	nc.SetDeadline(time.Now().Add(e2e.Soon))
	r := bufio.NewReader(nc)
	for step := range slices.Chunk(steps, 2) {
		if step[0] != "" {
			fmt.Fprintf(nc, "%s\r\n", step[0])
		}
		for line := ""; !strings.HasPrefix(line, step[1]); {
			line, err = r.ReadString('\n')
			if err != nil {
				t.Fatalf("no %q after %q: %v", step[1], step[0], err)
			}
		}
	}
}
