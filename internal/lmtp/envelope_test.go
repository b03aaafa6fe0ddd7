package lmtp

import (
	"strings"
	"testing"
)

// TestRecipientWithoutDomain also checks that a chunk which looks like such a command stays as it is.
func TestRecipientWithoutDomain(t *testing.T) {
	const text = "RCPT TO:<alice>\r\n\r\ntext\r\n"
	s := newTestServer(t, nil)
	d := s.talk(t)
	d.begin("alice")
	d.send("rcpt to:<nobody>\r\n")
	d.expect("550 ")
	d.send("BDAT %d LAST\r\n%s", len(text), text)
	d.expect("250 2.0.0 <alice> ")
	if mail := s.store.delivered("alice", "INBOX"); len(mail) != 1 || !strings.HasSuffix(mail[0], text) {
		t.Errorf("%q", mail)
	}
}

func TestForwardAddressesWithoutDomain(t *testing.T) {
	far := script(t, nil, nil)
	d := forwardingTo(t, Route{Address: far.address, User: "alice"}).talk(t)
	d.send("LHLO x\r\nMAIL FROM:<root>\r\nRCPT TO:<alice>\r\nDATA\r\nSubject: x\r\n\r\n.\r\n")
	for _, reply := range []string{"250 ", "250 ", "250 ", "354 ", "250 "} {
		d.expect(reply)
	}
	if got := far.received(); !strings.Contains(got, "RCPT TO:<alice>\r\n") || strings.Contains(got, placeholderDomain) {
		t.Errorf("%q", got)
	}
}

func TestSenderWithEmptyLocalPart(t *testing.T) {
	far := script(t, nil, nil)
	d := forwardingTo(t, Route{Address: far.address}).talk(t)
	d.send("LHLO x\r\nMAIL FROM:<\"\"@example.net>\r\nRCPT TO:<alice@example.org>\r\n")
	for _, reply := range []string{"250 ", `250 2.0.0 Roger, accepting mail from <""@example.net>`, "250 "} {
		d.expect(reply)
	}
	if got := far.received(); !strings.Contains(got, `MAIL FROM:<""@example.net>`) {
		t.Errorf("%q", got)
	}
}

func TestForwardORCPT(t *testing.T) {
	const commands = "RCPT TO:<alice@example.org> ORCPT=rfc822;info@example.org\r\n" +
		"RCPT TO:<carol@example.org>\r\n" +
		`RCPT TO:<"dave+> ORCPT=x y"@example.org>` + "\r\n"
	far := script(t, nil, nil)
	d := forwardingTo(t, Route{Address: far.address}).talk(t)
	d.send("LHLO x\r\nMAIL FROM:<>\r\nRCPT TO:<bob@example.org> ORCPT=rfc822;local@example.org\r\n%s", commands)
	for range 6 {
		d.expect("250 ")
	}
	if got := far.received(); !strings.HasSuffix(got, commands) {
		t.Errorf("%q", got)
	}
}

func TestForwardUnusualPaths(t *testing.T) {
	for _, c := range []struct{ from, wantFrom, to, wantTo string }{
		{"<\"j\xf6rg\"@example.net>", "<\"j\xf6rg\"@example.net>", `<"alice">`, "<alice>"},
		{`<"a b">`, `<"a b">`, "<@relay.example:alice>", "<alice>"},
		{`<"a@b> c">`, `<"a@b> c">`, "<alice+a..b@example.org>", "<alice+a..b>"},
		{`<a\ b@example.net>`, `<"a b"@example.net>`, `<alice+a\ b@example.org>`, `<alice+a\ b>`},
		{"<@relay.example:a>", "<a>", `<"alice+a@b"@example.org>`, `<"alice+a@b">`},
		{"<a<b@example.net>", `<"a<b"@example.net>`, "<alice>", "<alice>"},
		{"<a@> AUTH=root", "<a>", "<alice@> IGNOREQUOTA", "<alice> IGNOREQUOTA"},
	} {
		far := script(t, nil, nil)
		d := forwardingTo(t, Route{Address: far.address, User: "alice"}).talk(t)
		d.send("LHLO x\r\nNOOP\r\nMAIL FROM:%s\r\nRCPT TO:%s\r\n", c.from, c.to)
		for range 4 {
			d.expect("250 ")
		}
		want := "MAIL FROM:" + c.wantFrom + "\r\nRCPT TO:" + c.wantTo + "\r\n"
		if got := far.received(); !strings.HasSuffix(got, want) {
			t.Errorf("the backend got %q, want %q", got, want)
		}
	}
}

func TestForwardDetailWithoutDomain(t *testing.T) {
	far := script(t, nil, nil)
	forwardingTo(t, Route{Address: far.address}).talk(t).begin("Alice+Lists")
	if got := far.received(); !strings.Contains(got, "RCPT TO:<alice+Lists") {
		t.Errorf("the backend got %q, want the detail as written", got)
	}
}

// TestQuotedControlCharacters: a path that is passed on as written must not hide any.
func TestQuotedControlCharacters(t *testing.T) {
	d := newTestServer(t, nil).talk(t)
	d.say("LHLO x", "250 ")
	for _, from := range []string{"\"a\rb\"", "\"a\"\\\r@example.net", "\"a@b\tc\"", "\"a\"@b\x00"} {
		d.say("MAIL FROM:<"+from+">", "553 ")
	}
}

// TestManyInvalidRecipients: the valid one gets the mail, and the backend never sees many errors in a row.
func TestManyInvalidRecipients(t *testing.T) {
	const invalid = "RCPT TO:<carol@example.org>"
	far := script(t, nil, map[string]string{invalid: "500 5.5.2 Invalid command syntax"})
	d := forwardingTo(t, Route{Address: far.address}).talk(t)
	d.begin("alice@example.org")
	for range 3 * maxSyntaxErrors {
		d.say(invalid, "500 ")
	}
	d.say("DATA", "354 ")
	d.say(".", "250 ")
	if got := strings.Count(far.received(), "NOOP"); got != 2 {
		t.Errorf("the backend got %d NOOPs, want 2", got)
	}
}
