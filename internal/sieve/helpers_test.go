package sieve

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// requireAll enables all extensions without adding a line.
var requireAll = `require ["` + strings.Join(Extensions, `", "`) + `"]; `

const letter = `Received: from a.example by b.example; Tue, 2 Mar 2027 23:30:05 -0500
Received: from c.example by a.example; Tue, 2 Mar 2027 23:29:00 -0500
From: =?utf-8?q?Zo=C3=AB?= <Zoe.Roy@Example.NET>
To: Team: ann+news@example.org, bob@example.org;, root
Cc: "odd one"@example.com
Subject: [dev] =?iso-8859-1?q?Caf=E9?= opens
	on Monday *
Date: Tue, 2 Mar 2027 23:28:00 -0500
Message-ID: <1@example.net>
X-Score: 012 points
X-Empty:

The menu is ready.
`

const multipart = `Subject: parts
Content-Type: multipart/mixed; boundary=outer

before the parts
--outer
Content-Type: multipart/alternative; boundary=inner

--inner
Content-Type: text/plain; charset=iso-8859-1
Content-Transfer-Encoding: quoted-printable

cr=E8me br=FBl=E9e
--inner
Content-Type: text/html

<p>rich <a href="https://hidden.example/">dessert</a></p>
--inner--
--outer
Content-Type: application/pdf
Content-Disposition: attachment; filename*=utf-8''men%C3%BC.pdf
Content-Transfer-Encoding: base64

cHJpY2Vz
--outer
Content-Type: message/rfc822

From: old@example.com
Subject: earlier

quoted text
--outer--
after the parts
`

// A fakeHost has the mailboxes Work and Spam, of which the second is for \Junk.
type fakeHost struct {
	scripts map[string]string // the names of global ones begin with "global "
	seen    []string
	err     error
}

func (h fakeHost) MailboxExists(name string) (bool, error) {
	return name == "Work" || name == "Spam", h.err
}

func (h fakeHost) HasSpecialUse(mailbox, use string) (bool, error) {
	return (mailbox == "" || mailbox == "Spam") && use == `\Junk`, h.err
}

func (h fakeHost) Seen(key string) (bool, error) {
	return slices.Contains(h.seen, key), h.err
}

func (h fakeHost) Script(name string, global bool) (*Script, error) {
	if global {
		name = "global " + name
	}
	text, found := h.scripts[name]
	if !found {
		return nil, h.err
	}
	return Compile(requireAll + text)
}

func newMail(text string) Mail {
	text = strings.ReplaceAll(text, "\n", "\r\n")
	header, _, _ := strings.Cut(text, "\r\n\r\n")
	return Mail{
		Header: []byte(header), Text: strings.NewReader(text), Size: int64(len(text)),
		From: "zoe@example.net", To: "ann+news@example.org", User: "ann",
		Delimiter: "+", Hostname: "mx.example.org", Host: fakeHost{},
		Now: time.Date(2027, time.March, 3, 6, 0, 0, 0, time.FixedZone("", 3600)),
	}
}

func mustCompile(t testing.TB, text string) *Script {
	t.Helper()
	s, err := Compile(text)
	if err != nil {
		t.Fatalf("%.200s: %v", text, err)
	}
	return s
}

func mustRun(t testing.TB, text string, m Mail) Result {
	t.Helper()
	result, err := mustCompile(t, requireAll+text).Run(m)
	if err != nil {
		t.Fatalf("%.200s: %v", text, err)
	}
	return result
}

// outcome runs a script with all extensions, and describes its actions or its error.
func outcome(t testing.TB, text string, m Mail) string {
	t.Helper()
	result, err := mustCompile(t, requireAll+text).Run(m)
	if err != nil {
		return err.Error()
	}
	var actions []string
	for _, c := range result.Copies {
		action := "keep"
		if c.Mailbox != "" {
			action = "into " + c.Mailbox
		}
		if c.Flags != nil {
			action += fmt.Sprint(" ", c.Flags)
		}
		actions = append(actions, action)
	}
	for _, address := range Addresses(result.Redirects) {
		actions = append(actions, "redirect "+address)
	}
	for _, n := range result.Notifications {
		actions = append(actions, fmt.Sprint("notify ", n.To, n.Cc))
	}
	if result.Vacation != nil {
		actions = append(actions, "vacation")
	}
	if result.Rejection != nil {
		actions = append(actions, "reject "+*result.Rejection)
	}
	return strings.Join(actions, "; ")
}

// checkOutcomes compares the outcome of each script with its value in the map.
func checkOutcomes(t *testing.T, m Mail, want map[string]string) {
	t.Helper()
	for text, actions := range want {
		got := outcome(t, text, m)
		if got != actions {
			t.Errorf("%.200s\n got %q\nwant %q", text, got, actions)
		}
	}
}

// checkTests compares the result of each test with its value in the map.
func checkTests(t *testing.T, m Mail, want map[string]bool) {
	t.Helper()
	for text, holds := range want {
		got := mustRun(t, "if "+text+" { discard; }", m).Copies == nil
		if got != holds {
			t.Errorf("%s is %v", text, got)
		}
	}
}
