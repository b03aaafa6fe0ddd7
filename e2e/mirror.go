//go:build unix

package e2e

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/testsupport/imaptest"
	"github.com/starling-mail/starling/internal/testsupport/rawclient"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// A mirror is a client in IDLE that keeps a picture of a mailbox. It knows only the responses it
// receives. It leaves IDLE only for a moment to request the UIDs and flags of new messages. When
// its connection ends, it reconnects. With QRESYNC it then continues with its old picture. Without
// QRESYNC it begins a new one.
type mirror struct {
	addr, box string
	stopped   chan struct{}

	mu       sync.Mutex
	picture  imaptest.Picture
	validity uint64 // UIDVALIDITY
	client   *rawclient.IMAP
	closed   bool
	idling   bool     // in IDLE, and the picture is complete
	breaks   int      // number of lost connections
	broke    error    // reason for the latest lost connection
	fault    error    // an impossible response, which stops the mirror
	trace    []string // the latest lines in both directions
}

// An entry is one message of a picture.
type entry struct {
	uid   imap.UID
	flags string
}

// watch starts a mirror. The caller must close it.
func watch(addr, box string, qresync bool) *mirror {
	m := &mirror{addr: addr, box: box, stopped: make(chan struct{})}
	m.picture.QResync = qresync
	m.picture.Complain = func(line, why string) {
		if m.fault == nil {
			m.fault = fmt.Errorf("%q: %s; last lines:\n%s", line, why, strings.Join(m.trace, "\n"))
		}
	}
	go func() {
		defer close(m.stopped)
		for m.runConnection() {
			testwait.Pace(context.Background(), 50*time.Millisecond) // the node may be restarting
		}
	}()
	return m
}

func (m *mirror) close() {
	m.mu.Lock()
	m.closed = true
	if m.client != nil {
		m.client.Close()
	}
	m.mu.Unlock()
	<-m.stopped
}

// err returns the error about an impossible response, if there was one.
func (m *mirror) err() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.fault
}

// shows reports whether the mirror is in IDLE and its picture is exactly want.
func (m *mirror) shows(want []entry) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.idling && m.fault == nil && slices.EqualFunc(m.picture.UIDs, want, func(uid imap.UID, w entry) bool {
		return uid == w.uid && sameWords(m.picture.Flags[uid], w.flags)
	})
}

// sameWords reports whether two lists contain the same words in any order.
func sameWords(a, b string) bool {
	return a == b || slices.Equal(slices.Sorted(slices.Values(strings.Fields(a))), slices.Sorted(slices.Values(strings.Fields(b))))
}

func (m *mirror) String() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	var have []entry
	for _, uid := range m.picture.UIDs {
		have = append(have, entry{uid, m.picture.Flags[uid]})
	}
	return fmt.Sprintf("%v\nidling: %v; %d lost connections, the last by %v; last lines:\n%s", have, m.idling, m.breaks, m.broke, strings.Join(m.trace, "\n"))
}

// runConnection runs one connection, from login to its end. It reports whether to connect again.
func (m *mirror) runConnection() bool {
	nc, err := net.Dial("tcp", m.addr)
	m.mu.Lock()
	defer m.mu.Unlock()
	if err == nil {
		defer nc.Close()
		m.client = rawclient.NewIMAP(nc)
		if m.closed {
			return false
		}
		err = m.follow()
	}
	m.idling = false
	m.breaks++
	m.broke = err
	m.keep(fmt.Sprintf("-- the connection to %s has ended: %v", m.addr, err))
	return !m.closed && m.fault == nil
}

// follow logs in, selects the mailbox and follows its changes. It returns the reason for the end.
// The caller holds the mutex, which is released only while follow waits for responses.
func (m *mirror) follow() error {
	if err := m.command("LOGIN %s %q", User, Password); err != nil {
		return err
	}
	if m.picture.QResync {
		if err := m.command("ENABLE QRESYNC"); err != nil {
			return err
		}
	}
	if err := m.open(); err != nil {
		return err
	}
	for {
		if err := m.learn(); err != nil {
			return err
		}
		if err := m.idle(); err != nil {
			return err
		}
	}
}

