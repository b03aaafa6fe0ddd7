package imapclient_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/testsupport/imaptest"
)

// A fussyServer refuses literals at random, and then takes the next line for a command, as Dovecot does.
type fussyServer struct {
	nc     *imaptest.Conn
	random *rand.Rand
	// takesAppends says that it never refuses a plainAppend.
	takesAppends bool
	// echo, if set, decodes the arguments that the server repeats in its refusals. It then refuses whole
	// commands too.
	echo *strings.Replacer

	heard    string   // the command in progress, with its literals
	accepted []string // the tags that have got OK

	unread   string
	literal  int      // octets that have yet to come
	tag      string   // of the command in progress, or empty
	inAppend bool     // this command is APPEND
	commands []string // the first line of each
	waits    int      // continuation requests
}

var (
	barrier      = regexp.MustCompile(`^[A-Z2-7]{26,} CAPABILITY$`)
	quotedString = regexp.MustCompile(`"([^"\\]|\\.)*"`)
	// Outside of quotes, Courier takes such a backslash for a literal.
	loneBackslash = regexp.MustCompile(`\\([^!-\x7f]|[\\"()~{}\[\]]|$)`)

	announced   = regexp.MustCompile(`\{([0-9]+)(\+?)\}$`)
	plainAppend = regexp.MustCompile(`^(s[0-9]+ APPEND "([^"\\]|\\["\\])*")?` +
		`( \((( ?\\(Seen|Answered|Flagged|Deleted|Draft))|( ?[^\x00- \x7f-\x{10ffff}(){%*"\\\]]+))+\))? \{[0-9]+\+?\}$`)
)

func (s *fussyServer) hear(b []byte) {
	s.unread += string(b)
	for {
		skipped := min(s.literal, len(s.unread))
		s.heard += s.unread[:skipped]
		s.unread, s.literal = s.unread[skipped:], s.literal-skipped
		end := strings.IndexAny(s.unread, "\r\n") // a lenient server ends a line at either
		if end < 0 || s.unread[end:] == "\r" {
			return
		}
		line := s.unread[:end]
		s.unread = strings.TrimPrefix(strings.TrimPrefix(s.unread[end:], "\r"), "\n")
		s.read(line)
	}
}

func (s *fussyServer) read(line string) {
	if s.tag == "" && barrier.MatchString(line) {
		s.nc.Send("* CAPABILITY IMAP4rev1\r\n" + strings.Fields(line)[0] + " OK done\r\n")
		return
	}
	s.heard += line
	if s.tag == "" {
		s.commands = append(s.commands, line)
		tag, rest, _ := strings.Cut(line, " ")
		s.tag, s.inAppend = tag+" ", strings.HasPrefix(rest, "APPEND ")
	}
	header := announced.FindStringSubmatch(line)
	if hasLoneBackslash(line) {
		header = []string{"", "0", ""}
	}
	mustTake := s.takesAppends && s.inAppend && len(line) <= 8192 && plainAppend.MatchString(line)
	switch {
	case header == nil && s.echo != nil && !strings.HasSuffix(line, " NOOP") && s.random.IntN(2) == 0:
		s.end("NO")
	case header == nil:
		s.accepted = append(s.accepted, s.tag)
		s.end("OK")
	case !mustTake && s.random.IntN(2) == 0:
		s.end("BAD")
	default:
		s.literal, _ = strconv.Atoi(header[1])
		if header[2] == "" {
			s.waits++
			s.nc.Send("+ go on\r\n")
		}
	}
}

