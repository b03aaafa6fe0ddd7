//go:build unix

package clients

import (
	"encoding/json"
	"fmt"
	"net/textproto"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/emersion/go-sasl"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/e2e/testhost"
)

// pop3Clients has a shell script for each client. It appends new mail to the file "fetched", and
// leaves it on the server if KEEP is "true".
var pop3Clients = map[string]string{
	// with STLS
	"fetchmail": `
[ $KEEP = true ] && keep=keep || keep=fetchall
echo "poll localhost service $POP3 protocol pop3 uidl user '$NAME' password '$PASSWORD' sslcertfile '$CERT' mda 'cat >>fetched' $keep" >rc
chmod 600 rc
fetchmail --nodetach --nosyslog -f rc --idfile "$HOME/ids" --pidfile "$HOME/pid" || [ $? = 1 ] # 1: no mail`,

	// with SASL and pipelining
	"mpop": `
[ $KEEP = true ] && keep=on || keep=off
mpop --host=localhost --port=$POP3S --tls=on --tls-starttls=off --tls-trust-file="$CERT" --auth=plain --pipelining=on \
	--user="$NAME" --passwordeval="echo '$PASSWORD'" --keep=$keep --uidls-file=ids --delivery=mbox,fetched`,

	"getmail": `
[ $KEEP = true ] && delete=false || delete=true
cat >getmailrc <<END
[retriever]
type = SimplePOP3SSLRetriever
server = localhost
port = $POP3S
ca_certs = $CERT
username = $NAME
password = $PASSWORD
[destination]
type = MDA_external
path = /bin/sh
# getmail can miss the end of a child that exits at once, and then waits for minutes.
arguments = ("-c", "cat >>fetched; sleep 0.5")
allow_root_commands = true
[options]
read_all = false
delete = $delete
END
getmail --getmaildir "$HOME"`,
}

// startPOP3 starts a node with both listeners, and returns their addresses.
func startPOP3(t *testing.T, settings node.Settings) (n *node.Node, pop3, pop3s string) {
	t.Helper()
	pop3, err := testhost.FreeAddr()
	e2e.Must(t, err)
	pop3s, err = testhost.FreeAddr()
	e2e.Must(t, err)
	settings["listen"] = map[string]any{"pop3": pop3, "pop3s": pop3s}
	return e2e.StartNode(t, settings), pop3, pop3s
}

func deliverNumbered(t *testing.T, n *node.Node, number int) {
	t.Helper()
	e2e.DeliverAt(t, n.LMTP, e2e.User, fmt.Sprintf("From: grace@example.net\r\nSubject: number %d\r\n\r\n.dot\r\n", number))
}

// TestPOP3Clients: a client that leaves mail on the server downloads each message once, also after a
// restart of the node. Then it deletes the mail.
func TestPOP3Clients(t *testing.T) {
	t.Parallel()
	for client, script := range pop3Clients {
		t.Run(client, func(t *testing.T) {
			e2e.Need(t, client)
			t.Parallel()
			n, pop3, pop3s := startPOP3(t, node.Settings{})
			home := t.TempDir()
			fetched := e2e.WriteFile(t, home, "fetched", "")
			fetch := func(keep bool) string {
				cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
				cmd.Dir = home
				cmd.Env = append(os.Environ(), "HOME="+home, "NAME="+e2e.User, "PASSWORD="+e2e.Password, "CERT="+n.CertFile,
					"POP3="+e2e.Port(pop3), "POP3S="+e2e.Port(pop3s), fmt.Sprint("KEEP=", keep))
				out, err := cmd.CombinedOutput()
				if err != nil {
					t.Fatalf("%v\n%s", err, out)
				}
				text, err := os.ReadFile(fetched)
				e2e.Must(t, err)
				return string(text)
			}

			deliverNumbered(t, n, 1)
			deliverNumbered(t, n, 2)
			fetch(true)
			e2e.Must(t, n.Close())
			e2e.Must(t, n.Start(t.Context()))
			deliverNumbered(t, n, 3)
			text := fetch(true)
			subjects := strings.Join(regexp.MustCompile(`number \d`).FindAllString(text, -1), ", ")
			if subjects != "number 1, number 2, number 3" || strings.Count(text, "\n.dot") != 3 {
				t.Errorf("the client has:\n%s", text)
			}

			deliverNumbered(t, n, 4)
			text = fetch(false)
			stat := e2e.POP3(t, pop3, "STAT")
			if !strings.Contains(text, "number 4") || stat != "+OK 0 0\r\n" {
				t.Errorf("STAT answers %q, and the client has:\n%s", stat, text)
			}
		})
	}
}

// pop3Answers sends commands at once, and returns the lines of the answers.
func pop3Answers(t *testing.T, address string, commands ...string) []string {
	t.Helper()
	conn, err := textproto.Dial("tcp", address)
	e2e.Must(t, err)
	defer conn.Close()
	e2e.Must(t, conn.PrintfLine("%s", strings.Join(commands, "\r\n")))
	answers := make([]string, 1+len(commands))
	for i := range answers {
		answers[i], err = conn.ReadLine()
		e2e.Must(t, err)
	}
	return answers[1:] // without the greeting
}

// TestPOP3Deletion: IDLE clients hear of a deletion, the mail can be restored, and a read-only
// password cannot log in.
func TestPOP3Deletion(t *testing.T) {
	t.Parallel()
	n, pop3, _ := startPOP3(t, node.Settings{"pop3": {"uidl_format": "UID%u"}})
	deliverNumbered(t, n, 1)
	idler := e2e.Idling(t, n, false)

	added, err := n.Run(t.Context(), "", "user", "app-password", "add", e2e.User, "--name", "Archiver", "--read-only", "--json")
	e2e.Must(t, err)
	var readOnly struct{ Password string }
	e2e.Must(t, json.Unmarshal([]byte(added), &readOnly))
	code := e2e.Authenticate(t, n, sasl.NewPlainClient("", e2e.User, readOnly.Password))
	if code != "" {
		t.Fatalf("IMAP refuses the read-only password: %s", code)
	}
	answers := pop3Answers(t, pop3, "USER "+e2e.User, "PASS "+readOnly.Password)
	if !strings.HasPrefix(answers[1], "-ERR") {
		t.Errorf("a read-only password gets %q", answers)
	}

	answers = pop3Answers(t, pop3, "USER "+e2e.User, "PASS "+e2e.Password, "UIDL 1", "DELE 1", "QUIT")
	if answers[2] != "+OK 1 UID1" || !strings.HasPrefix(answers[4], "+OK") {
		t.Fatalf("the answers are %q", answers)
	}
	idler.Expunged(t, 1)

	e2e.Administer(t, n, "", "mail", "restore", "--user", e2e.User, "ALL")
	answers = pop3Answers(t, pop3, "USER "+e2e.User, "PASS "+e2e.Password, "UIDL 1")
	if answers[2] != "+OK 1 UID2" {
		t.Errorf("after the restore, the answers are %q", answers)
	}
}
