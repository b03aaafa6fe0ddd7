package builtin

import (
	"bufio"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

type popMessage struct {
	uid           imap.UID
	size          int64
	read, deleted bool
}

// A maildrop is INBOX as it was at the login, so no later mail is ever shown.
type maildrop struct {
	*session
	inbox    mailstore.Info
	messages []popMessage
}

func (s *session) servePOP3() {
	s.say("+OK")
	d := &maildrop{session: s}
	for line, ok := s.line(); ok; line, ok = s.line() {
		words := append(strings.Fields(strings.ToUpper(line)), "", "", "")
		if err := d.command(words[0], words[1], words[2]); err != nil {
			s.say("-ERR [SYS/TEMP] The store is unavailable")
			return
		}
		if words[0] == "QUIT" {
			return
		}
	}
}

func (d *maildrop) open() (err error) {
	if d.inbox, err = d.store.Lookup(d.ctx, d.account, mailbox.Inbox); err != nil {
		return err
	}
	page := mailstore.Page{More: true}
	for next := imap.UID(1); page.More && err == nil && next < d.inbox.Counts.UIDNext; {
		rest := imap.UIDSet{{Start: next, Stop: d.inbox.Counts.UIDNext - 1}}
		err = d.store.Page(d.ctx, d.inbox.ID, rest, mailstore.FieldSize, mailstore.ChunkSize, &page)
		for _, r := range page.Rows {
			d.messages, next = append(d.messages, popMessage{uid: r.UID, size: r.Size}), r.UID+1
		}
	}
	return err
}

func (d *maildrop) describe(command string, i int) string {
	if command == "LIST" {
		return fmt.Sprint(i+1, " ", d.messages[i].size)
	}
	return fmt.Sprintf("%d %08x%08x", i+1, uint32(d.messages[i].uid), d.inbox.UIDValidity) // Dovecot's default
}

func (d *maildrop) command(name, first, second string) (err error) {
	n, _ := strconv.Atoi(first)
	lines, linesErr := strconv.ParseUint(second, 10, 31)
	switch {
	case name == "CAPA":
		d.say("+OK\r\nTOP\r\nUIDL\r\nPIPELINING\r\nRESP-CODES\r\n.")
		return nil
	case name == "USER" || name == "NOOP":
	case name == "PASS" && d.inbox.ID.IsZero():
		err = d.open()
	case name == "QUIT" && !d.Valid():
		err = io.ErrClosedPipe
	case name == "QUIT":
		err = d.commit()
	case name == "RSET":
		for i := range d.messages {
			d.messages[i].deleted, d.messages[i].read = false, false
		}
	case name == "STAT":
		count, size := 0, int64(0)
		for _, m := range d.messages {
			if !m.deleted {
				count, size = count+1, size+m.size
			}
		}
		d.say("+OK %d %d", count, size)
		return nil
	case (name == "LIST" || name == "UIDL") && first == "":
		d.say("+OK")
		for i, m := range d.messages {
			if !m.deleted {
				d.say("%s", d.describe(name, i))
			}
		}
		d.say(".")
		return nil
	case n < 1 || n > len(d.messages) || d.messages[n-1].deleted:
		d.say("-ERR Unknown command or message")
		return nil
	case name == "LIST" || name == "UIDL":
		d.say("+OK %s", d.describe(name, n-1))
		return nil
	case name == "DELE":
		d.messages[n-1].deleted = true
	case name == "RETR":
		d.messages[n-1].read = true
		return d.send(d.messages[n-1].uid, math.MaxInt)
	case name == "TOP" && linesErr == nil:
		return d.send(d.messages[n-1].uid, int(lines))
	default:
		d.say("-ERR Unknown command")
		return nil
	}
	if err == nil {
		d.say("+OK")
	}
	return err
}

// send writes the header of a message, and some lines of its body.
func (d *maildrop) send(uid imap.UID, lines int) error {
	body, err := d.store.Body(d.ctx, d.inbox.ID, uid)
	if mailbox.KindOf(err) == mailbox.Expunged {
		d.say("-ERR The message is gone")
		return nil
	} else if err != nil {
		return err
	}
	defer body.Close()
	d.say("+OK")
	r := bufio.NewReader(io.NewSectionReader(body, 0, body.Size()))
	for inHeader, atStart := true, true; inHeader || lines > 0; {
		piece, more, err := r.ReadLine()
		if err == io.EOF {
			break
		} else if err != nil {
			return err // without the final dot
		}
		if atStart && len(piece) > 0 && piece[0] == '.' {
			d.w.WriteByte('.')
		}
		d.w.Write(piece)
		if !more {
			d.say("")
			if !inHeader {
				lines--
			}
			inHeader = inHeader && !(atStart && len(piece) == 0)
		}
		atStart = !more
	}
	d.say(".")
	return nil
}

// commit marks the retrieved messages as seen, and expunges the deleted ones.
func (d *maildrop) commit() error {
	for chunk := range slices.Chunk(d.messages, mailstore.ChunkSize) {
		uids := map[imap.Flag]imap.UIDSet{}
		for _, m := range chunk {
			if flag := map[bool]imap.Flag{true: imap.FlagDeleted, false: imap.FlagSeen}[m.deleted]; m.deleted || m.read {
				set := uids[flag]
				set.AddNum(m.uid)
				uids[flag] = set
			}
		}
		for flag, set := range uids {
			_, err := d.store.UpdateFlags(d.ctx, d.inbox.ID, set, mailstore.FlagUpdate{Op: imap.StoreFlagsAdd, Flags: mailbox.NewFlags(flag)})
			if err == nil && flag == imap.FlagDeleted {
				_, err = d.store.Expunge(d.ctx, d.inbox.ID, set)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}
