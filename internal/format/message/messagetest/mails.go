package messagetest

import (
	"encoding/base64"
	"fmt"
	"math/rand/v2"
	"strings"
)

// Mails returns n mails like those in real mailboxes: answers, newsletters, attachments,
// signatures, reports, invitations and forwarded mails, in several charsets and encodings, with the
// header fields that mail servers add. Equal seeds give equal mails.
func Mails(seed uint64, n int) []string {
	r := rand.New(rand.NewPCG(seed, 0))
	mails := make([]string, n)
	for i := range mails {
		mails[i] = crlf(header(r, i) + shapes[i%len(shapes)](r, i))
	}
	return mails
}

// shapes are the kinds of mail. Each function returns the rest of the header, and a body.
var shapes = [...]func(r *rand.Rand, i int) string{
	plain, flowed, latin, quoted, newsletter, attachment, related, signed,
	report, invitation, forwarded, listMail, bare, eightBit, longLines,
}

func header(r *rand.Rand, i int) string {
	var b strings.Builder
	for hop := range 1 + r.IntN(5) {
		fmt.Fprintf(&b, "Received: from mx%d.example.net (mx%d.example.net [192.0.2.%d])\n"+
			"\tby mail.example.org (Postfix) with ESMTPS id %08X\n"+
			"\tfor <ada@example.org>; Mon, %2d Nov 2026 1%d:0%d:12 +0000 (UTC)\n",
			hop, hop, 1+r.IntN(250), r.Uint32(), 1+i%28, hop, r.IntN(10))
	}
	if r.IntN(2) == 0 {
		fmt.Fprintf(&b, "DKIM-Signature: v=1; a=rsa-sha256; c=relaxed/relaxed; d=example.net;\n"+
			"\ts=k%d; h=from:to:subject:date;\n\tbh=%s=;\n\tb=%s\n", i%9, token(r, 43),
			folded(token(r, 200)))
	}
	from := pick(r,
		`Grace Hopper <grace@example.org>`,
		`"Hopper, Grace (Rear Admiral)" <grace@example.org>`,
		`grace@example.org`,
		`=?iso-8859-1?Q?J=F6rg_M=FCller?= <joerg@example.de>`,
		`=?UTF-8?B?5bGx55Sw5aSq6YOO?= <yamada@example.jp>`,
		`grace@example.org (Grace Hopper)`,
		`"a \"quoted\" name" <"odd local"@example.org>`,
		`<grace@[192.0.2.1]>`)
	to := pick(r,
		`ada@example.org`,
		`Ada Lovelace <ada@example.org>, "Babbage, Charles" <cb@example.org>`,
		`undisclosed-recipients:;`,
		`Friends: ada@example.org, Bob <bob@example.org>;, carol@example.org`,
		"ada@example.org,\n bob@example.org,\n\tcarol@example.org")
	fmt.Fprintf(&b, "From: %s\nTo: %s\n", from, to)
	if r.IntN(3) == 0 {
		b.WriteString(pick(r,
			"Cc: team@example.org\n",
			"Cc: \n",
			"Reply-To: list@example.org, grace@example.org\n",
			"Sender: bounces@example.net\nReply-To: <>\n"))
	}
	fmt.Fprintf(&b, "Subject: %s\n", pick(r,
		fmt.Sprint("message ", i),
		fmt.Sprint("Re: Re: AW: message ", i),
		"=?utf-8?Q?Gr=C3=BC=C3=9Fe_aus_?=\n =?utf-8?Q?K=C3=B6ln?=",
		"=?koi8-r?B?8NLJ18XU?= and more",
		"",
		"\"quotes\" and \\ backslashes",
		"a subject that goes on for so long that whoever wrote it had to\n fold it, and\n\tfold it again",
		"=?broken?Q?x?= =?utf-8?X?y?="))
	fmt.Fprintf(&b, "Date: %s\n", pick(r,
		"Mon, 23 Nov 2026 10:00:00 +0000",
		"23 Nov 26 10:00 GMT",
		"Mon, 23 Nov 2026 10:00:00 -0700 (PDT)",
		"yesterday",
		"Mon,  3 Nov 2026 1:02:03 +0200"))
	if r.IntN(10) > 0 {
		fmt.Fprintf(&b, "Message-ID: <%d.%s@mail.example.org>\n", i, token(r, 12))
	}
	if r.IntN(3) == 0 {
		fmt.Fprintf(&b, "In-Reply-To: <%d.x@mail.example.org>\n"+
			"References: <1@example.org>\n <2@example.org> <%d.x@mail.example.org>\n",
			i-1, i-1)
	}
	return b.String()
}

