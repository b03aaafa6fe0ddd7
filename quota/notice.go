package quota

import (
	"bytes"
	"fmt"
	"net/mail"
	"strings"
	"text/template"
	"time"

	"github.com/starling-mail/starling/mailbox"
)

// A Notice is the template of the message that warns a user of a nearly full quota.
type Notice struct{ text *template.Template }

// NoticeFields are the values for the template of a Notice.
type NoticeFields struct {
	User     string
	Percent  int    // the threshold that was reached
	Resource string // "storage", "messages" or "mailboxes"
	Usage    string // such as "8.1G", or a number
	Limit    string
	Together string // name of the users who share the limit, such as "@example.org"; usually empty
}

// ParseNotice parses the template of a message (text/template, with NoticeFields). It begins with
// header fields, at least From and Subject, and an empty line. The text is UTF-8. Errors are of
// kind Cannot.
func ParseNotice(text string) (*Notice, error) {
	fail := func(err error) (*Notice, error) {
		return nil, &mailbox.Error{Kind: mailbox.Cannot, Op: "quota", Text: "the template of the warning is invalid", Err: err}
	}
	t, err := template.New("warning").Parse(text)
	if err != nil {
		return fail(err)
	}
	n := &Notice{t}
	b, err := n.Message("user@example.org", mailbox.QuotaWarning{Resource: "STORAGE"}, time.Unix(0, 0), "")
	if err != nil {
		return fail(err)
	}
	m, err := mail.ReadMessage(bytes.NewReader(b))
	if err != nil {
		return fail(err)
	}
	for _, field := range []string{"From", "Subject"} {
		if m.Header.Get(field) == "" {
			return fail(fmt.Errorf("it has no field %s", field))
		}
	}
	return n, nil
}

// Message returns the message for a user, with CRLF as line ends. id is the left part of its
// Message-ID, which must be unique to the warning.
func (n *Notice) Message(user string, w mailbox.QuotaWarning, now time.Time, id string) ([]byte, error) {
	f := NoticeFields{User: user, Percent: w.Percent, Together: w.Root, Usage: fmt.Sprint(w.Usage), Limit: fmt.Sprint(w.Limit)}
	switch w.Resource {
	case "STORAGE":
		f.Resource, f.Usage, f.Limit = "storage", FormatSize(w.Usage), FormatSize(w.Limit)
	case "MESSAGE":
		f.Resource = "messages"
	case "MAILBOX":
		f.Resource = "mailboxes"
	}
	var b strings.Builder
	fmt.Fprintf(&b, "Date: %s\n", now.Format(time.RFC1123Z))
	fmt.Fprintf(&b, "Message-ID: <%s@quota>\n", id)
	fmt.Fprintf(&b, "To: <%s>\n", user)
	b.WriteString("Auto-Submitted: auto-generated\n")
	b.WriteString("MIME-Version: 1.0\n")
	b.WriteString("Content-Type: text/plain; charset=utf-8\n")
	b.WriteString("Content-Transfer-Encoding: 8bit\n")
	if err := n.text.Execute(&b, f); err != nil {
		return nil, err
	}
	text := strings.ReplaceAll(b.String(), "\r\n", "\n") // the template may have both kinds of line ends
	return []byte(strings.ReplaceAll(text, "\n", "\r\n")), nil
}
