package pop3

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/format/uidl"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/memory"
	"github.com/starling-mail/starling/internal/mailstore/suspects"
	"github.com/starling-mail/starling/mailbox"
)

const letter = "Subject: a\r\n\r\n.\r\ntwo\r\n"

var errRevoked = errors.New("the login is revoked")

// A site is a store with one user. As a Store, it can fail.
type site struct {
	*memory.Store
	t       testing.TB
	inbox   mailstore.Info
	revoked bool

	bodiesOpened int
	suspects     suspects.Set

	beforePage func()
	bodyErr    error          // of the message with the UID 1
	body       mailstore.Body // replaces all bodies
	expungeErr error
}

func newSite(t testing.TB, messages int) *site {
	s := &site{Store: memory.New(memory.Options{}).Open(memory.Node{}), t: t}
	user, err := s.AddUser(t.Context(), mailbox.User{Name: "ann"}, nil)
	s.check(err)
	s.inbox, err = s.Lookup(t.Context(), user.Account, mailbox.Inbox)
	s.check(err)
	s.deliver(messages)
	return s
}

func (s *site) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) deliver(count int) {
	if count == 0 {
		return
	}
	draft, err := s.Receive(s.t.Context(), strings.NewReader(letter), 1000)
	s.check(err)
	defer draft.Discard()
	list := make([]mailstore.Incoming, count)
	for i := range list {
		list[i].Draft = draft
	}
	_, err = s.Append(s.t.Context(), s.inbox.ID, list)
	s.check(err)
}

func (s *site) flagAsDeleted(uid imap.UID) {
	update := mailstore.FlagUpdate{Op: imap.StoreFlagsAdd, Flags: mailbox.NewFlags(imap.FlagDeleted)}
	_, err := s.UpdateFlags(s.t.Context(), s.inbox.ID, imap.UIDSetNum(uid), update)
	s.check(err)
}

func (s *site) Page(ctx context.Context, box mailbox.ID, uids imap.UIDSet, fields mailstore.Fields, limit int, p *mailstore.Page) error {
	if s.beforePage != nil {
		s.beforePage()
	}
	err := s.Store.Page(ctx, box, uids, fields, limit, p)
	for i := range p.Rows {
		if fields&mailstore.FieldBody != 0 {
			p.Rows[i].Body = []byte(letter) // as the real stores do for small messages
		}
	}
	return err
}

func (s *site) Body(ctx context.Context, box mailbox.ID, uid imap.UID) (mailstore.Body, error) {
	s.bodiesOpened++
	switch {
	case s.bodyErr != nil && uid == 1:
		return nil, s.bodyErr
	case s.body != nil:
		return s.body, nil
	}
	return s.Store.Body(ctx, box, uid)
}

func (s *site) Expunge(ctx context.Context, box mailbox.ID, uids imap.UIDSet) (*mailbox.Change, error) {
	if s.expungeErr != nil {
		return nil, s.expungeErr
	}
	return s.Store.Expunge(ctx, box, uids)
}

func (s *site) options() Options {
	format, err := uidl.Parse("id%u")
	s.check(err)
	confirm := func(context.Context) error {
		if s.revoked {
			return errRevoked
		}
		return nil
	}
	return Options{Store: s, Account: s.inbox.Account, User: "ann", UIDL: format, Suspects: &s.suspects, Confirm: confirm, Log: zerolog.Nop()}
}

func (s *site) open() (*Session, error) {
	return Open(s.t.Context(), s.options())
}

func (s *site) login() *Session {
	session, err := s.open()
	s.check(err)
	return session
}

// contents lists the UIDs in INBOX with their flags.
func (s *site) contents() string {
	var page mailstore.Page
	s.check(s.Store.Page(s.t.Context(), s.inbox.ID, imap.UIDSet{{Start: 1, Stop: 1 << 20}}, mailstore.FieldFlags, 100, &page))
	var list []string
	for _, row := range page.Rows {
		list = append(list, fmt.Sprint(row.UID, row.Flags.List()))
	}
	return strings.ReplaceAll(strings.Join(list, ", "), " []", "")
}

