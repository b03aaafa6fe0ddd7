package upstream

import (
	"context"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"mime"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/testhost"
	"github.com/starling-mail/starling/e2e/upstreamtest"
	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/network/clientconn"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/testsupport/rawclient"
	"github.com/starling-mail/starling/mailbox"
)

// oddMails returns unusual and malformed messages.
func oddMails(t testing.TB) []string {
	crlf := func(s string) string { return strings.ReplaceAll(s, "\n", "\r\n") }
	const multi = "Content-Type: multipart/mixed; boundary=b\n\n"
	random := rand.New(rand.NewPCG(3, 4))
	noise := make([]byte, 100_000)
	for i := range noise {
		noise[i] = byte(1 + random.IntN(255))
	}
	mails := append(odd(),
		"x", "\r\n", "\n", "Subject: half a li", crlf("From: a@b\nSubject: header only\n"), crlf("\njust text\n"),
		"Subject: bare LF\n"+multi+"pre\n--b\n\none\n--b\nContent-Type: text/html\n\ntwo\n--b--\npost\n",
		"Subject: a\rb\r\nFrom: x\ry@z\r\n\r\nbody\rbody\r\n",
		"Subject: Gr\xfc\xdfe\r\nFrom: J\xf6rg <j@example.org>\r\nContent-Type: text/plain; name=\"\xe4.txt\"\r\n\r\n\xfc\r\n",
		crlf("Subject: Grüße \"quoted\" \\ (x\nFrom: \"a\\\"b\" <c@d>\nTo: friends: ann@example.org, Bob <bob@example.org>;, c@d\nCc: undisclosed-recipients:;\n\nüber\n"),
		crlf("From: ,,<,<@>,\"\nSender: <<<a@b>>>\nReply-To: (((\nTo: a:b:c;;;:\nCc: @,@@,<@a,@b:c@d>,a b c@d e\nBcc: \"\\\n\nx\n"),
		crlf("Subject: one\nSubject: two\nsubject : three\nTo: a@b\nTo: c@d\nContent-Type: text/html\nContent-Type: text/plain\n\nx\n"),
		crlf(multi+"pre\n--b\nContent-Type: text/plain\n\none\n--b\nContent-Type: message/rfc822\n\nSubject: in\nFrom: x@y\n\ninner\n--b--\npost\n"),
		crlf(multi+"--b\n\none\n--b\n\nnot closed"),
		crlf("Content-Type: multipart/digest; boundary=b\n\n--b\n\nSubject: one\n\n1\n--b\n\nSubject: two\n\n2\n--b--\n"),
		crlf("Subject: one\n two\n\tthree\nContent-Type:\n text/plain;\n charset=\"utf-8\"\nContent-Transfer-Encoding: base64\n\nR3LDvMOf\nZSBh!!dXMg\n*QmVybGlu\n"),
		crlf("Content-Type: application/octet-stream;\n name*0*=utf-8''Gr%C3%BC;\n name*1=\"sse.pdf\"\nContent-Disposition: attachment; filename*=iso-8859-1'de'%FCber.pdf\nContent-Language: en, de,,fr\nContent-MD5: abc\nContent-ID: <1@x>\n\nx\n"),
		crlf(multi)+strings.Repeat("--b\r\nContent-Type: text/plain\r\n\r\nx\r\n", 300)+"--b--\r\n",
		"Subject: "+strings.Repeat("x", 100_000)+"\r\nFrom: a@b\r\n\r\nbody\r\n",
		"Subject: a line of a million\r\n\r\n"+strings.Repeat("0123456789", 100_000),
		"Subject: noise\r\n\r\n"+string(noise),
		"Subject: a\x00b\r\n\r\nbody\x00body\r\n",
	)
	dir := os.Getenv("STARLING_CORPUS")
	if dir == "" {
		return mails
	}
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || !strings.HasSuffix(path, ".eml") {
			return err
		}
		raw, err := os.ReadFile(path)
		mails = append(mails, string(raw))
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return mails
}

// A rawClient finds the end of an answer, and parses nothing else.
type rawClient struct {
	t testing.TB
	*rawclient.IMAP
}