func plain(r *rand.Rand, _ int) string {
	return "MIME-Version: 1.0\nContent-Type: text/plain; charset=utf-8\n\n" + prose(r, 40)
}

func flowed(r *rand.Rand, _ int) string {
	return "MIME-Version: 1.0\n" +
		"Content-Type: text/plain; charset=UTF-8; format=flowed; delsp=yes\n" +
		"Content-Language: en-GB\n\n> " + prose(r, 10) + "\n-- \nAda\n"
}

func latin(r *rand.Rand, _ int) string {
	return "MIME-Version: 1.0\nContent-Type: text/plain; charset=\"iso-8859-15\"\n" +
		"Content-Transfer-Encoding: 8bit\n\nGr\xfc\xdfe, 5 \xa4\n" + prose(r, 10)
}

func quoted(r *rand.Rand, _ int) string {
	return "MIME-Version: 1.0\nContent-Type: text/html;\n\tcharset=windows-1252\n" +
		"Content-Transfer-Encoding: quoted-printable\n\n<p style=3D\"x\">Caf=E9 =96 =\n" +
		prose(r, 20) + "</p>=20\n"
}

func newsletter(r *rand.Rand, i int) string {
	b := fmt.Sprintf("=_%d_%s", i, token(r, 20))
	return "List-Unsubscribe: <https://example.net/u?" + token(r, 30) + ">\n" +
		"MIME-Version: 1.0\nContent-Type: multipart/alternative; boundary=\"" + b +
		"\"\n\nThis is a multi-part message in MIME format.\n--" + b +
		"\nContent-Type: text/plain; charset=utf-8\n" +
		"Content-Transfer-Encoding: quoted-printable\n\nOffers =E2=82=AC =\n" +
		prose(r, 30) + "\n--" + b +
		"\nContent-Type: text/html; charset=utf-8\nContent-Transfer-Encoding: base64\n\n" +
		folded(base64.StdEncoding.EncodeToString([]byte("<html><body>"+prose(r, 300)+"</body></html>"))) +
		"\n--" + b + "--\n"
}

func attachment(r *rand.Rand, i int) string {
	name := pick(r,
		`name="report.pdf"`,
		`name*=utf-8''Gr%C3%BC%C3%9Fe.pdf`,
		"name*0=\"a very long\";\n name*1=\" name.pdf\"",
		`name="=?utf-8?Q?Gr=C3=BC=C3=9Fe.pdf?="`,
		`name=unquoted name.pdf`)
	b := fmt.Sprintf("----=_Part_%d", i)
	data := make([]byte, 200+r.IntN(30_000))
	for k := range data {
		data[k] = byte(r.Uint32())
	}
	return "MIME-Version: 1.0\nContent-Type: multipart/mixed;\n boundary=\"" +
		b + "\"\n\n--" + b + "\nContent-Type: text/plain\n\nsee attached\n\n--" + b +
		"\nContent-Type: application/pdf; " + name + "\n" +
		"Content-Disposition: attachment; file" + name + "; size=" + fmt.Sprint(len(data)) +
		"\nContent-Transfer-Encoding: base64\nContent-MD5: " + token(r, 22) + "==\n\n" +
		folded(base64.StdEncoding.EncodeToString(data)) + "\n--" + b + "--\n"
}

func related(r *rand.Rand, i int) string {
	return fmt.Sprintf("MIME-Version: 1.0\n"+
		"Content-Type: multipart/related; type=\"multipart/alternative\"; boundary=r%d\n\n"+
		"--r%d\nContent-Type: multipart/alternative; boundary=a\n\n--a\n\n%s\n--a\n"+
		"Content-Type: text/html\n\n<img src=cid:1>\n--a--\n\n--r%d\n"+
		"Content-Type: image/png\nContent-ID: <1@example.org>\n"+
		"Content-Disposition: inline\nContent-Location: images/1.png\n"+
		"Content-Description: =?utf-8?Q?Bild?= of it\nContent-Transfer-Encoding: base64\n\n"+
		"%s\n--r%d--\n", i, i, prose(r, 5), i, folded(token(r, 400)), i)
}

