package ending

import (
	"sync/atomic"
	"time"
)

// An Activity is a set of facts about the present work of a session.
type Activity uint32

const (
	// Running: a command, or the transfer of a message, is in progress.
	Running Activity = 1 << iota
	// Writing: a change has reached the backend or the store, and the client has no answer yet.
	Writing
	// Uncommitted: the end of the session would undo or lose something, such as POP3's deletions.
	Uncommitted
	// InTransaction: a mail transaction is open.
	InTransaction
	// Moving: the client has copied messages, and its next command may delete the originals.
	Moving
	// Waiting: no command is expected to follow, as in IDLE.
	Waiting
	// Delivering: the write is a mail, which the backend stores even if the connection ends.
	Delivering
	// Downloading: the latest command asks for mail or has a long answer, and the client may delete mail that
	// it has not saved if the session ends before its next command. Only a Downloader
	// reports this.
	Downloading

	// The other bits of Work.state.
	closing
	downloadsEnd
	stopped
	urgent // set together with stopped
	ended
	oneWrite // this bit and the higher ones count the writes

	activities = closing - 1
)

// Work is the state that a session shares with Plans. The zero value is an idle session.
//
// Invariant: a Plan stops a session only in the activity that it has judged, and Set fails from then on. So
// a write either finds the session stopped, or is waited for.
type Work struct {
	reason atomic.Pointer[Reason]
	stay   atomic.Pointer[Stay] // from the beginning of a move until ForgetRelocation
	active atomic.Int64         // in Unix nanoseconds
	state  atomic.Uint32
}

// Set records the activity. If it returns false, the session is ending, and must pass nothing more on.
func (w *Work) Set(a Activity) bool {
	for {
		old := w.load()
		next := old&^activities | a
		if (a&^old)&Writing != 0 {
			next += oneWrite
		}
		if next == old || w.state.CompareAndSwap(uint32(old), uint32(next)) {
			return old&stopped == 0
		}
	}
}

func (w *Work) load() Activity { return Activity(w.state.Load()) }

// Activity returns the last argument of Set.
func (w *Work) Activity() Activity { return w.load() & activities }

// Touch records when the client has last sent a command or got an answer. At the end of a command,
// it must precede Set.
func (w *Work) Touch(at time.Time) { w.active.Store(at.UnixNano()) }

// Active returns the last argument of Touch.
func (w *Work) Active() time.Time { return time.Unix(0, w.active.Load()) }

// Planned reports whether a Plan has the session.
func (w *Work) Planned() bool { return w.reason.Load() != nil }

// Reason returns the reason of the session's Plan.
func (w *Work) Reason() Reason {
	if why := w.reason.Load(); why != nil {
		return *why
	}
	return Moved // the Plan has just been cancelled
}

// Closing reports whether it is too late for new work. Commands that complete earlier ones may still run.
func (w *Work) Closing() bool { return w.load()&(closing|stopped) != 0 }

// DownloadsEnd reports whether the time for the downloads of a Downloader is up.
func (w *Work) DownloadsEnd() bool { return w.load()&downloadsEnd != 0 }

// Stopped reports whether Set would fail.
func (w *Work) Stopped() bool { return w.load()&stopped != 0 }

// Urgent reports whether the Plan that has stopped the session was an urgent end.
func (w *Work) Urgent() bool { return w.load()&urgent != 0 }

// End records that the connection is closed.
func (w *Work) End() { w.state.Or(uint32(ended)) }

// Ended reports whether End was called.
func (w *Work) Ended() bool { return w.load()&ended != 0 }
