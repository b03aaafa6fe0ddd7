package imapwire

import (
	"bufio"
	"errors"
	"io"
	"reflect"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"
)

// A client is the other end of the connection. out has the octets that the client sends without
// waiting. The client also counts the continuation requests that it gets.
type client struct {
	out       io.Reader
	continued int
}

func (c *client) Read(p []byte) (int, error) { return c.out.Read(p) }

// newDecoder returns a Decoder that reads the input through a buffer of size octets.
func newDecoder(input string, size int) (*Decoder, *client) {
	c := &client{out: strings.NewReader(input)}
	d := &Decoder{Limits: DefaultLimits()}
	d.Limits.Line = 64 << 10 // small limits keep the tests short
	d.Limits.Command = 256 << 10
	d.Continue = func() error {
		c.continued++
		return nil
	}
	d.Reset(bufio.NewReaderSize(c, size))
	return d, c
}

// An appended is an Append with the octets of its message.
type appended struct {
	Append
	Octets string
}

// rest reads the arguments of any command.
func rest(d *Decoder, cmd Command) (any, error) {
	name, uid := strings.CutPrefix(cmd.Name, "UID ")
	switch name {
	case "LOGIN":
		return d.Login()
	case "AUTHENTICATE":
		return d.Authenticate()
	case "ID":
		return d.ID()
	case "ENABLE":
		return d.Enable()
	case "COMPRESS":
		return d.Compress()
	case "SELECT", "EXAMINE":
		return d.Select()
	case "CREATE":
		return d.Create()
	case "DELETE", "SUBSCRIBE", "UNSUBSCRIBE", "GETQUOTAROOT", "GETACL", "MYRIGHTS":
		return d.OneMailbox()
	case "RENAME":
		from, to, err := d.Rename()
		return [2]string{from, to}, err
	case "LIST":
		return d.List()
	case "LSUB":
		return d.LSub()
	case "STATUS":
		return d.Status()
	case "APPEND":
		a, err := d.Append()
		return readAppend(d, a, err)
	case "REPLACE":
		r, err := d.Replace(uid)
		messages, err := readAppend(d, r.Append, err)
		return replaced{r.Old, messages}, err
	case "FETCH":
		return d.Fetch(uid)
	case "STORE":
		return d.Store(uid)
	case "SEARCH":
		return d.Search()
	case "CANCELUPDATE":
		return d.CancelUpdate()
	case "ESEARCH":
		return d.ESearch()
	case "SORT":
		return d.Sort()
	case "THREAD":
		return d.Thread()
	case "COPY", "MOVE":
		return d.Copy(uid)
	case "EXPUNGE":
		if uid {
			return d.UIDExpunge()
		}
	case "GETMETADATA":
		return d.GetMetadata()
	case "SETMETADATA":
		return d.SetMetadata()
	case "GETQUOTA":
		return d.GetQuota()
	case "SETQUOTA":
		return d.SetQuota()
	case "SETACL":
		return d.SetACL()
	case "DELETEACL", "LISTRIGHTS":
		mailbox, identifier, err := d.MailboxIdentifier()
		return [2]string{mailbox, identifier}, err
	case "GENURLAUTH":
		return d.GenURLAuth()
	case "URLFETCH":
		return d.URLFetch()
	case "RESETKEY":
		box, mechanisms, all, err := d.ResetKey()
		return reset{box, mechanisms, all}, err
	case "NOTIFY":
		return d.Notify()
	}
	return nil, d.End()
}

// A reset has the arguments of RESETKEY.
type reset struct {
	Mailbox    string
	Mechanisms []string
	All        bool
}

// A replaced has the arguments of REPLACE, with the octets of its message.
type replaced struct {
	Old      imap.NumSet
	Messages []appended
}

// readAppend reads the messages of a command. a and err are the results for the first one.
func readAppend(d *Decoder, a Append, err error) (messages []appended, _ error) {
	for another := true; another; {
		if err != nil {
			return nil, err
		}
		var octets string
		if a.Catenate {
			octets, err = readParts(d)
		} else {
			octets, err = readLiteral(a.Message)
		}
		if err != nil {
			return nil, err
		}
		this := appended{a, octets}
		this.Message = nil
		messages = append(messages, this)
		another, err = d.AppendNext(&a)
		if err != nil {
			return nil, err
		}
	}
	return messages, nil
}

func readLiteral(l *Literal) (string, error) {
	if err := l.Accept(); err != nil {
		return "", err
	}
	b, err := io.ReadAll(l)
	return string(b), err
}

// readParts reads the parts of a message. The result has each URL between "<" and ">".
func readParts(d *Decoder) (octets string, err error) {
	var p AppendPart
	for {
		another, err := d.AppendPart(&p)
		if !another || err != nil {
			return octets, err
		}
		text := "<" + p.URL + ">"
		if p.Text != nil {
			if text, err = readLiteral(p.Text); err != nil {
				return octets, err
			}
		}
		octets += text
	}
}

// parse decodes one command, which is given without its tag.
func parse(command string, change ...func(*Decoder)) (any, error) {
	d, _ := newDecoder("t "+command+"\r\n", 4096)
	for _, f := range change {
		f(d)
	}
	cmd, err := d.Command()
	if err != nil {
		return nil, err
	}
	return rest(d, cmd)
}

func utf8Mode(d *Decoder) { d.UTF8 = true }

// A parseTest has a command and its expected arguments. A nil want means *SyntaxError.
type parseTest struct {
	in   string
	want any
}

func runParse(t *testing.T, tests []parseTest, change ...func(*Decoder)) {
	t.Helper()
	for _, tt := range tests {
		got, err := parse(tt.in, change...)
		if tt.want == nil {
			if _, ok := errors.AsType[*SyntaxError](err); !ok {
				t.Errorf("%s\n got %+v, %v\nwant a SyntaxError", tt.in, got, err)
			}
			continue
		}
		if err != nil || !reflect.DeepEqual(got, tt.want) {
			t.Errorf("%s\n got %+v, %v\nwant %+v", tt.in, got, err, tt.want)
		}
	}
}

func seqs(start, stop uint32) imap.SeqSet { return imap.SeqSet{{Start: start, Stop: stop}} }

func uids(start, stop imap.UID) imap.UIDSet { return imap.UIDSet{{Start: start, Stop: stop}} }
