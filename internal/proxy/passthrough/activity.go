package passthrough

import (
	"bytes"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/frontend/ending"
)

// This file tells package ending what a session is doing.

// An activity has the facts about a session that the times of its data do not show.
type activity struct {
	mu    sync.Mutex
	flags ending.Activity // InTransaction, Uncommitted and Writing
	name  []byte          // POP3: the first bytes of the client's current line

	hasQuit bool // POP3: QUIT has been read. Only the goroutine that passes commands uses it.
}

// pop3NameLength is the length of DELE, RSET and QUIT.
const pop3NameLength = 4

// readPOP3 follows the commands of a client. Only QUIT makes deletions permanent (RFC 1939 §6).
func (a *activity) readPOP3(data []byte) {
	for line := range bytes.Lines(data) {
		missing := min(pop3NameLength-len(a.name), len(line))
		a.name = append(a.name, line[:missing]...)
		if !bytes.HasSuffix(line, []byte("\n")) {
			return
		}
		switch strings.ToUpper(string(a.name)) {
		case "DELE":
			a.flags |= ending.Uncommitted
		case "RSET":
			a.flags &^= ending.Uncommitted
		case "QUIT":
			a.hasQuit = true
			if a.flags&ending.Uncommitted != 0 {
				a.flags = ending.Writing // until the server closes the connection
			}
		}
		a.name = a.name[:0]
	}
}

// admit returns an error if a planned end does not let data of the client pass.
func (l *link) admit(data []byte, beginsCommand bool) error {
	a := &l.activity
	a.mu.Lock()
	defer a.mu.Unlock()
	isNewWork := beginsCommand && a.flags == 0
	if isNewWork && l.client.work.Closing() && !strings.EqualFold(firstLine(data), "QUIT") {
		return l.refuseWork()
	}
	if l.Service == POP3 {
		a.readPOP3(data)
	}
	return l.showActivity()
}

// noteAnswer is called before and after a write to the client.
func (l *link) noteAnswer() {
	l.activity.mu.Lock()
	defer l.activity.mu.Unlock()
	l.client.work.Touch(time.Now())
	_ = l.showActivity() // the answer may still pass
}

// setFlags replaces the flags. After an error nothing more may be passed to the server.
func (l *link) setFlags(flags ending.Activity) error {
	l.activity.mu.Lock()
	defer l.activity.mu.Unlock()
	l.activity.flags = flags
	return l.showActivity()
}

// beginWrite precedes the end of a submitted message.
func (l *link) beginWrite() error { return l.setFlags(ending.Writing) }

// noteReply follows the mail transactions of a submission (RFC 5321 §3.3).
func (l *link) noteReply(command string, r response) error {
	switch command {
	case "MAIL":
		if r.ok {
			return l.setFlags(ending.InTransaction)
		}
	case "DATA", "BDAT", "BURL", "RSET", "EHLO", "HELO":
		return l.setFlags(0) // inMessage covers the time between two chunks
	}
	return nil
}

// showActivity updates the client's Work. activity.mu is held.
func (l *link) showActivity() error {
	flags := l.activity.flags
	_, answered := l.betweenCommands()
	if !answered || flags&ending.Writing != 0 {
		flags |= ending.Running
	}
	if !l.client.work.Set(flags) {
		return l.refuseWork()
	}
	return nil
}

func (l *link) refuseWork() error {
	l.client.stop(l.client.work.Reason())
	return net.ErrClosed
}