func hasLoneBackslash(line string) bool {
	return strings.Contains(line, `\`) && loneBackslash.MatchString(quotedString.ReplaceAllString(line, `""`))
}

func (s *fussyServer) end(status string) {
	text := " done\r\n"
	if s.echo != nil && status != "OK" {
		_, arguments, _ := strings.Cut(s.heard, " ")
		text = " cannot " + s.echo.Replace(arguments) + " now\r\n"
		if s.random.IntN(3) == 0 { // as Dovecot does for URLFETCH
			s.nc.Send("* " + status + text)
			text = " done\r\n"
		}
	}
	s.nc.Send(s.tag + status + text)
	s.tag = ""
	s.heard = ""
}

// fussyKinds are the greetings of servers, and whether they read the message of each plain APPEND.
var fussyKinds = []struct {
	greeting     string
	takesAppends bool
}{
	{"LITERAL+] Dovecot ready.", true},
	{"LITERAL+] ready", true},
	{"LITERAL-] ready", true},
	{"ID] ready", false},
	{"LITERAL+] localhost Cyrus IMAP server ready", false},
	{"LITERAL+ NO_ATOMIC_RENAME] server ready", false},
}

func dialFussy(t *testing.T, random *rand.Rand, kind int) (*fussyServer, *imapclient.Conn) {
	t.Helper()
	s := &fussyServer{nc: imaptest.NewConn(), random: random, takesAppends: fussyKinds[kind].takesAppends}
	s.nc.Tap = s.hear
	s.nc.Send("* OK [CAPABILITY IMAP4rev1 " + fussyKinds[kind].greeting + "\r\n")
	d := &imapclient.Dialer{
		Addr: "mail.example.org:143", Security: imapclient.Plain,
		Limits: imapclient.DefaultLimits(), Timeouts: imapclient.DefaultTimeouts(),
		Connect: func(context.Context, string, string) (net.Conn, error) { return s.nc, nil },
	}
	c, err := d.Dial(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return s, c
}

// oddPieces make up the texts of clients. U+2060 marks the raw octets of a mailbox name.
var oddPieces = []string{
	"a", "a", "a", "NIL", " ", "\r\n", "\n", "\r", "q DELETE x", "ä", "\xe4", `"`, `\`, "(", ")", "]", "%", "\x7f", "{1}", "{1+}",
	"\r\n+ go", "&AA0ACg-+ go", "^+ go", "\r\n* 1 EXPUNGE\r\n", "&AA0ACg-* 1 EXPUNGE&AA0ACg-", "\r\ns2 OK ", "&AA0ACg-s2 OK ",
	"x\r\nq DELETE x\r\n",
	"\u2060\u2060\u240d\u2060\u2060\u240a", "\u2060\u2060\u2400", "&AA0ACg-", strings.Repeat("a", 1001), strings.Repeat("a", 9000),
}

// randomArgument returns a literal, a quoted string or bare text. The decoder refuses many of them.
func randomArgument(random *rand.Rand) string {
	var text string
	for range random.IntN(4) {
		text += oddPieces[random.IntN(len(oddPieces))]
	}
	switch random.IntN(4) {
	case 0:
		return text
	case 1:
		return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(text) + `"`
	}
	return fmt.Sprintf("{%d+}\r\n%s", len(text), text)
}

// clientForms are commands in which each "?" stands for an argument, and each "!" for a keyword.
var clientForms = []string{
	"SEARCH KEYWORD ? TEXT ?", "SEARCH OR XFOO (??) HEADER ? ?", "SEARCH UNKEYWORD ? FROM ? EMAILID x XBAR ?",
	"APPEND ? {1+}\r\nx", "APPEND INBOX (! !) {1+}\r\nx", "REPLACE 1 ? (!) {1+}\r\nx",
	"STORE 1 FLAGS (! !)", "COPY 1 ?", "CREATE ?", `CREATE ? (USE (\!))`, "RENAME ? ?", "LIST ? ?", "SELECT ?",
	"ID (? ?)", "MYRIGHTS ?", "XFOO ? (? ?)?", `MYRIGHTS a \"{1}" ?`, `GETQUOTA \? ?`,
}

func randomLine(random *rand.Rand) string {
	keywords := []string{"a", "$Junk", "a}", `\Seen`, `\Recent`, `\Foo`, strings.Repeat("k", 9000)}
	var line strings.Builder
	for _, r := range clientForms[random.IntN(len(clientForms))] {
		switch r {
		case '?':
			line.WriteString(randomArgument(random))
		case '!':
			line.WriteString(keywords[random.IntN(len(keywords))])
		default:
			line.WriteRune(r)
		}
	}
	return "a " + line.String() + "\r\n"
}

