package imaprelay

import (
	"errors"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/proxy/refusal"
	"github.com/starling-mail/starling/mailbox"
)

// A Machine follows one relayed session. It gets the input of both sides, in packets of any size,
// and returns the output for the other side. The zero value is not usable: call Begin.
//
// Invariant: the client gets a valid stream of responses, with the same answers as from the backend
// itself. The backend gets the client's commands in their order, except the node's own.
//
// The Machine keeps less than maxLine bytes of each direction, maxArguments of each pending command, and
// an APPEND of up to maxUnconfirmed bytes. While Holds is true, it also keeps the rest of the client's last packet. It keeps no slice
// of its caller.
type Machine struct {
	observer Observer
	offer    Offer

	commands, responses scanner
	pending             []command // sent and not answered, the oldest first
	sending             bool      // the last pending command is the one that the client has sent last

	awaited   awaited
	announced int64 // the size of the literal that is awaited

	holds      bool // the next piece of the client's input must wait
	holdsOwn   bool // it begins a command for the node
	progressed bool // see CommandsDue
	collecting bool // the next command is an APPEND whose literal has not arrived completely
	stopped    bool
	inputEnded bool // see EndInput
	discarding bool // the rest of the command is dropped, because its literal was refused
	asked      bool // the backend has asked for a line of a command that the Machine does not know
	inText     bool // the response in progress ends with its line, whatever its text looks like
	inFetch    bool // the response in progress is a FETCH
	hiding     bool // the response in progress is not for the client
	loggedOut  bool

	// See literals.go.
	strict     bool   // the backend has UNAUTHENTICATE
	doubtful   bool   // it has refused an unconfirmed APPEND
	barrierDue bool   // it has refused a literal or IDLE since then
	mayEcho    bool   // a command since the last barrier has a line break in its arguments
	barrier    string // the tag of the barrier in progress; empty: none

	idle     idle
	selected *selection // nil: none
	opening  Mailbox    // the response codes of a SELECT in progress
	marked   []string   // the mailboxes in which the session has set or seen \Deleted, the oldest first
}

// awaited is the meaning of the next continuation request. The client's input waits for it.
type awaited uint8

const (
	awaitNothing awaited = iota
	awaitLiteral
	awaitHiddenLiteral // the client has not asked for the request
	awaitIdle
)

// A Mailbox identifies a mailbox as far as a session has seen it.
type Mailbox struct {
	Name        string // in UTF-8, with the backend's separator
	UIDValidity uint32 // 0: unknown
	ID          string // MAILBOXID (RFC 8474); empty: unknown
}

// A selection is the selected mailbox.
type selection struct {
	Mailbox
	readOnly bool
}

// An Observer learns what happens in a session. Its methods are called during those of the Machine,
// and must not call FromClient or FromBackend. Slices are valid only during a call.
type Observer interface {
	// Admits is asked before Began. If it returns false, the command and all later input are held, and
	// the next FromClient asks again.
	Admits(name string) bool
	// Began gets the name and the beginning of each command, before Consumed does.
	Began(name string, line []byte) Start
	// Consumed gets the client's input in the order in which it is passed on. begins is set for the
	// start of a command, and for DONE.
	Consumed(data []byte, begins bool)
	// Completed gets the answer to each command. For IDLE, this is the continuation request.
	Completed(Result)
	// Changed is called after a command has changed a mailbox, or may have.
	Changed(Mailbox)
	// IdleRefused is called if the backend has refused the IDLE of a refresh. Until a later refresh
	// succeeds, the client learns of changes only by refreshes.
	IdleRefused()
}

// A Start is the Observer's note on the beginning of a command.
type Start struct {
	Time   time.Time
	Bytes  uint64
	Writes bool // the command counts for Machine.Writing
}

// A Result is the answer to a command.
type Result struct {
	Start
	Name       string            // in upper case, such as "UID FETCH"
	Status     string            // OK, NO or BAD
	Code, Text string            // of NO and BAD; the code has no arguments
	Arguments  refusal.Arguments // of a refused command

	Download      bool   // see IsDownload
	InboxValidity uint32 // the UIDVALIDITY, if the command has selected INBOX
	RenamedInbox  bool
	NamesInbox    bool // the mailbox among the arguments is INBOX
}

func (r Result) verdict() refusal.Verdict {
	return refusal.Classify(refusal.Response{Command: r.Name, Code: imap.ResponseCode(r.Code), Text: r.Text, Arguments: r.Arguments})
}

// IsTemporary reports whether the code or the words of a refusal say that the command may succeed later.
func (r Result) IsTemporary() bool { return r.verdict().Temporary }

