package imapclient_test

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/testsupport/imaptest"
)

// arguments returns the arguments in a command line.
func arguments(t testing.TB, line string) []imapwire.Value {
	t.Helper()
	list, ok := parse(line)
	if !ok {
		t.Fatalf("invalid arguments: %q", line)
	}
	return list
}

func parse(line string) ([]imapwire.Value, bool) {
	d := imapwire.Decoder{Limits: imapwire.DefaultLimits(), Continue: func() error { return nil }}
	d.Reset(bufio.NewReader(strings.NewReader("a X" + line + "\r\n")))
	if _, err := d.Command(); err != nil {
		return nil, false
	}
	list, err := d.Arguments()
	return list, err == nil
}

func TestRaw(t *testing.T) {
	swap := strings.NewReplacer(".", "/", "/", ".").Replace
	for name, test := range map[string]struct {
		say, got string // the server's response, and the client's
		reply    imapclient.Reply
		argument string
	}{
		"name": {say: "* ACL INBOX.&APw- ada lr\n$ OK done\n", got: "* ACL \"INBOX/&APw-\" ada lr\r\n", reply: imapclient.Reply{Text: "done"}},
		"list": {say: "* LIST (\\Sent) \".\" a.b/c (\"X\" (\"y\"))\n* XLIST () NIL {1}\nb\n$ OK done\n",
			got: "* LIST (\\Sent) \"/\" \"a/b.c\" (\"X\" (\"y\"))\r\n* XLIST () NIL \"b\"\r\n", reply: imapclient.Reply{Text: "done"}},
		"literals":                    {say: "* X {6}\na\nb\n~ (~{1}\nc)\n$ OK done\n", got: "* X {6}\r\na\r\nb\r\n~ (~{1}\r\nc)\r\n", reply: imapclient.Reply{Text: "done"}},
		"nothing":                     {say: "* X\n$ OK done\n", got: "* X\r\n", reply: imapclient.Reply{Text: "done"}},
		"code":                        {say: "$ OK [METADATA LONGENTRIES 7] done\n", argument: "LONGENTRIES 7", reply: imapclient.Reply{Code: "METADATA", Text: "done"}},
		"other code":                  {say: "* OK [X 1] hm\n$ OK [Y] done\n", reply: imapclient.Reply{Code: "Y", Text: "done"}},
		"selected":                    {say: "* 3 EXISTS\n* 1 EXPUNGE\n* 2 RECENT\n* 1 FETCH (FLAGS ())\n* FLAGS (a)\n* VANISHED 1\n$ OK done\n", reply: imapclient.Reply{Text: "done"}},
		"control character in a name": {say: "* MYRIGHTS \"a\x01\" l\n$ OK done\n", got: "* MYRIGHTS \"a&IGAgYCQB-\" l\r\n", reply: imapclient.Reply{Text: "done"}},
	} {
		t.Run(name, func(t *testing.T) {
			c := dial(t, "", step{"GETX", test.say})
			var got strings.Builder
			x := imapclient.Raw{Command: "GETX", To: &got, Local: swap}
			do(t, c, &x)
			same(t, "responses", got.String(), test.got)
			same(t, "reply", x.Reply, test.reply)
			same(t, "argument", x.CodeArgument, test.argument)
		})
	}
}

// TestRawRefused shows that a refusal keeps its code, and that the connection stays usable.
func TestRawRefused(t *testing.T) {
	c := dial(t, "LITERAL+", step{`X "a b" {2}`, "+ go\n"}, step{`{}`, "$ NO [METADATA MAXSIZE 4] too long\n"}, step{"NOOP", "$ OK done\n"})
	x := imapclient.Raw{Command: "X", Arguments: arguments(t, ` "a b" {2+}`+"\r\n{}"), To: io.Discard}
	err := c.Do(t.Context(), &x)
	if e, ok := errors.AsType[*imapclient.StatusError](err); !ok || e.Code != "METADATA" || e.Text != "too long" || x.CodeArgument != "MAXSIZE 4" {
		t.Errorf("%v, %q", err, x.CodeArgument)
	}
	do(t, c, &imapclient.Noop{})
}

// TestRawUnknown shows that the content of a literal never reaches a server that does not know the
// command, because it would read the lines as commands.
func TestRawUnknown(t *testing.T) {
	c := dial(t, "LITERAL+", step{"X {11}", "$ BAD unknown command\n"}, step{"NOOP", "$ OK done\n"})
	if err := c.Do(t.Context(), &imapclient.Raw{Command: "X", Arguments: arguments(t, " {11+}\r\ns3 LOGOUT\r\n {1+}\r\na"), To: io.Discard}); imapclient.CodeOf(err) != "" || err == nil {
		t.Error(err)
	}
	do(t, c, &imapclient.Noop{})
}

