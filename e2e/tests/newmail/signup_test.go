//go:build unix

package newmail

import (
	"strings"
	"testing"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/e2e/testhost"
)

// signUpDriver follows the example: it signs up, sends a mail, and passes the webhook's request on.
const signUpDriver = `
import http.server, smtplib

class Receiver(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        print(new_mail(json.loads(self.rfile.read(int(self.headers["Content-Length"])))))
        self.send_response(204)
        self.end_headers()

receiver = http.server.HTTPServer(("127.0.0.1", HOOK_PORT), Receiver)
receiver.timeout = 60
for name in "postmaster", "ann@other.example", "ann\n":
    try:
        sign_up(name, "a long password")
    except ValueError:
        continue
    raise SystemExit("accepted: " + name)
print(sign_up("ann", "a long password")["name"])
with smtplib.LMTP("127.0.0.1", LMTP_PORT, "localhost") as lmtp:
    lmtp.sendmail("bob@example.org", "ann@example.org", "Subject: welcome\r\n\r\nHello.\r\n")
receiver.handle_request()
`

// TestSignUpExample runs the example of the API's guide.
func TestSignUpExample(t *testing.T) {
	e2e.Need(t, "python3")
	t.Parallel()
	api := e2e.NewAPI(t)
	hook, err := testhost.FreeAddr()
	e2e.Must(t, err)
	n := e2e.StartNode(t, node.Settings{"api": api.Settings(), "webhook": {"signup": map[string]any{
		"url": "http://" + hook + "/", "secret": "whsec_" + strings.Repeat("abcd", 8), "kinds": []string{"messages.added"},
	}}})
	dir := t.TempDir()
	here := strings.NewReplacer(
		"/etc/imapd/signup.token", e2e.WriteFile(t, dir, "token", e2e.APIToken+"\n"),
		"127.0.0.1:8994", api.Address,
		`"mail.example.org", 993`, `"localhost", `+e2e.Port(n.IMAPS),
		"create_default_context()", `create_default_context(cafile="`+n.CertFile+`")`,
		"HOOK_PORT", e2e.Port(hook), "LMTP_PORT", e2e.Port(n.LMTP),
	)
	program := here.Replace(e2e.BlockWith(t, "../docs/guides/api.md", "def sign_up") + signUpDriver)
	e2e.WantOutput(t, e2e.Run(t, "env", "no_proxy=*", "python3", "-c", program), "ann@example.org\n", "Subject: welcome")
}