// KindByText returns NonExistent or Unavailable if the backend's words say so in a refusal without a response
// code, and otherwise Other.
func (r Result) KindByText() mailbox.Kind {
	if r.Code != "" {
		return mailbox.Other
	}
	switch r.verdict().Reason {
	case refusal.NonExistent:
		return mailbox.NonExistent
	case refusal.Temporary:
		return mailbox.Unavailable
	}
	return mailbox.Other
}

// ErrAmbiguous ends a session in which the Machine and the backend might disagree on where a command
// begins.
var ErrAmbiguous = errors.New("the start of the next command is unclear")

// Begin prepares the Machine for a session that has just logged in.
func (m *Machine) Begin(o Observer, login *Login) {
	m.observer = o
	m.noteCapabilities(login.Capabilities)
	m.responses.keep(login.Unread)
}

// SetOffer sets the extensions that the node offers from now on.
func (m *Machine) SetOffer(offer Offer) { m.offer = offer }

// Holds reports whether input of the client must wait. The caller must read no more of it, until
// FromClient has returned with Holds false.
func (m *Machine) Holds() bool { return m.holds }

// CommandsDue reports whether responses have made it worthwhile to call FromClient without input, or
// Refresh.
func (m *Machine) CommandsDue() bool { return m.progressed && m.holds || m.RefreshDue() }

// Stop lets no further command begin.
func (m *Machine) Stop() { m.stopped = true }

// EndInput says that the backend gets no more input, so that no refresh is possible.
func (m *Machine) EndInput() { m.inputEnded = true }

// Answered reports whether the backend has answered all commands that it has got completely.
func (m *Machine) Answered() bool { return !m.Busy() || m.AwaitsClient() && len(m.pending) == 1 }

// Pending returns the number of commands in progress, without an IDLE that has begun.
func (m *Machine) Pending() int { return len(m.pending) }

// Unanswered returns the commands in progress. They have no Status.
func (m *Machine) Unanswered() (list []Result) {
	for _, c := range m.pending {
		if c.name != "" {
			list = append(list, Result{Start: c.Start, Name: c.name})
		}
	}
	return list
}

// Busy reports whether a command other than IDLE is in progress.
func (m *Machine) Busy() bool { return len(m.pending) > 0 }

// Writing reports whether the backend has got all of a command with Start.Writes, and has yet to answer.
func (m *Machine) Writing() bool {
	for i := range m.pending {
		if m.pending[i].Writes && m.pending[i].complete {
			return true
		}
	}
	return false
}

// BetweenResponses reports whether the caller may add a response of its own to the client's output.
func (m *Machine) BetweenResponses() bool { return m.responses.atBoundary() }

// Quiet reports whether the client has all answers, so that the session can end without a loss.
func (m *Machine) Quiet() bool { return !m.Busy() && m.BetweenResponses() && m.idle.answer == "" }

// AwaitsBackend reports whether the session cannot continue without an answer of the backend.
func (m *Machine) AwaitsBackend() bool {
	return (m.Busy() || m.barrier != "") && (m.holds || !m.AwaitsClient())
}

// AwaitsClient reports whether the client has sent only a part of a command, or has yet to react to
// a continuation request other than that of IDLE.
func (m *Machine) AwaitsClient() bool {
	return m.asked || m.collecting || m.awaited == awaitNothing && !m.commands.atBoundary()
}

// LoggedOut reports whether the client has sent LOGOUT.
func (m *Machine) LoggedOut() bool { return m.loggedOut }

// AwaitsOnlyLogout reports whether LOGOUT is the only command in progress.
func (m *Machine) AwaitsOnlyLogout() bool {
	return len(m.pending) == 1 && m.pending[0].name == "LOGOUT"
}

// Selected returns the selected mailbox. Its name is empty if there is none.
func (m *Machine) Selected() Mailbox {
	if m.selected == nil {
		return Mailbox{}
	}
	return m.selected.Mailbox
}

// OwnCommandDue reports whether the next command is one that the node answers, and all earlier ones
// are answered. The caller then calls TakeInput.
func (m *Machine) OwnCommandDue() bool { return m.holdsOwn && !m.stopped && m.Quiet() }

// Queue adds input of the client for the next call of FromClient. Until then, the Machine holds it.
func (m *Machine) Queue(in []byte) {
	m.commands.keep(m.commands.join(in))
	m.holds = m.commands.unread != nil
}

// TakeInput returns the client's input that the Machine holds. The caller reads and answers one
// command, and passes the rest to Queue.
func (m *Machine) TakeInput() []byte {
	input := m.commands.unread
	m.commands.unread = nil
	m.holds = false
	m.holdsOwn = false
	return input
}