// forBackend decodes a client's command, and returns it as a command for a server, without further checks.
func forBackend(line string, inUTF8 bool) (imapclient.Command, error) {
	d := &imapwire.Decoder{Limits: imapwire.DefaultLimits(), PassOn: true, UTF8: inUTF8, Continue: func() error { return nil }}
	d.Reset(bufio.NewReader(strings.NewReader(line)))
	command, err := d.Command()
	if err != nil {
		return nil, err
	}
	upload := func(a imapwire.Append) imapclient.Append {
		const mail = "Subject: x\r\n\r\nq DELETE x\r\n"
		message := func() imapclient.Message {
			return imapclient.Message{Flags: a.Flags, Size: int64(len(mail)), Body: strings.NewReader(mail), NonSync: true}
		}
		return imapclient.Append{Mailbox: a.Mailbox, Messages: []imapclient.Message{message(), message()}}
	}
	first := imap.UIDSetNum(1)
	switch command.Name {
	case "SEARCH":
		a, err := d.Search()
		return &imapclient.Search{Key: a.Key}, err
	case "APPEND":
		a, err := d.Append()
		return new(upload(a)), err
	case "REPLACE":
		a, err := d.Replace(true)
		return &imapclient.Replace{Append: upload(a.Append), Old: 1}, err
	case "STORE":
		a, err := d.Store(true)
		return &imapclient.Store{UIDs: first, Flags: a.Flags.Flags}, err
	case "COPY":
		a, err := d.Copy(true)
		return &imapclient.Copy{UIDs: first, Mailbox: a.Mailbox}, err
	case "CREATE":
		a, err := d.Create()
		return &imapclient.Create{Mailbox: a.Mailbox, Use: a.SpecialUse}, err
	case "RENAME":
		from, to, err := d.Rename()
		return &imapclient.Rename{From: from, To: to}, err
	case "LIST":
		a, err := d.List()
		return &imapclient.List{Reference: a.Reference, Patterns: a.Patterns}, err
	case "SELECT":
		a, err := d.Select()
		return &imapclient.Status{Mailbox: a.Mailbox}, err
	case "ID":
		fields, err := d.ID()
		id := &imapclient.ID{}
		for _, f := range fields {
			id.Fields = append(id.Fields, [2]string{f.Name, f.Value})
		}
		return id, err
	}
	values, err := d.Arguments()
	if command.Name == "MYRIGHTS" && len(values) > 0 {
		values[0].Form = imapwire.Name
	}
	return &imapclient.Raw{Command: command.Name, Arguments: values, To: io.Discard}, err
}

// TestOneCommand: whatever a client's arguments contain, and whichever literal the server refuses, the server
// gets exactly one command, and the connection stays usable. Only a stray backslash prevents the command.
func TestOneCommand(t *testing.T) {
	t.Run("silent", testOneCommand)
	t.Run("echo", func(t *testing.T) { testEcho(t, false) })
	t.Run("unknown escape", func(t *testing.T) { testEcho(t, true) })
}

// testEcho: a server that repeats arguments gets no further command, and no line of the echo counts as a
// response. If it makes line breaks of plain text, only the former holds, and only without messages.
func testEcho(t *testing.T, hasOwnEscape bool) {
	escapes := []string{"&AA0ACg-", "\r\n"}
	if hasOwnEscape {
		escapes = append(escapes, "^", "\r\n")
	}
	ownTag := regexp.MustCompile(`^s[0-9]+ `)
	faults := map[string]int{}
	for seed := range uint64(3000) {
		random := rand.New(rand.NewPCG(seed, 1))
		var lines []string
		var cmds []imapclient.Command
		for len(cmds) < 2 {
			line := randomLine(random)
			cmd, err := forBackend(line, random.IntN(2) == 0)
			uploads := strings.HasPrefix(line, "a APPEND") || strings.HasPrefix(line, "a REPLACE")
			if err == nil && !(hasOwnEscape && uploads) {
				lines = append(lines, line)
				cmds = append(cmds, cmd)
			}
		}
		fail := func(fault string) {
			faults[fault]++
			if faults[fault] == 1 {
				t.Errorf("seed %d: %s after %.200q", seed, fault, lines)
			}
		}
		synctest.Test(t, func(t *testing.T) { // an echo can make both sides wait
			s, c := dialFussy(t, random, random.IntN(len(fussyKinds)))
			defer c.Close()
			s.echo = strings.NewReplacer(escapes...)
			c.Updates = func(u imapclient.Update) {
				if u.Kind != imapclient.Notice && !hasOwnEscape {
					fail("an update")
				}
			}
			var err error
			if random.IntN(2) == 0 {
				_ = c.Do(t.Context(), cmds...)
				err = imapclient.FirstError(cmds[1])
			} else {
				_ = c.Do(t.Context(), cmds[0])
				err = c.Do(t.Context(), cmds[1])
			}
			if slices.ContainsFunc(s.commands, func(line string) bool { return !ownTag.MatchString(line) }) {
				fail("a further command")
			}
			_, isRaw := cmds[1].(*imapclient.Raw) // only its own client gets the reply
			if err == nil && !slices.Contains(s.accepted, "s2 ") && !isRaw && !hasOwnEscape {
				fail("a false OK")
			}
		})
	}
}