func (s *site) expect(contents string) {
	s.t.Helper()
	got := s.contents()
	if got != contents {
		s.t.Errorf("INBOX has %q, want %q", got, contents)
	}
}

type connection struct {
	io.Reader
	io.Writer
}

// talk sends commands, and returns the answers. In both, "|" stands for CRLF.
func talk(t testing.TB, session *Session, commands string) (string, error) {
	var answers strings.Builder
	input := strings.NewReader(strings.ReplaceAll(commands, "|", "\r\n"))
	err := session.Serve(t.Context(), connection{input, &answers})
	return strings.ReplaceAll(answers.String(), "\r\n", "|"), err
}

func TestAnswers(t *testing.T) {
	const noMessage = "-ERR There is no such message|"
	for commands, want := range map[string]string{
		"STAT|noop\n":            "+OK 2 44|+OK|",
		"LIST|LIST 2|":           "+OK|1 22|2 22|.|+OK 2 22|",
		"UIDL|uidl  2 |":         "+OK|1 id1|2 id2|.|+OK 2 id2|",
		"RETR 1|":                "+OK 22 octets|Subject: a||..|two|.|",
		"TOP 1 0|TOP 1 1|":       "+OK|Subject: a||.|+OK|Subject: a||..|.|",
		"TOP 1 99999999999|":     "+OK|Subject: a||..|two|.|",
		"DELE 1|STAT|LIST|UIDL|": "+OK|+OK 1 22|+OK|2 22|.|+OK|2 id2|.|",
		"DELE 1|RETR 1|":         "+OK|-ERR The message is deleted|",
		"DELE 1|RSET|STAT|":      "+OK|+OK|+OK 2 44|",
		"RETR 0|DELE 3|LIST -1|": noMessage + noMessage + noMessage,
		"TOP 1 -1|TOP 1|":        "-ERR Invalid number of lines|-ERR Wrong number of arguments|",
		"USER ann||":             "-ERR Unknown command|-ERR Unknown command|",
		"QUIT|STAT|":             "+OK Bye|",
		"CAPA|":                  "+OK|CAPA|RESP-CODES|AUTH-RESP-CODE|TOP|UIDL|PIPELINING|.|",

		strings.Repeat(" ", maxLine) + "QUIT|": "-ERR The command is too long|",
	} {
		got, _ := talk(t, newSite(t, 2).login(), commands)
		if got != want {
			t.Errorf("%.40s: got %s, want %s", commands, got, want)
		}
	}
	got, err := talk(t, newSite(t, 0).login(), "STAT|UIDL|QUIT|")
	if got != "+OK 0 0|+OK|.|+OK Bye|" || err != nil {
		t.Errorf("an empty INBOX: %s, %v", got, err)
	}
}

// The flags are those that Dovecot 2.3 leaves in front of an IMAP server.
func TestChangesOfTheMailbox(t *testing.T) {
	for commands, want := range map[string]string{
		"RETR 1|TOP 2 9|QUIT|":            `1 [\Seen], 2`,
		"RETR 1|":                         "1, 2",
		"RETR 1|DELE 1|RSET|RETR 2|QUIT|": `1, 2 [\Seen]`,
		"DELE 1|QUIT|":                    "2",
		"DELE 1|":                         "1, 2",
		"DELE 1|QUIT":                     "1, 2",
	} {
		s := newSite(t, 2)
		talk(t, s.login(), commands)
		inbox, err := s.Lookup(t.Context(), s.inbox.Account, mailbox.Inbox)
		if s.contents() != want || err != nil || inbox.RecentFrom != 3 {
			t.Errorf("%s leaves %q, recent from %d, %v", commands, s.contents(), inbox.RecentFrom, err)
		}
	}
}

func TestChangesByOtherClients(t *testing.T) {
	s := newSite(t, 3)
	session := s.login()
	s.flagAsDeleted(1)
	_, err := s.Expunge(t.Context(), s.inbox.ID, imap.UIDSetNum(1))
	s.check(err)
	s.flagAsDeleted(3)
	s.deliver(1)
	got, err := talk(t, session, "STAT|RETR 1|RETR 4|DELE 1|DELE 2|QUIT|")
	want := "+OK 3 66|-ERR Another client has deleted the message|-ERR There is no such message|+OK|+OK|+OK Bye|"
	if got != want || err != nil {
		t.Errorf("got %s, %v", got, err)
	}
	s.expect(`3 [\Deleted], 4`)
}

