package imapwire

import (
	"errors"
	"fmt"
	"io"
	"reflect"
	"runtime"
	"testing"
)

// An outcome is the result of one command in a stream.
type outcome struct {
	Command
	Args any
	Err  string
}

// replay decodes a stream of commands to its end, like a connection.
func replay(t *testing.T, input string, utf8 bool, size int) []outcome {
	d, _ := newDecoder(input, size)
	d.UTF8, d.PassOn = utf8, utf8
	d.Limits = Limits{Line: 2000, Literal: 1 << 30, Command: 1 << 31, NonSync: 1 << 31, Discard: 5000}
	var all []outcome
	for range len(input) + 1 {
		if !d.Idle() && d.open {
			t.Fatalf("%q: Command begins inside a command", input)
		}
		cmd, err := d.Command()
		var args any
		if err == nil {
			if cmd.Tag == "" || cmd.Name == "" {
				t.Fatalf("%q: empty %+v", input, cmd)
			}
			args, err = rest(d, cmd)
		}
		o := outcome{Command: cmd}
		if err == nil {
			o.Args = args
		} else {
			o.Err = err.Error()
		}
		all = append(all, o)
		if err == nil {
			continue
		}
		_, isSyntax := errors.AsType[*SyntaxError](err)
		_, isCharset := errors.AsType[*BadCharsetError](err)
		switch {
		case err == io.EOF, err == io.ErrUnexpectedEOF:
			return all
		case !isSyntax && !isCharset && !isTooBig(err):
			t.Fatalf("%q: %v", input, err)
		}
		if err := d.Discard(); err != nil {
			return append(all, outcome{Err: err.Error()})
		}
	}
	t.Fatalf("%q: no progress", input)
	return nil
}

func FuzzCommand(f *testing.F) {
	for _, s := range []string{
		"a LOGIN joe {3+}\r\nabc\r\nb AUTHENTICATE PLAIN AGEAYg==\r\nc ID (\"name\" NIL)\r\nd ENABLE CONDSTORE UTF8=ACCEPT\r\ne COMPRESS DEFLATE\r\n",
		"a SELECT inbox (QRESYNC (1 2 1:9 (1,3 5:6)) CONDSTORE)\r\nb CREATE x (USE (\\Sent))\r\nc RENAME &AOk- \"y z\"\r\nd DELETE &U,BTFw-\r\n",
		"a LIST (SUBSCRIBED) \"\" (% \"x*\") RETURN (CHILDREN STATUS (MESSAGES SIZE))\r\nb LSUB \"\" *\r\nc STATUS x (UIDNEXT)\r\n",
		"a APPEND x (\\Seen) \" 1-Feb-2024 03:04:05 +0100\" {3}\r\nabc\r\nb APPEND x UTF8 (~{2+}\r\n\x00\x01)\r\n",
		"a FETCH 1:* (FLAGS BODY.PEEK[1.HEADER.FIELDS ({4+}\r\nFrom To)]<0.10> BINARY.SIZE[1]) (CHANGEDSINCE 5)\r\nb UID FETCH $ FULL\r\n",
		"a UID STORE 1:3,*:7 (UNCHANGEDSINCE 0) +FLAGS.SILENT (\\Seen x)\r\nb COPY 1 x\r\nc UID MOVE $ x\r\nd UID EXPUNGE 4\r\n",
		"a UID SEARCH RETURN (MIN SAVE) CHARSET UTF-8 OR SUBJECT {2}\r\n\xc3\xa9 NOT (SINCE 1-Feb-2024 MODSEQ \"/flags/x\" all 5) 1:5 UID $\r\n",
		"a SEARCH RETURN (RELEVANCY ALL) FUZZY (TEXT \"Helo\" SEEN) FUZZY OR FUZZY SUBJECT x FROM y\r\n",
		"a UID SEARCH RETURN (PARTIAL -1:-100 SAVE) OLDER 5 YOUNGER \"6\" EMAILID Mx_-1 THREADID T SAVEDON 1-Feb-2024 SAVEDATESUPPORTED\r\nb STATUS x (MAILBOXID)\r\n",
		"a UID FETCH 1:* (PREVIEW (LAZY) SAVEDATE) (PARTIAL 5:1 CHANGEDSINCE 4)\r\nb FETCH 1 PREVIEW (CHANGEDSINCE 4)\r\n",
		"a APPEND x (\\Seen) {3+}\r\nabc \" 1-Feb-2024 03:04:05 +0100\" {1+}\r\n.(x){0+}\r\n UTF8 (~{1+}\r\n.)\r\nb REPLACE 4 x () {1+}\r\n.\r\nc UID REPLACE * x {2}\r\nab\r\n",
		"a UID SEARCH RETURN (CONTEXT UPDATE (UID BODY[HEADER.FIELDS (To)]) COUNT) UNSEEN\r\nb SORT RETURN (UPDATE) (DATE) UTF-8 ALL\r\nc CANCELUPDATE \"a\" b\r\n",
		"a APPEND x CATENATE (URL \"/a;UIDVALIDITY=1/;UID=2/;SECTION=1.MIME\" TEXT {3+}\r\nabc UTF8 (~{1+}\r\n\x00) URL {2+}\r\n/b) (\\Seen) {1+}\r\na\r\nb APPEND x CATENATE (TEXT {2}\r\nab)\r\n",
		"a GENURLAUTH \"imap://a@b/c/;UID=1;URLAUTH=anonymous\" INTERNAL {1+}\r\nx y\r\nb URLFETCH (x BODYPARTSTRUCTURE BINARY) {1+}\r\ny (z)\r\nc RESETKEY\r\nd RESETKEY x INTERNAL y\r\n",
		"a ESEARCH IN (subtree (a b) selected) RETURN (MIN) UNSEEN\r\n",
		"a GETMETADATA (DEPTH 1 MAXSIZE 9) \"\" /shared\r\nb SETMETADATA x (/private/comment ~{1+}\r\n\x00 /shared/a NIL)\r\n",
		"a SETACL x {3}\r\nbob +lr\r\nb DELETEACL x bob\r\nc LISTRIGHTS x \"b b\"\r\nd LIST \"\" % RETURN (MYRIGHTS)\r\n",
		"a SETQUOTA \"\" (STORAGE 5)\r\nb GETQUOTA r\r\nc GETQUOTAROOT x\r\n",
		"a NOOP {5+}\r\nabc\r\n {3}\r\nb BOGUS\n\nc LOGIN {1000000000+}\r\nx",
		"a SEARCH  CHARSET koi8-r ( OR OR  KEYWORD \"x\" UID \"1,\"LARGER 1 TEXT \"\xcd\"  )\r\nb ID (a b \"c\" )\r\nc CREATE a%\\b \r\n",
		"a LOGIN {1000000000}\r\n{9999999999999999999999+}\r\n",
	} {
		f.Add(s, false)
		f.Add(s, true)
	}
	f.Fuzz(func(t *testing.T, input string, utf8 bool) {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		small := replay(t, input, utf8, 16)
		runtime.ReadMemStats(&after)
		if spent := after.TotalAlloc - before.TotalAlloc; spent > uint64(1<<20+2000*len(input)) {
			t.Errorf("%q: %d octets allocated", input, spent)
		}
		// The result must not depend on how the octets are split into buffers.
		large := replay(t, input, utf8, 1<<16)
		if !reflect.DeepEqual(small, large) {
			t.Errorf("%q:\nsmall buffer %s\nlarge buffer %s", input, fmt.Sprint(small), fmt.Sprint(large))
		}
	})
}