// TestRawBroken shows that Open is set only if a response has begun and not ended.
func TestRawBroken(t *testing.T) {
	for say, open := range map[string]bool{"\x00": false, "* X 1\n\x00": false, "* X {9}\nabc\x00": true, "* X 1\x00": true} {
		c := dial(t, "", step{"X", say})
		x := imapclient.Raw{Command: "X", To: io.Discard}
		ended[*imapclient.NetworkError](t, c, c.Do(t.Context(), &x))
		if x.Open != open || x.Answered != (say != "\x00") {
			t.Errorf("%q: %+v", say, x)
		}
	}
}

// failing fails at the first write.
type failing struct{}

func (failing) Write([]byte) (int, error) { return 0, io.ErrClosedPipe }

// TestRawLost shows that the connection stays usable if the client has gone.
func TestRawLost(t *testing.T) {
	c := dial(t, "", step{"X", "* X {9}\nabcdefg\n 2\n* Y\n$ OK done\n"}, step{"NOOP", "$ OK done\n"})
	x := imapclient.Raw{Command: "X", To: failing{}}
	do(t, c, &x, &imapclient.Noop{})
	if x.Lost != io.ErrClosedPipe {
		t.Error(x.Lost)
	}
}

// FuzzRawArguments passes the arguments of an arbitrary command on. The server must get exactly one
// command with the same arguments, and then the next command.
func FuzzRawArguments(f *testing.F) {
	for _, s := range []string{"", " a (b \"c\\\"\") \\Seen", " {3+}\r\na\r\n ~{2+}\r\n\x00\n", " a{3+}", " \"{3+}\"", " \"\xff{3}\"", " x\rs2 LOGOUT", " {0+}\r\n{0+}\r\n"} {
		f.Add(s, true)
		f.Add(s, false)
	}
	f.Fuzz(func(t *testing.T, line string, plus bool) {
		sent, ok := parse(line)
		if !ok {
			return
		}
		caps := ""
		if plus {
			caps = " LITERAL+"
		}
		server := &listener{nc: imaptest.NewConn()}
		server.nc.Tap = server.hear
		server.nc.Send("* OK [CAPABILITY IMAP4rev1" + caps + "] hi\r\n")
		d := imapclient.Dialer{Security: imapclient.Plain, Limits: imapclient.DefaultLimits(),
			Connect: func(context.Context, string, string) (net.Conn, error) { return server.nc, nil }}
		c, err := d.Dial(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if err := c.Do(t.Context(), &imapclient.Raw{Command: "X", Arguments: sent, To: io.Discard}, &imapclient.Noop{}); err != nil {
			t.Fatalf("%q: %v, after %q", line, err, server.got)
		}
		if !slices.Equal(server.names, []string{"s1 X", "s2 NOOP"}) || !reflect.DeepEqual(texts(server.arguments), texts(sent)) {
			t.Errorf("%q: the server got %q with %q", line, server.names, server.arguments)
		}
	})
}

// texts returns values without the difference between forms of strings.
func texts(list []imapwire.Value) (all []imapwire.Value) {
	for _, v := range list {
		if v.Form >= imapwire.Quoted {
			v.Form = imapwire.Quoted
		}
		all = append(all, v)
	}
	return all
}

// A listener is a server that accepts all commands and records them.
type listener struct {
	nc        *imaptest.Conn
	got       string
	names     []string
	arguments []imapwire.Value // of the first command
	asked     int              // literals that the server has asked for
}

func (s *listener) hear(b []byte) {
	s.got += string(b)
	for s.got != "" {
		in := strings.NewReader(s.got)
		r := bufio.NewReader(in)
		asked := 0
		d := imapwire.Decoder{Limits: imapwire.DefaultLimits(), Continue: func() error {
			if asked++; asked > s.asked {
				s.asked++
				s.nc.Send("+ go\r\n")
			}
			return nil
		}}
		d.Reset(r)
		cmd, err := d.Command()
		var list []imapwire.Value
		if err == nil {
			list, err = d.Arguments()
		}
		if errors.Is(err, io.ErrUnexpectedEOF) {
			return // the rest follows
		}
		if len(s.names) == 0 {
			s.arguments = list
		}
		if name := cmd.Tag + " " + cmd.Name; !barrier.MatchString(name) {
			s.names = append(s.names, name)
		}
		s.asked = 0
		kind := imap.StatusResponseTypeOK
		if err != nil {
			kind = imap.StatusResponseTypeBad
		}
		s.got = s.got[len(s.got)-in.Len()-r.Buffered():]
		s.nc.Send(cmd.Tag + " " + string(kind) + " done\r\n")
	}
}