func TestManyMessages(t *testing.T) {
	const count = 2*mailstore.ChunkSize + 1
	s := newSite(t, count)
	var commands strings.Builder
	for number := 2; number <= count; number++ {
		fmt.Fprintf(&commands, "DELE %d|", number)
	}
	_, err := talk(t, s.login(), commands.String()+"QUIT|")
	s.check(err)
	s.expect("1")
}

func TestReadAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const count = 2 * readAheadMessages
		s := newSite(t, count)
		session := s.login()
		var commands strings.Builder
		for number := 1; number < count; number++ {
			fmt.Fprintf(&commands, "RETR %d|", number)
		}
		got, _ := talk(t, session, commands.String())
		if got != strings.Repeat("+OK 22 octets|Subject: a||..|two|.|", count-1) || s.bodiesOpened != 1 {
			t.Errorf("%d messages were read alone, and the answers are %s", s.bodiesOpened, got)
		}

		s.flagAsDeleted(count)
		_, err := s.Expunge(t.Context(), s.inbox.ID, imap.UIDSetNum(count))
		s.check(err)
		time.Sleep(2 * readAheadTime)
		got, _ = talk(t, session, fmt.Sprintf("RETR %d|", count))
		if !strings.HasPrefix(got, "-ERR") {
			t.Errorf("an expunged message: %s", got)
		}
	})
}

func TestRevocation(t *testing.T) {
	s := newSite(t, 1)
	session := s.login()
	s.revoked = true
	got, err := talk(t, session, "RETR 1|DELE 1|QUIT|")
	if !errors.Is(err, errRevoked) || strings.Contains(got, "Bye") {
		t.Errorf("got %s, %v", got, err)
	}
	s.expect("1")

	s.revoked = false
	s.beforePage = func() { s.revoked = true }
	_, err = s.open()
	if !errors.Is(err, errRevoked) {
		t.Errorf("a revocation during the listing gives %v", err)
	}
}

// A fakeBody is a long text of lines, whose end may be unreadable.
type fakeBody struct {
	size, readable int64
}

func (b fakeBody) Size() int64  { return b.size }
func (b fakeBody) Close() error { return nil }

func (b fakeBody) ReadAt(p []byte, offset int64) (int, error) {
	if offset >= b.readable {
		return 0, errors.New("the disk fails")
	}
	clear(p)
	p[0] = '\n'
	return len(p), nil
}

type failingWriter struct{}

func (failingWriter) Write([]byte) (int, error) { return 0, io.ErrClosedPipe }

func TestMailThatWasNotSentIsKept(t *testing.T) {
	const commands = "RETR 1|DELE 1|RETR 2|DELE 2|QUIT|"
	s := newSite(t, 2)
	s.bodyErr = &mailbox.Error{Kind: mailbox.Unavailable}
	got, err := talk(t, s.login(), commands)
	if got != "-ERR [SYS/TEMP] The store is unavailable|" || err == nil {
		t.Errorf("in an outage: %s, %v", got, err)
	}
	s.expect("1, 2")

	s.bodyErr = nil
	s.body = fakeBody{size: 2 * bufferSize, readable: bufferSize}
	got, err = talk(t, s.login(), commands)
	if strings.Contains(got, "|.|") || err == nil {
		t.Errorf("half a message is complete: %v", err)
	}
	s.expect("1, 2")

	s.body = nil
	s.bodyErr = &mailbox.Error{Kind: mailbox.Corrupt}
	_, err = talk(t, s.login(), commands)
	s.check(err)
	s.expect("1")

	s.bodyErr = nil
	err = s.login().Serve(t.Context(), connection{strings.NewReader("RETR 1\r\nDELE 1\r\nQUIT\r\n"), failingWriter{}})
	if err == nil || s.contents() == "" {
		t.Errorf("a client that has gone: %v, and INBOX has %q", err, s.contents())
	}
}

