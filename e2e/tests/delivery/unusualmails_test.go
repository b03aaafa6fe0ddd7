//go:build unix

package delivery

import (
	"fmt"
	"strings"
)

// An unusualMail differs from an ordinary one in the fields that are set.
type unusualMail struct {
	name string
	from string   // follows "MAIL FROM:"
	to   []string // each follows "RCPT TO:"; USER stands for a user's name
	data string   // follows DATA, with the final dot
	// overLimit means that a node refuses the mail on purpose.
	overLimit bool
}

func unusualSenders() []unusualMail {
	long := func(length int) string { return "<" + strings.Repeat("x", length) + "@example.net>" }
	mails := []unusualMail{
		{name: "sender with a tab", from: "<\"a\tb\"@example.net>", overLimit: true},
		{name: "sender with NUL", from: "<a\x00b@example.net>", overLimit: true},
	}
	for _, length := range []int{300, 1000, 4000, 5000, 20_000} {
		mails = append(mails, unusualMail{name: fmt.Sprintf("sender of %d bytes", length), from: long(length)})
	}
	for _, from := range []string{
		// 8-bit bytes and UTF-8
		"<j\xf6rg@example.net>", "<\"j\xf6rg\"@example.net>", "<a@b\xfccher.example>",
		"<jörg@example.net>", `<"jörg"@example.net>`, "<a@bücher.example>", "<jörg@example.net> SMTPUTF8",
		// quotes and spaces
		`<"a b"@example.net>`, `<"a\"b"@example.net>`, `<"a> b"@example.net>`, `<"a@b"@example.net>`,
		`<""@example.net>`, `<"">`, `<"a b">`, `<"a@b">`, `<"a".b@example.net>`, `<a"b@example.net>`,
		`<a b@example.net>`, `<a\ b@example.net>`, `<a@example.net >`, ` <a@example.net>`,
		// source routes
		"<@relay.example:a@example.net>", "<@one.example,@two.example:a@example.net>", "<@relay.example:a>",
		// missing parts and special characters
		"<>", "< >", "<root>", "<a@>", "<@example.net>", "a@example.net", "root", "<<a@example.net>>",
		"<@>", "<ö..b@example.net>", "<ö,b@example.net>", `<a\@example.net>`, "<a@[IPv6:::1]>",
		"<a..b.@example.net>", "<a@b@example.net>", "<a,b:c(d)@example.net>", "<a@[127.0.0.1]>", "<a@b_c.example.>",
		// parameters
		"<> SMTPUTF8", "<> BODY=7BIT", "<> BODY=8BITMIME", "<> BODY=BINARYMIME", "<> SIZE=20", "<> REQUIRETLS",
		"<> AUTH=<>", "<> AUTH=root", "<> AUTH=<a@example.net>", "<> RET=HDRS ENVID=1", "<> UNKNOWN=1",
	} {
		mails = append(mails, unusualMail{name: fmt.Sprintf("sender %q", from), from: from})
	}
	return mails
}

func unusualRecipients() []unusualMail {
	long := func(length int) []string { return []string{"<USER+" + strings.Repeat("x", length) + "@example.org>"} }
	var many []string
	for i := range 15 {
		many = append(many, fmt.Sprintf("<USER+\xf6%d@example.org>", i))
	}
	mails := []unusualMail{
		{name: "recipient of 400 bytes", to: long(400)},
		{name: "recipient of 600 bytes", to: long(600), overLimit: true},
		{name: "recipient with a tab", to: []string{"<\"USER+a\tb\"@example.org>"}, overLimit: true},
		{name: "8-bit recipient before another", to: []string{many[0], "<USER@example.org>"}},
		{name: "many 8-bit recipients", to: append(many, "<USER@example.org>")},
	}
	for _, to := range []string{
		// 8-bit bytes and UTF-8
		"<USER+\xf6@example.org>", "<\"USER+\xf6\"@example.org>", "<USER\xf6@example.org>",
		"<USER+ö@example.org>", `<"USER+ö"@example.org>`, "<USERö@example.org>", "<USER@bücher.example>",
		// quotes and spaces
		`<"USER"@example.org>`, `<"USER">`, `<"USER+a b"@example.org>`, `<"USER+a\"b"@example.org>`,
		`<"USER+a@b"@example.org>`, `<USER+a b@example.org>`, `<USER+a\ b@example.org>`, `<"USER x"@example.org>`,
		`<USER+"a"@example.org>`, `<"USER@example.org">`, `<"USER no space left"@example.org>`,
		// source routes
		"<@relay.example:USER@example.org>", "<@relay.example:USER>",
		// missing parts and special characters
		"<>", "<USER>", "<USER@>", "USER@example.org", "<USER+@example.org>", "<USER+a..b.@example.org>",
		"<+USER@example.org>", "<USER++a@example.org>", "<USER@example.org.>", "<USER+a@b@example.org>",
		"<USER+a,b:c(d)@example.org>", "<USER+../%*@example.org>", "<USER@[127.0.0.1]>",
		// parameters
		"<USER@example.org> ORCPT=rfc822;a@example.org", "<USER@example.org> ORCPT=rfc822;\xf6@example.org",
		"<USER@example.org> NOTIFY=NEVER", "<USER@example.org> IGNOREQUOTA", "<USER@example.org> UNKNOWN=1",
	} {
		mails = append(mails, unusualMail{name: fmt.Sprintf("recipient %q", to), to: []string{to}})
	}
	return mails
}

func unusualMessages() []unusualMail {
	const header, end = "Subject: x\r\n\r\n", "\r\n.\r\n"
	long := strings.Repeat("x", 100_000)
	return []unusualMail{
		{name: "empty message", data: ".\r\n"},
		{name: "empty line", data: end},
		{name: "no body", data: "Subject: x" + end},
		{name: "no header", data: "only some text" + end},
		{name: "leading space", data: " " + header + end},
		{name: "mbox line", data: "From a@example.net Mon Mar  2 10:00:00 2026\r\n" + header + end},
		{name: "NUL in the header", data: "X-A: a\x00b\r\n" + header + end},
		{name: "NUL in the body", data: header + "a\x00b" + end},
		{name: "8-bit bytes", data: "X-A: \xf6\r\n" + header + "\xff" + end},
		{name: "long header line", data: "X-A: " + long + "\r\n" + header + end},
		{name: "long body line", data: header + long + end},
		{name: "bare CR and LF", data: header + "a\rb\nc\r" + end},
	}
}
