//go:build unix

package delivery

import (
	"bufio"
	"encoding/base64"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-smtp"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/e2e/testhost"
)

// TestSieve: a user installs a filter by ManageSieve on one node, and it works on the other one. Spam
// goes to Junk, a sender gets one vacation reply from both nodes together, and POP3 shows the mail.
func TestSieve(t *testing.T) {
	t.Parallel()
	settings := e2e.OnPostgres(t)
	mta := startCountingMTA(t)
	n, first := startFilteringNode(t, settings, mta.address)
	_, second := startFilteringNode(t, settings, mta.address)
	e2e.Must(t, n.AddUser(t.Context(), e2e.User, e2e.Password))

	putScript(t, first.Sieve, `require ["fileinto", "imap4flags", "vacation"];
if header :contains "subject" "invoice" { fileinto :flags "\\Flagged" "Archive"; }
vacation :days 7 "I am away.";
`)
	second.Deliver(t, "invoice 7", "")
	first.Deliver(t, "invoice 8", "")
	second.Deliver(t, "cheap pills", "X-Spam: Yes\r\n")
	second.Deliver(t, "hello", "")

	c := e2e.Login(t, n, nil)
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
	if replies := mta.mails.Load(); replies != 1 {
		t.Errorf("the sender got %d vacation replies, want one", replies)
	}
	if got := e2e.POP3(t, first.POP3, "STAT"); !strings.HasPrefix(got, "+OK 1 ") {
		t.Errorf("POP3 STAT: %q, want one message", got)
	}
}

// startFilteringNode starts a node with ManageSieve, POP3 and the spam rule of docs/guides/sieve.md.
func startFilteringNode(t *testing.T, settings node.Settings, mta string) (*node.Node, e2e.SieveFilter) {
	t.Helper()
	manageSieve, err := testhost.FreeAddr()
	e2e.Must(t, err)
	pop3, err := testhost.FreeAddr()
	e2e.Must(t, err)
	dir := t.TempDir()
	spamRule := e2e.WriteFile(t, dir, "after.sieve", e2e.BlockWith(t, "../docs/guides/sieve.md", ":specialuse"))
	settings["sieve"] = map[string]any{"smtp": mta, "after": spamRule}
	settings["listen"] = map[string]any{"managesieve": manageSieve, "pop3": pop3}
	n, err := node.New(e2e.Binary, dir, settings)
	e2e.Must(t, err)
	e2e.Serve(t, n)
	return n, e2e.SieveFilter{LMTP: n.LMTP, Sieve: manageSieve, POP3: pop3}
}

// A countingMTA accepts all mail, and counts it.
type countingMTA struct {
	address string
	mails   atomic.Int64
}

func startCountingMTA(t *testing.T) *countingMTA {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	e2e.Must(t, err)
	mta := &countingMTA{address: ln.Addr().String()}
	server := smtp.NewServer(smtp.BackendFunc(func(*smtp.Conn) (smtp.Session, error) { return mta, nil }))
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(ln) }) // it ends with the listener
	t.Cleanup(func() {
		ln.Close()
		server.Close()
		serving.Wait()
	})
	return mta
}

func (*countingMTA) Mail(string, *smtp.MailOptions) error { return nil }
func (*countingMTA) Rcpt(string, *smtp.RcptOptions) error { return nil }
func (*countingMTA) Reset()                               {}
func (*countingMTA) Logout() error                        { return nil }

func (m *countingMTA) Data(r io.Reader) error {
	_, err := io.Copy(io.Discard, r)
	m.mails.Add(1)
	return err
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