func (m *mirror) open() error {
	p := &m.picture
	// If the UID of a message in the picture is unknown, the highest MODSEQ cannot be used: it may
	// belong to a later message.
	complete := p.ModSeq > 0 && len(p.Flags) > 0 && !slices.Contains(p.UIDs, 0)
	if !p.QResync || !complete {
		p.Forget()
		p.Select()
		return m.command("SELECT %s", m.box)
	}
	var known imap.UIDSet
	for uid := range p.Flags {
		known.AddNum(uid)
	}
	was := m.validity
	p.Select()
	if err := m.command("SELECT %s (QRESYNC (%d %d %s))", m.box, was, p.ModSeq, known); err != nil {
		return err
	}
	if m.validity != was {
		p.Complain("SELECT", "new UIDVALIDITY")
	}
	p.Resynced()
	return m.fault
}

// learn requests the UIDs and flags of messages known only by their number.
func (m *mirror) learn() error {
	for {
		first := slices.Index(m.picture.UIDs, 0) + 1
		if first == 0 {
			return nil
		}
		if err := m.command("FETCH %d:* (UID FLAGS)", first); err != nil {
			return err
		}
		// FETCH cannot report expunges, so ask for them with NOOP.
		if err := m.command("NOOP"); err != nil {
			return err
		}
	}
}

// idle waits until there are new messages.
func (m *mirror) idle() error {
	tag, err := m.send("IDLE", true)
	for began := false; err == nil; {
		var line string
		if line, err = m.line(!began); err != nil {
			break
		}
		began = began || strings.HasPrefix(line, "+")
		err = m.hear(line)
		complete := !slices.Contains(m.picture.UIDs, 0)
		m.idling = began && complete
		if err == nil && began && !complete {
			if err = m.write("DONE"); err == nil {
				err = m.answer(tag)
			}
			break
		}
	}
	return err
}

// command sends a command and processes all responses up to the tagged one, which must be OK.
func (m *mirror) command(format string, args ...any) error {
	text := fmt.Sprintf(format, args...)
	tag, err := m.send(text, !strings.HasPrefix(text, "FETCH"))
	if err != nil {
		return err
	}
	return m.answer(tag)
}

// send sends a command. removing tells whether the server may send expunges during
// the command.
func (m *mirror) send(command string, removing bool) (string, error) {
	m.picture.Removing = removing
	tag := m.client.NextTag("m")
	return tag, m.write(tag + " " + command)
}

func (m *mirror) answer(tag string) error {
	for {
		line, err := m.line(true)
		if err != nil {
			return err
		}
		rest, ok := strings.CutPrefix(line, tag+" ")
		if !ok {
			if err := m.hear(line); err != nil {
				return err
			}
			continue
		}
		m.picture.Answered(line)
		if !strings.HasPrefix(rest, "OK") {
			return fmt.Errorf("refused: %s", rest)
		}
		return m.fault
	}
}

func (m *mirror) hear(line string) error {
	if _, code, ok := strings.Cut(line, "[UIDVALIDITY "); ok {
		number, _, _ := strings.Cut(code, "]")
		m.validity, _ = strconv.ParseUint(number, 10, 32)
	}
	m.picture.Hear(line)
	return m.fault
}

func (m *mirror) write(line string) error {
	m.keep(line)
	m.client.SetWriteDeadline(time.Now().Add(TestTimeout))
	return m.client.WriteLine(line)
}

// line reads the next line, and releases the mutex meanwhile. If busy is true, the server must
// answer a command, and the time is limited.
func (m *mirror) line(busy bool) (string, error) {
	limit := time.Time{}
	if busy {
		limit = time.Now().Add(TestTimeout)
	}
	m.client.SetReadDeadline(limit)
	m.mu.Unlock()
	line, err := m.client.ReadLine()
	m.mu.Lock()
	if err != nil {
		return "", err
	}
	m.keep(line)
	return line, nil
}

func (m *mirror) keep(line string) {
	const kept = 120
	if len(m.trace) == kept {
		m.trace = m.trace[1:]
	}
	m.trace = append(m.trace, line)
}