func (s *testStore) rawClient() *rawClient {
	s.Helper()
	o := s.serverList()[0].o.Dialer
	nc, err := net.Dial("tcp", o.Addr)
	s.must(err)
	if o.Security == imapclient.TLS {
		nc = tls.Client(nc, o.TLS)
	}
	s.Cleanup(func() { nc.Close() })
	w := &rawClient{s, rawclient.NewIMAP(nc)}
	if _, err := w.Response(); err != nil {
		s.Fatal(err)
	}
	w.ask(`LOGIN ada secret`)
	w.ask(`EXAMINE INBOX`)
	return w
}

var sequence = regexp.MustCompile(`^\* [0-9]+ FETCH \(`)

// ask returns the FETCH responses to a command, without sequence numbers.
func (w *rawClient) ask(command string) (told []string) {
	w.t.Helper()
	responses, err := w.Run("q", command)
	if err != nil {
		w.t.Fatalf("%.200s: %v", command, err)
	}
	for _, response := range responses {
		if sequence.MatchString(response) {
			told = append(told, sequence.ReplaceAllString(response, "")+"\r\n")
		}
	}
	return told
}

// fetched returns the items of each message that clients get, in the server's notation.
func (s *testStore) fetched(box mailbox.ID, uids imap.UIDSet, items *imapwire.FetchItems) (told [][]string) {
	s.Helper()
	a := s.traits().Backend.Fetch(s.Context(), box, uids, nil, items)
	for uid := a.Next(); uid != 0; uid = a.Next() {
		message := []string{fmt.Sprintf("UID %d", uid)}
		for i := a.Item(); i != nil; i = a.Item() {
			var e imapwire.Encoder
			asSent(s.T, &e, i)
			message = append(message, string(e.Buf))
		}
		told = append(told, message)
	}
	s.must(a.Close())
	return told
}

func asSent(t *testing.T, e *imapwire.Encoder, i *mailstore.RelayedItem) {
	switch {
	case i.Section == nil:
		e.Raw(i.Name + " " + string(i.Value))
		return
	case i.Section.Kind == imapwire.SectionBinarySize:
		e.SectionName(i.Section)
		e.Raw(fmt.Sprintf(" %d", i.Size))
		return
	case i.Data == nil:
		e.SectionName(i.Section)
		e.Raw(" NIL")
		return
	}
	e.SectionName(i.Section)
	e.SP()
	e.LiteralHeader(i.Size, i.Binary)
	b, err := io.ReadAll(i.Data)
	if err != nil || int64(len(b)) != i.Size {
		t.Error(len(b), i.Size, err)
	}
	e.Buf = append(e.Buf, b...)
}

// Servers write the same value in several ways.
var (
	emptyBody  = regexp.MustCompile(`([]>]) ""`)
	otherNames = strings.NewReplacer("RFC822 {", "BODY[] {", "RFC822.HEADER {", "BODY[HEADER] {", "RFC822.TEXT {", "BODY[TEXT] {")
	fieldList  = regexp.MustCompile(`BODY\[HEADER\.FIELDS[^]]*\]`)
)

func oneSpelling(s string) string {
	s = strings.ReplaceAll(s, `INTERNALDATE " `, `INTERNALDATE "0`) // on the first nine days of a month
	return fieldList.ReplaceAllStringFunc(s, func(f string) string { return strings.ToUpper(strings.ReplaceAll(f, `"`, "")) })
}

// exact compares fetched items of messages 1 to n with those that the rawClient gets.
func (w *rawClient) exact(s *testStore, box mailbox.ID, n int, what string) {
	s.Helper()
	items := parseItems(s, what)
	got := s.fetched(box, uidRange(1, imap.UID(n)), items)
	want := w.ask(fmt.Sprintf("UID FETCH 1:%d (%s)", n, newRequest(items).text))
	if len(got) != n || len(want) != n {
		s.Fatalf("%s: the fetcher returned %d messages and the server %d, want %d", what, len(got), len(want), n)
	}
	normalize := oneSpelling
	if strings.HasSuffix(s.Name(), "/courier") && strings.Contains(what, "ENVELOPE") {
		normalize = func(text string) string { return withoutEncodedWords(oneSpelling(text)) }
	}
	for i, message := range got {
		told := normalize(emptyBody.ReplaceAllString(want[i], "$1 {0}\r\n"))
		rest := len(told) - len("\r\n")
		for _, item := range message {
			item = normalize(otherNames.Replace(item))
			if rest -= len(item) + 1; !strings.Contains(told, item) {
				s.Errorf("%s of message %d: %.300q is not in\n%.2000q", what, i+1, item, told)
			}
		}
		if rest != 0 {
			s.Errorf("%s of message %d: %d octets are missing", what, i+1, rest)
		}
	}
}