func signed(r *rand.Rand, _ int) string {
	return "MIME-Version: 1.0\nContent-Type: multipart/signed; micalg=pgp-sha512;\n" +
		" protocol=\"application/pgp-signature\";\n boundary=\"sig\"\n\n--sig\n" +
		"Content-Type: text/plain; charset=us-ascii\nContent-Disposition: inline\n\n" +
		prose(r, 20) + "\n\n--sig\n" +
		"Content-Type: application/pgp-signature; name=\"signature.asc\"\n\n" +
		"-----BEGIN PGP SIGNATURE-----\n\n" + folded(token(r, 300)) + "\n" +
		"-----END PGP SIGNATURE-----\n\n--sig--\n"
}

func report(r *rand.Rand, i int) string {
	return "Auto-Submitted: auto-replied\nMIME-Version: 1.0\n" +
		"Content-Type: multipart/report; report-type=delivery-status; boundary=\"d/1\"\n\n" +
		"--d/1\nContent-Description: Notification\n\nI'm sorry.\n--d/1\n" +
		"Content-Type: message/delivery-status\n\nReporting-MTA: dns; mx\n\nAction: failed\n" +
		"Status: 5.1.1\n\n--d/1\nContent-Type: message/rfc822\n\n" +
		header(r, i) + "\nwhat was sent\n--d/1\nContent-Type: text/rfc822-headers\n\nSubject: x\n\n--d/1--\n"
}

func invitation(r *rand.Rand, i int) string {
	return fmt.Sprintf("MIME-Version: 1.0\n"+
		"Content-class: urn:content-classes:calendarmessage\n"+
		"Content-Type: text/calendar; charset=utf-8; method=REQUEST; name=\"meeting.ics\"\n"+
		"Content-Transfer-Encoding: 7bit\n\nBEGIN:VCALENDAR\nUID:%d-%s\nEND:VCALENDAR\n",
		i, token(r, 10))
}

func forwarded(r *rand.Rand, i int) string {
	return "MIME-Version: 1.0\nContent-Type: multipart/mixed; boundary=f\n\n--f\n\nFYI\n" +
		"--f\nContent-Type: message/rfc822\n" +
		"Content-Disposition: attachment; filename=\"forwarded message\"\n\n" +
		header(r, i) + newsletter(r, i) + "\n--f--\n"
}

func listMail(r *rand.Rand, i int) string {
	return fmt.Sprintf("List-Id: Starling users <users.example.org>\n"+
		"List-Post: <mailto:users@example.org>\nPrecedence: list\n"+
		"X-Spam-Status: No, score=-%d.%d required=5.0 tests=A,B,\n\tC,D autolearn=ham\n"+
		"Content-Type: TEXT/PLAIN; charset=US-ASCII\n\n"+
		"%s_______________________________________________\nusers mailing list\n",
		r.IntN(9), i%10, prose(r, 60))
}

// bare returns a mail without MIME fields and without a line break at its end.
func bare(r *rand.Rand, _ int) string { return "\n" + prose(r, 5) + "the end" }

func eightBit(r *rand.Rand, _ int) string {
	return "Comments: Gr\xfc\xdfe\nX-Raw: Grüße\nContent-Type: text/plain; name=\"\xe4.txt\"\n\n\xfc ü\n" + prose(r, 5)
}

func longLines(r *rand.Rand, _ int) string {
	return "Content-Type: text/plain\n\n" + strings.Repeat(token(r, 100), 1+r.IntN(200)) + "\n.\n..\nFrom here on\n"
}

func pick(r *rand.Rand, some ...string) string { return some[r.IntN(len(some))] }

// prose returns a number of random words, broken into lines.
func prose(r *rand.Rand, words int) string {
	var b strings.Builder
	for i := range words {
		b.WriteString(token(r, 1+r.IntN(9)))
		b.WriteString(pick(r, " ", " ", " ", ", ", ". "))
		if i%11 == 10 {
			b.WriteString("\n")
		}
	}
	return b.String() + "\n"
}

func token(r *rand.Rand, n int) string {
	const letters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789"
	b := make([]byte, n)
	for i := range b {
		b[i] = letters[r.IntN(len(letters))]
	}
	return string(b)
}

// folded breaks text into lines of 76 octets. All but the first begin with a blank, as in a folded
// header field.
func folded(text string) string {
	var b strings.Builder
	for len(text) > 76 {
		b.WriteString(text[:76] + "\n ")
		text = text[76:]
	}
	return b.String() + text
}
