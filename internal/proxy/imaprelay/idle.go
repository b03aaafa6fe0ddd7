package imaprelay

// An idle is the client's IDLE (RFC 9051 §6.3.13).
//
// A refresh makes the backend report its changes at once: the Machine sends DONE, NOOP and IDLE, and
// hides their answers. DONE alone does not suffice for Dovecot. The new IDLE has the client's tag,
// so its end needs no translation.
type idle struct {
	tag    string
	answer string // the Machine's own answer to DONE, until the client gets it
	state  idleState
	stale  bool // there was a hint since the backend last looked for changes

	// The answers that a refresh still waits for. A backend may send them in any order.
	awaitsDone, awaitsNoop, awaitsIdle bool
	refused                            bool // the new IDLE got a tagged response
}

type idleState uint8

const (
	notIdling idleState = iota
	idling
	refreshing
	suspended   // the client idles, but the backend has refused to continue
	interrupted // the client has sent another line than DONE, which may or may not end IDLE
)

// Idling reports whether the client is in IDLE.
func (m *Machine) Idling() bool { return m.idle.state != notIdling }

// IdleTag returns the tag of the client's IDLE, or "" if it is not in IDLE.
func (m *Machine) IdleTag() string {
	if !m.Idling() {
		return ""
	}
	return m.idle.tag
}

// Refreshing reports whether the backend has yet to answer a refresh.
func (m *Machine) Refreshing() bool { return m.idle.state == refreshing }

// Hint says that the selected mailbox may have changed. Any number of hints cause one refresh.
func (m *Machine) Hint() { m.idle.stale = true }

// RefreshDue reports whether Refresh would send commands.
func (m *Machine) RefreshDue() bool {
	waits := m.idle.state == idling || m.idle.state == suspended
	return m.idle.stale && waits && !m.Busy() && !m.stopped && !m.inputEnded
}

// Refresh appends the commands of a refresh to the output for the backend, if one is due.
func (m *Machine) Refresh(out []byte) []byte {
	if !m.RefreshDue() {
		return out
	}
	i := &m.idle
	i.awaitsDone = i.state == idling
	i.awaitsNoop = true
	i.awaitsIdle = true
	i.refused = false
	i.stale = false
	i.state = refreshing
	if i.awaitsDone {
		out = append(out, "DONE\r\n"...)
	}
	out = append(out, i.noopTag()...)
	out = append(out, " NOOP\r\n"...)
	out = append(out, i.tag...)
	return append(out, " IDLE\r\n"...)
}

// noopTag returns the tag for the NOOP of a refresh, which differs from the client's.
func (i *idle) noopTag() string {
	if i.tag == "hint" {
		return "hint2"
	}
	return "hint"
}

// beginIdle follows the backend's consent to the client's IDLE.
func (m *Machine) beginIdle() {
	c := m.remove(len(m.pending) - 1)
	m.sending = false
	m.idle.tag = c.tag
	m.idle.state = idling
	m.observer.Completed(Result{Start: c.Start, Name: c.name, Status: "OK"})
}

// holdsBack reports whether a line of the client must wait.
func (i *idle) holdsBack(p piece) bool {
	return i.state == refreshing || i.state == interrupted && !is(p.text(), "DONE")
}

// endIdle handles a line that the client has sent in IDLE.
func (m *Machine) endIdle(out []byte, p piece, done bool) []byte {
	i := &m.idle
	switch {
	case i.state == suspended && done:
		i.answer += i.tag + " OK IDLE completed\r\n"
		i.state = notIdling
		return out
	case i.state == suspended:
		i.answer += i.tag + " BAD expected DONE\r\n"
		i.state = notIdling
		return out
	case done:
		m.pending = append(m.pending, command{tag: i.tag})
		i.state = notIdling
	default:
		i.state = interrupted
	}
	return append(out, p.data...)
}

// ResponsesDue reports whether FromBackend has output even without input.
func (m *Machine) ResponsesDue() bool { return m.idle.answer != "" }

// noteRequest handles a continuation request, and reports whether it belongs to a refresh.
func (i *idle) noteRequest() bool {
	if !i.awaitsIdle {
		return false
	}
	i.awaitsIdle = false
	i.settle()
	return true
}

// noteTagged handles a tagged response to no pending command, and reports whether it belongs to a
// refresh.
func (i *idle) noteTagged(tag []byte) bool {
	ofIdle := string(tag) == i.tag
	switch {
	case i.state != refreshing:
		if ofIdle {
			i.state = notIdling // the backend has ended it
		}
		return false
	case ofIdle && i.awaitsDone:
		i.awaitsDone = false
	case ofIdle:
		i.awaitsIdle = false
		i.refused = true
	case string(tag) == i.noopTag():
		i.awaitsNoop = false
	default:
		return is(tag, "DONE") // the backend had just ended IDLE itself, and took DONE for a tag
	}
	i.settle()
	return true
}

// settle ends a refresh that has all its answers.
func (i *idle) settle() {
	switch {
	case i.awaitsDone || i.awaitsNoop || i.awaitsIdle:
	case i.refused:
		i.state = suspended
	default:
		i.state = idling
	}
}