// encodedWords matches adjacent encoded words (RFC 2047).
var encodedWords = regexp.MustCompile(`=\?[\w-]+\?[bBqQ]\?[^? ]*\?=( =\?[\w-]+\?[bBqQ]\?[^? ]*\?=)*`)

// withoutEncodedWords is for envelopes at Courier. It sends them to the node in UTF-8, and the node
// encodes them in another way than Courier does for other clients, which is sometimes twice.
func withoutEncodedWords(text string) string {
	decode := func(words string) string {
		decoded, err := new(mime.WordDecoder).DecodeHeader(words)
		if err != nil {
			return words
		}
		return decoded
	}
	for range 2 {
		text = encodedWords.ReplaceAllStringFunc(text, decode)
	}
	return strings.ReplaceAll(text, `\`, "") // an encoded word needs no quoting
}

// TestFetcherIsExact checks that each octet of fetched items is the same as in the server's answer to
// another client, and that \Seen is not set.
func TestFetcherIsExact(t *testing.T) {
	servers(t, func(s *testStore, prefix string) {
		mails, kept := oddMails(s.T), []string(nil)
		for _, m := range mails {
			// Dovecot refuses messages with NUL in an ordinary literal.
			err := s.direct.Do(s.Context(), &imapclient.Append{Mailbox: "INBOX", Messages: []imapclient.Message{{Size: int64(len(m)), Body: strings.NewReader(m)}}})
			if err == nil {
				kept = append(kept, m)
			} else if _, refused := err.(*imapclient.StatusError); !refused {
				s.Fatal(err)
			}
		}
		if len(kept) < len(mails)-1 {
			s.Fatalf("%d messages of %d are kept", len(kept), len(mails))
		}
		inbox := s.lookup("INBOX")
		direct := s.rawClient()
		for _, what := range []string{
			"(RFC822.SIZE INTERNALDATE ENVELOPE BODY BODYSTRUCTURE)",
			"(RFC822.SIZE INTERNALDATE ENVELOPE BODY BODYSTRUCTURE)", // from the cache
			"(RFC822.SIZE BODY[])",
			"(ENVELOPE BODY[HEADER] BODY[TEXT])",
			"(BODY[1] BODY[1.MIME] BODY[2] BODY[2.MIME] BODY[2.HEADER] BODY[2.TEXT] BODY[300])",
			"(BODY[HEADER.FIELDS (Subject FROM to)] BODY[HEADER.FIELDS.NOT (Subject From)])",
			"(BODY[]<0.100> BODY[]<50.4000> BODY[TEXT]<999999.1000>)",
			"(RFC822 RFC822.HEADER RFC822.TEXT)",
			"(BODY[]<0.10> BODY[]<0.20> BODY[HEADER] BODY[]<0.5>)",
			"(BODY[TEXT] RFC822.TEXT)",
			"RFC822.SIZE",
		} {
			direct.exact(s, inbox.ID, len(kept), what)
		}
		if flagged := s.mails("INBOX"); slices.ContainsFunc(flagged, func(s string) bool { return strings.Contains(s, "Seen") }) {
			s.Errorf("flags %v", flagged)
		}
	})
}

// TestFetcherBehindChanges reads a mailbox on a connection that selected it earlier. Since then,
// other clients have added messages, changed flags and expunged messages. New and changed messages
// must be found. Expunged ones may be omitted or still delivered.
func TestFetcherBehindChanges(t *testing.T) {
	servers(t, func(s *testStore, prefix string) {
		inbox := s.lookup("INBOX")
		body := func(i int) string { return fmt.Sprintf("Subject: %d\r\n\r\n%s", i, strings.Repeat("x", 5000)+"\r\n") }
		for i := range 6 {
			s.add(inbox.ID, body(i+1))
		}
		read := func() (told []int) {
			for _, m := range s.fetched(inbox.ID, uidRange(1, 20), parseItems(s, "BODY[]")) {
				var uid int
				fmt.Sscanf(m[0], "UID %d", &uid)
				told = append(told, uid)
				if _, text, _ := strings.Cut(m[1], "\r\n"); text != body(uid) {
					s.Errorf("message %d is %.100q", uid, text)
				}
			}
			return told
		}
		same(s.T, "told", read(), []int{1, 2, 3, 4, 5, 6})
		s.must(s.direct.Do(s.Context(), &imapclient.Select{Mailbox: "INBOX"}, &imapclient.Store{UIDs: uidRange(2, 3), Op: imap.StoreFlagsAdd, Flags: []imap.Flag{imap.FlagDeleted, imap.FlagSeen}}))
		s.must(s.direct.Do(s.Context(), &imapclient.Expunge{UIDs: uidRange(3, 3)}))
		m := body(7)
		s.must(s.direct.Do(s.Context(), &imapclient.Append{Mailbox: "INBOX", Messages: []imapclient.Message{{Size: int64(len(m)), Body: strings.NewReader(m)}}}))
		got := slices.DeleteFunc(read(), func(uid int) bool { return uid == 3 })
		same(s.T, "read after changes", got, []int{1, 2, 4, 5, 6, 7})
		same(s.T, "read again", read(), []int{1, 2, 4, 5, 6, 7})
	})
}

// A counted connection counts the octets received.
type counted struct {
	net.Conn
	n *atomic.Int64
}

func (c counted) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.n.Add(int64(n))
	return n, err
}

// TestFetcherOfWhatOneServerHas checks BINARY on compressed connections, with Dovecot.
func TestFetcherOfWhatOneServerHas(t *testing.T) {
	testhost.NeedReal(t)
	t.Parallel()
	d := &imapclient.Dialer{Addr: upstreamtest.Dovecot(t, dovecot.Config{Deflate: true}).IMAP, Security: imapclient.Plain,
		Limits: imapclient.DefaultLimits(), Timeouts: imapclient.DefaultTimeouts()}
	var err error
	if d.Deflate, err = clientconn.NewDeflate(6); err != nil {
		t.Fatal(err)
	}
	var received atomic.Int64
	d.Connect = func(ctx context.Context, network, addr string) (net.Conn, error) {
		nc, err := new(net.Dialer).DialContext(ctx, network, addr)
		return counted{nc, &received}, err
	}
	o := options(d)
	o.Compress = true
	s := openTestStore(t, o)
	s.login()
	inbox := s.lookup("INBOX")
	noise := make([]byte, 100_000)
	rand.NewChaCha8([32]byte{}).Read(noise)
	mails := []string{
		"Subject: hi\r\n\r\ntext\r\n",
		"Content-Type: application/octet-stream\r\nContent-Transfer-Encoding: base64\r\n\r\n" + base64.StdEncoding.EncodeToString(noise) + "\r\n",
		"Content-Type: text/plain\r\nContent-Transfer-Encoding: quoted-printable\r\n\r\n" + strings.Repeat("a=20b=\r\n\r\n", 100_000),
	}
	for _, m := range mails {
		s.add(inbox.ID, m)
	}
	direct := s.rawClient()
	for _, what := range []string{"(BINARY[1] BINARY.SIZE[1])", "(BINARY[]<5.2000> BINARY[1]<90000.20000>)", "(ENVELOPE BODYSTRUCTURE BODY[])"} {
		direct.exact(s, inbox.ID, len(mails), what)
	}
	got := s.fetched(inbox.ID, uidRange(2, 2), parseItems(t, "BINARY[1]"))
	if want := "BINARY[1] ~{100000}\r\n" + string(noise); len(got) != 1 || len(got[0]) != 2 || got[0][1] != want {
		t.Errorf("%.200q", got)
	}
	s.add(inbox.ID, "Content-Transfer-Encoding: x-none\r\n\r\nx\r\n")
	a := s.traits().Backend.Fetch(s.Context(), inbox.ID, uidRange(4, 4), nil, parseItems(t, "BINARY[1]"))
	for a.Next() != 0 {
		t.Error("a part with an unknown encoding was decoded")
	}
	if err := a.Close(); mailbox.KindOf(err) != mailbox.Cannot || !errors.Is(err, message.ErrUnknownEncoding) {
		t.Errorf("unknown encoding: %v", err)
	}
	before := received.Load()
	s.fetched(inbox.ID, uidRange(3, 3), parseItems(t, "BODY[]"))
	if n := received.Load() - before; n == 0 || n > int64(len(mails[2])/10) {
		t.Errorf("%d octets came for a message of %d", n, len(mails[2]))
	}
}

// TestSearchesOfServers checks all search keys that a Searcher may get, also with text that is not
// ASCII.
func TestSearchesOfServers(t *testing.T) {
	servers(t, func(s *testStore, prefix string) {
		for i, m := range []string{
			"Subject: =?utf-8?q?Gr=C3=BC=C3=9Fe?=\r\nFrom: ann@example.org\r\nDate: Mon, 2 Jan 2006 15:04:05 -0700\r\n\r\nHello World\r\n",
			"Subject: hello\r\nDate: Tue, 3 Jan 2006 15:04:05 -0700\r\nContent-Type: text/plain; charset=utf-8\r\nContent-Transfer-Encoding: 8bit\r\n\r\nfünf Äpfel\r\n",
			"Subject: none\r\nDate: Wed, 4 Jan 2006 15:04:05 -0700\r\nX-Empty:\r\nX-Long: " + strings.Repeat("long ", 300) + "\r\n\r\n" + strings.Repeat("x", 3000) + "\r\n",
		} {
			received := time.Date(2020, 5, 1+i, 12, 0, 0, 0, time.UTC)
			s.must(s.direct.Do(s.Context(), &imapclient.Append{Mailbox: "INBOX", Messages: []imapclient.Message{{Size: int64(len(m)), Body: strings.NewReader(m), Received: received}}}))
		}
		inbox := s.lookup("INBOX")
		search := s.traits().Backend
		text := func(in imapwire.SearchIn, field, text string) imapwire.SearchKey {
			return imapwire.SearchText{In: in, Field: field, Text: text}
		}
		day := func(y, m, d int) time.Time { return time.Date(y, time.Month(m), d, 0, 0, 0, 0, time.UTC) }
		for _, c := range []struct {
			key  imapwire.SearchKey
			want string
		}{
			{text(imapwire.InHeader, "subject", "hello"), "2"},
			{text(imapwire.InHeader, "Subject", "GRÜSSE"), ""},
			{text(imapwire.InHeader, "Subject", "grüße"), "1"},
			{text(imapwire.InHeader, "X-Empty", ""), "3"},
			{text(imapwire.InBody, "", "hello world"), "1"},
			{text(imapwire.InBody, "", "fünf"), "2"},
			{text(imapwire.InText, "", "hello"), "1:2"},
			{text(imapwire.InText, "", strings.TrimSpace(strings.Repeat("long ", 290))), "3"},
			{imapwire.SearchAnd{text(imapwire.InText, "", "hello"), imapwire.SearchNot{Key: text(imapwire.InBody, "", "fünf")}}, "1"},
			{imapwire.SearchNot{Key: imapwire.SearchAnd{text(imapwire.InText, "", "hello"), text(imapwire.InBody, "", "world")}}, "2:3"},
			{imapwire.SearchOr{text(imapwire.InHeader, "From", "ann"), imapwire.SearchSize{Larger: true, Size: 2000}, imapwire.SearchAnd{imapwire.SearchSize{Size: 1}}}, "1,3"},
			{imapwire.SearchDate{Of: imapwire.DateInternal, When: imapwire.On, Date: day(2020, 5, 2)}, "2"},
			{imapwire.SearchDate{Of: imapwire.DateInternal, When: imapwire.Since, Date: day(2020, 5, 2)}, "2:3"},
			{imapwire.SearchDate{Of: imapwire.DateSent, When: imapwire.Before, Date: day(2006, 1, 3)}, "1"},
		} {
			found, err := search.Search(s.Context(), inbox.ID, uidRange(1, 3), c.key)
			s.must(err)
			if got := found.String(); got != c.want {
				s.Errorf("%+v: found %s, want %s", c.key, got, c.want)
			}
		}
		found, err := search.Search(s.Context(), inbox.ID, uidSet(1, 1, 3, 90), imapwire.SearchSize{Larger: true, Size: 1})
		if s.must(err); found.String() != "1,3" {
			s.Errorf("of some: %v", found)
		}
		// A later message is found too.
		s.add(inbox.ID, "Subject: late\r\n\r\n")
		found, err = search.Search(s.Context(), inbox.ID, uidRange(4, 4), text(imapwire.InHeader, "Subject", "late"))
		if s.must(err); found.String() != "4" {
			s.Errorf("late: %v", found)
		}
	})
}
