package passthrough

import (
	"fmt"
	"io"
	"strings"
	"testing"
)

const sharedAddress = "help@example.org"

func TestHeaderNamesOnlyTheSender(t *testing.T) {
	for header, want := range map[string]verdict{
		"From: help@example.org": ownSender,
		"Subject: a\r\n b\r\nFROM: \"Help, IT\"\r\n\t<Help@example.org>": ownSender,
		"From: =?koi8-r?Q?=F0?= <help@example.org>":                      ownSender,
		"From: B\xfcro <help@example.org>\r\nSender: <help@example.org>": ownSender,
		"From: help@example.org\r\nReply-To: ann@example.org":            ownSender,
		"From: Scanner [2F] <help@example.org>":                          ownSender,
		"From: help@example.org <help@example.org>":                      ownSender,
		"From: ann@example.org <help@example.org>":                       otherSender,
		"From: ann@example.org, Help <help@example.org>":                 otherSender,
		"From: ann@example.org":                                          otherSender,
		"From: \"help@example.org\" <ann@example.org>":                   otherSender,
		"From: help@example.org,\r\n ann@example.org":                    otherSender,
		"From: help@example.org\r\nFrom: ann@example.org":                otherSender,
		"From: help@example.org\r\nSender: ann@example.org":              otherSender,
		"From: help@example.org\r\nResent-From: ann@example.org":         otherSender,
		"From: help@example.org\r\n.From: ann@example.org":               otherSender,
		"From: help@example.org\r\nFrom : ann@example.org":               otherSender,
		"From: help@example.org\r\nSubject: a\rFrom: ann@example.org":    otherSender,
		"From: help@example.org\r\nSubject: a\nFrom: ann@example.org":    otherSender,
		"Subject: the server would add From":                             repairable,
		"\r\nFrom: help@example.org":                                     repairable,
		"From: help@example.org" + strings.Repeat("\r\nX: y", maxHeader): otherSender,
	} {
		for _, size := range []int{1, 3, 4096} {
			check := &headerCheck{sender: sharedAddress}
			message := header + "\r\n\r\nFrom: ann@example.org\r\n"
			for check.verdict == undecided {
				n := min(size, len(message))
				check.add([]byte(message[:n]), n == len(message))
				message = message[n:]
			}
			if check.verdict != want {
				t.Errorf("%.80q in parts of %d: verdict %d", header, size, check.verdict)
			}
		}
	}
}

func TestMalformedHeaderIsRepaired(t *testing.T) {
	const from = "From: <help@example.org>\n"
	for header, want := range map[string]string{
		"From: Müller, Sales <help@example.org>\n":    "From: \"Müller, Sales\" <help@example.org>\n",
		"From: MFP: \"2\n floor <help@example.org>\n": "From: \"MFP: \\\"2 floor\" <help@example.org>\n",
		"From: Scanner\nTo: a,\n b\n":                 "From: \"Scanner\" <help@example.org>\nTo: a,\n b\n",
		"From:\n":                                     from,
		"\ufeff" + from:                               from,
		"UPS on battery\n":                            from + "\nUPS on battery\n",
		"Subject: a\ntext\nFrom: ann@example.org\n":   from + "Subject: a\n\ntext\nFrom: ann@example.org\n",
	} {
		if got, _ := repairHeader(crlf(header), sharedAddress); got != crlf(want) {
			t.Errorf("%q: %q, want %q", header, got, want)
		}
	}
}

// TestSenderIsEnforced: the server never gets the end of a message with another sender.
func TestSenderIsEnforced(t *testing.T) {
	const accepted = "250 accepted\n"
	refusal := senderRefusal(sharedAddress) + "\n"
	chunk := func(text, last string) string { return fmt.Sprintf("BDAT %d%s\n%s", len(crlf(text)), last, text) }
	for name, c := range map[string]struct {
		message string
		replies string
	}{
		"own":                {"DATA\nFrom: help@example.org\n\ntext\n.\n", "354 go\n" + accepted},
		"own, no body":       {"DATA\nFrom: help@example.org\n.\n", "354 go\n" + accepted},
		"other":              {"DATA\nFrom: ann@example.org\n\ntext\n.\n", "354 go\n" + refusal},
		"other, no body":     {"DATA\nFrom: ann@example.org\n.\n", "354 go\n" + refusal},
		"no From":            {"DATA\nSubject: a\n\n.\n", "354 go\n" + accepted},
		"no header":          {"DATA\nUPS on battery\n.\n", "354 go\n" + accepted},
		"chunk without From": {chunk("Subject: a\n\n.\n", " LAST"), accepted},
		"own chunk":          {chunk("From: help@example.org\n\n.\n", " LAST"), accepted},
		"other chunk":        {chunk("From: ann@example.org\n\n.\n", " LAST"), refusal},
		"empty chunk":        {chunk("From: ann@example.org\n.\n", "") + chunk("", " LAST"), accepted + refusal},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFake(t, "220 x\n", map[string]string{
				"EHLO": "250-x\n250-CHUNKING\n250 AUTH PLAIN\n", "AUTH": "235 ok\n", "MAIL": "250 ok\n", "DATA": "354 go\n", ".": accepted,
			})
			_, dial := start(t, Submission, f, withTarget(func(t *Target) { t.Sender = sharedAddress }))
			d := dial()
			d.say("AUTH PLAIN "+plain, "220 mail.example.org ESMTP ready\n235 ok\n")
			for _, line := range []string{"MAIL FROM:<ann@example.org>", "MAIL FROM:<@help@example.org:ann@example.org>", "BURL imap://x LAST"} {
				d.say(line, refusal)
			}
			d.say("MAIL FROM: <HELP@example.org> SIZE=1", "250 ok\n")
			f.came()
			io.WriteString(d, crlf(c.message))
			d.say("", c.replies)
			if !strings.HasSuffix(c.replies, refusal) {
				if came := f.came(); strings.Count(came, "From: ") != 1 || !strings.Contains(came, sharedAddress) {
					t.Errorf("the server has got %q", came)
				}
				return
			}
			io.Copy(io.Discard, d.r) // the session ends
			came := f.came()
			if strings.Contains(came, "LAST") || strings.HasPrefix(came, "DATA") && strings.HasSuffix(came, "\n.") {
				t.Errorf("the server has got %q", came)
			}
		})
	}
}