func TestFailedDeletionIsReported(t *testing.T) {
	s := newSite(t, 1)
	s.expungeErr = &mailbox.Error{Kind: mailbox.Unavailable}
	got, err := talk(t, s.login(), "DELE 1|QUIT|")
	if got != "+OK|-ERR [SYS/TEMP] Some deleted messages were not removed|" || err == nil {
		t.Errorf("got %s, %v", got, err)
	}
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(b []byte) (int, error) { return f(b) }

func TestAnswersDoNotWaitForHalfACommand(t *testing.T) {
	var answers strings.Builder
	var beforeRest string
	rest := readerFunc(func([]byte) (int, error) {
		beforeRest = answers.String()
		return 0, io.EOF
	})
	newSite(t, 0).login().Serve(t.Context(), connection{io.MultiReader(strings.NewReader("NOOP\r\nST"), rest), &answers})
	if beforeRest != "+OK\r\n" {
		t.Errorf("the client has got %q", beforeRest)
	}
}

func TestMemoryDoesNotGrowWithTheMessage(t *testing.T) {
	s := newSite(t, 1)
	s.body = fakeBody{size: 64 << 20, readable: 64 << 20}
	session := s.login()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	s.check(session.Serve(t.Context(), connection{strings.NewReader("RETR 1\r\nQUIT\r\n"), io.Discard}))
	runtime.ReadMemStats(&after)
	allocated := after.TotalAlloc - before.TotalAlloc
	if allocated > 1<<20 {
		t.Errorf("RETR allocates %d bytes", allocated)
	}
}

// FuzzCopyLines compares copyLines, with a tiny buffer, with a model that has the whole message.
func FuzzCopyLines(f *testing.F) {
	for _, text := range []string{
		"", letter, "a\n\n.b\nc", "\r\n.\r\n", "a\r", "no body\r\n", "fifteen bytes..\r\n\r\nb\r\nc\r\n",
		"sixteen bytes....\r\n\r\nb\r\nc", "sixteen bytes...\r\nb\r\n\r\nc\r\nd", "a\r\r\n\r\r\n\nb\rc\x00\n",
	} {
		f.Add(text, uint8(1))
		f.Add(text, uint8(200))
	}
	f.Fuzz(func(t *testing.T, text string, bodyLines uint8) {
		var want strings.Builder
		inBody, left := false, bodyLines
		for line := range strings.Lines(text) {
			if inBody && left == 0 {
				break
			}
			if inBody {
				left--
			}
			line = strings.TrimSuffix(strings.TrimSuffix(line, "\n"), "\r")
			inBody = inBody || line == ""
			if strings.HasPrefix(line, ".") {
				want.WriteByte('.')
			}
			want.WriteString(line + "\r\n")
		}
		var got bytes.Buffer
		w := bufio.NewWriter(&got)
		err := copyLines(w, iotest.DataErrReader(strings.NewReader(text)), make([]byte, 16), uint64(bodyLines))
		w.Flush()
		if err != nil || got.String() != want.String() {
			t.Errorf("got %q, %v, want %q", got.String(), err, want.String())
		}
	})
}

func FuzzSession(f *testing.F) {
	f.Add("STAT|LIST|UIDL 1|TOP 1 1|RETR 2|DELE 2|RSET|DELE 1|QUIT|")
	f.Add("dele 18446744073709551617|top 1 18446744073709551615|\x00|RETR\t1|QUIT 1|")
	status := regexp.MustCompile(`(?m)^(\+OK|-ERR)`)
	f.Fuzz(func(t *testing.T, commands string) {
		s := newSite(t, 2)
		got, err := talk(t, s.login(), commands)
		answers := len(status.FindAllString(strings.ReplaceAll(got, "|", "\n"), -1))
		lines := strings.Count(commands, "|") + strings.Count(commands, "\n")
		if err == io.EOF && answers != lines {
			t.Errorf("%d commands get %d answers", lines, answers)
		}
		if err != nil && !strings.Contains(s.contents(), ", 2") {
			t.Errorf("without QUIT, INBOX has %q", s.contents())
		}
	})
}