func testOneCommand(t *testing.T) {
	const seeds = 5000
	sent := 0
	for seed := range uint64(seeds) {
		random := rand.New(rand.NewPCG(seed, 0))
		line := randomLine(random)
		cmd, err := forBackend(line, random.IntN(2) == 0)
		if err != nil {
			continue
		}
		sent++
		kind := random.IntN(len(fussyKinds))
		s, c := dialFussy(t, random, kind)
		err = c.Do(t.Context(), cmd) // it may be refused
		want := 2
		if err != nil && strings.Contains(err.Error(), "was not sent") && strings.Contains(line, `\`) {
			want = 1
		}
		err = c.Do(t.Context(), &imapclient.Noop{})
		if err != nil || len(s.commands) != want {
			t.Errorf("seed %d, %q: %.200q became %.80q, and then NOOP: %v", seed, fussyKinds[kind].greeting, line, s.commands, err)
		}
		c.Close()
	}
	if sent < seeds/2 {
		t.Errorf("the decoder has accepted only %d of %d commands", sent, seeds)
	}
}

// TestUncheckedText: if a caller forgets to check a text, no part of this command is sent, and the others in
// the same write run.
func TestUncheckedText(t *testing.T) {
	long := imapwire.SearchText{In: imapwire.InBody, Text: strings.Repeat("a", 20_000)}
	for _, text := range []string{"a\r\nq DELETE x", "a\nb", "a\rb", "a {1+}", `a"`} {
		message := func(flag string) imapclient.Message {
			return imapclient.Message{Flags: []imap.Flag{imap.Flag(flag)}, Size: 1, Body: strings.NewReader("x")}
		}
		for _, cmd := range []imapclient.Command{
			&imapclient.Store{UIDs: uids(1, 1), Flags: []imap.Flag{imap.Flag(text)}},
			&imapclient.Append{Mailbox: "a", Messages: []imapclient.Message{message("a"), message(text)}},
			&imapclient.Create{Mailbox: "a", Use: []imap.MailboxAttr{imap.MailboxAttr(text)}},
			&imapclient.List{Select: []string{text}},
			&imapclient.List{Return: []string{text}},
			&imapclient.Enable{Caps: []imap.Cap{imap.Cap(text)}},
			&imapclient.Search{Key: imapwire.SearchAnd{long, imapwire.SearchObjectID{ID: text}}},
			&imapclient.Raw{Command: text},
			&imapclient.Raw{Command: "X", Arguments: imapwire.Words(text)},
		} {
			s, c := dialFussy(t, rand.New(rand.NewPCG(0, 0)), 0)
			before, after := &imapclient.Noop{}, &imapclient.Noop{}
			err := c.Do(t.Context(), before, cmd, after)
			if err == nil || !slices.Equal(s.commands, []string{"s1 NOOP", "s3 NOOP"}) {
				t.Errorf("%T with %q: the server has got %.80q, error %v", cmd, text, s.commands, err)
			}
			if err := errors.Join(before.Err, after.Err, c.Err()); err != nil {
				t.Errorf("%T with %q harms others: %v", cmd, text, err)
			}
			c.Close()
		}
	}
}

// TestQuotesInUncheckedText: a text is sent only if it closes its strings, and has no "{" outside of them.
func TestQuotesInUncheckedText(t *testing.T) {
	for text, isSent := range map[string]bool{
		`"{1+}"`: true, `"\"{1+}"`: true, `"\\"`: true, `"\"" ""`: true,
		`"a" {1+}`: false, `"\\" {1+}`: false, `"\"" {1+}`: false, `\{1+}`: false,
		`\"a"`: false, `(\)`: false, `(\Seen)`: true,
		`"a\"`: false, `\"`: false, "\"a\r\nq DELETE x\"": false, "\"\\\n\"": false, "a\x1f": false,
	} {
		s, c := dialFussy(t, rand.New(rand.NewPCG(0, 0)), 0)
		err := c.Do(t.Context(), &imapclient.Raw{Command: "X", Arguments: []imapwire.Value{{Form: imapwire.Punctuation, Text: text}}})
		var want []string
		if isSent {
			want = []string{"s1 X " + text}
		}
		if (err == nil) != isSent || !slices.Equal(s.commands, want) {
			t.Errorf("%q: the server has got %q, error %v", text, s.commands, err)
		}
		c.Close()
	}
}

// TestBackslash: outside of quotes, a backslash is sent only as the beginning of a flag.
func TestBackslash(t *testing.T) {
	for word, isSent := range map[string]bool{
		`\Seen`: true, `\*`: true, `\1`: true, `\$a`: true, `EXAMPLE\ann`: true,
		`\`: false, `a\`: false, `\\`: false, `\\a`: false, `\a\`: false, `\[`: false, `\]`: false, `\~`: false, `\}`: false, `\ä`: false,
	} {
		for _, cmd := range []imapclient.Command{
			&imapclient.Raw{Command: "STATUS", Arguments: imapwire.Words("INBOX", word, "b")},
			&imapclient.Search{Key: imapwire.SearchOther{Name: "XKEY", Argument: imapwire.Words(word)}},
			&imapclient.Store{UIDs: uids(1, 1), Flags: []imap.Flag{imap.Flag(word)}},
		} {
			s, c := dialFussy(t, rand.New(rand.NewPCG(0, 0)), 1)
			err := c.Do(t.Context(), cmd)
			refusal, _ := errors.AsType[*imapclient.StatusError](err)
			isBad := refusal != nil && refusal.Type == imap.StatusResponseTypeBad
			if isBad == isSent || (len(s.commands) == 1) != isSent {
				t.Errorf("%T with %s: the server has got %q, error %v", cmd, word, s.commands, err)
			}
			usable(t, c)
			c.Close()
		}
	}
}

// TestQuotedOrLiteral: a string that a server might refuse or misread in quotes becomes a literal.
func TestQuotedOrLiteral(t *testing.T) {
	const dovecot, other = 0, 1
	for _, row := range []struct {
		kind     int
		text     string
		isQuoted bool
	}{
		{other, strings.Repeat("a", 1000), true},
		{other, strings.Repeat("a", 1001), false},
		{other, "a\x00", false},
		{other, "ä", false},
		{other, "\u0080", false},
		{dovecot, "ä", true},
		{dovecot, "\xe4", false},
	} {
		s, c := dialFussy(t, rand.New(rand.NewPCG(0, 0)), row.kind)
		_ = c.Do(t.Context(), &imapclient.Raw{Command: "X", Arguments: []imapwire.Value{{Form: imapwire.Quoted, Text: row.text}}}) // it may be refused
		want := fmt.Sprintf("s1 X {%d}", len(row.text))
		if row.isQuoted {
			want = `s1 X "` + row.text + `"`
		}
		same(t, fmt.Sprintf("%.10q", row.text), s.commands, []string{want})
		c.Close()
	}
}

// TestKeywordSearch: a keyword that no message can have matches nothing, and all others are searched for.
func TestKeywordSearch(t *testing.T) {
	for keyword, want := range map[string]string{
		"$Junk": "KEYWORD $Junk", "a]": "KEYWORD a]", "ä": `KEYWORD "ä"`, `\Seen`: "SEEN",
		"": "NOT ALL", "a b": "NOT ALL", "a)": "NOT ALL", "a*": "NOT ALL", "a\r\nb": "NOT ALL", `\All`: "NOT ALL",
	} {
		s, c := dialFussy(t, rand.New(rand.NewPCG(0, 0)), 0)
		do(t, c, &imapclient.Search{Key: imapwire.SearchFlag(keyword)})
		same(t, keyword, s.commands, []string{"s1 UID SEARCH " + want})
		c.Close()
	}
}

// TestWaitingClientIsSafe: only Dovecot gets a message at once whose client has waited.
func TestWaitingClientIsSafe(t *testing.T) {
	for kind, server := range fussyKinds {
		_, c := dialFussy(t, rand.New(rand.NewPCG(0, 0)), kind)
		same(t, server.greeting+" after a wait", c.WaitsForLiteral(imapclient.Message{Size: 1}), !c.IsDovecot())
		same(t, server.greeting, c.WaitsForLiteral(imapclient.Message{Size: 1, NonSync: true}), !server.takesAppends)
		c.Close()
	}
}

// TestNoWaitAtDovecot: ordinary searches and uploads take one round trip.
func TestNoWaitAtDovecot(t *testing.T) {
	s, c := dialFussy(t, rand.New(rand.NewPCG(0, 0)), 0)
	defer c.Close()
	for _, line := range []string{`SEARCH OR FROM "Müller" TEXT "schöne Grüße"`, "APPEND Entw&APw-rfe (\\Seen $Junk) {1+}\r\nx"} {
		cmd, err := forBackend("a "+line+"\r\n", false)
		if err != nil {
			t.Fatal(err)
		}
		do(t, c, cmd)
	}
	same(t, "continuation requests", s.waits, 0)
}
