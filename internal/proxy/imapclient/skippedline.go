package imapclient

import "crypto/rand"

// Some refusals come when the server has read the end of the line already, and it then discards one more line.
// Cyrus does so after a BAD for some arguments of GETMETADATA, and Courier after it has refused a literal.
// The lost line would be the next command, perhaps that of another client.
//
// So a BAD, or a reply in place of "+", is followed by a probe and a barrier. The probe is a command that may get
// lost. After the reply to the barrier, the server reads commands again.

// A skipGuard knows whether the server discards lines.
type skipGuard struct {
	isPossible bool   // the server may discard the next line
	probe      string // the tag of the probe in progress, or empty
	hasSkipped bool   // a probe has got no reply
}

// HasSkippedLine reports whether the server has discarded a line that followed a refusal. Its parser is then in
// doubt, so the connection should serve no other client.
func (c *Conn) HasSkippedLine() bool { return c.skips.hasSkipped }

// suspectSkip is called after a reply to cmd that may make the server discard a line.
func (c *Conn) suspectSkip(cmd Command) {
	_, converses := cmd.(converser) // a login or IDLE, which has no client's arguments
	if !converses && !c.IsDovecot() {
		c.skips.isPossible = true
	}
}

// endsProbe reports whether a tag is that of the probe, which has then ended.
func (g *skipGuard) endsProbe(tag string) bool {
	if tag == "" || tag != g.probe {
		return false
	}
	g.probe = ""
	return true
}

// noteBarrier is called for the reply to a barrier.
func (g *skipGuard) noteBarrier() {
	if g.probe != "" {
		g.hasSkipped = true
		g.probe = ""
	}
}

// probe appends a probe to the buffer. A barrier must follow.
func (w *writer) probe() {
	w.c.skips.isPossible = false
	w.c.skips.probe = rand.Text()
	w.e.Raw(w.c.skips.probe + " CAPABILITY\r\n")
}

// checkForSkip ensures that the server reads the next line as a command.
func (w *writer) checkForSkip() {
	if w.c.skips.isPossible && w.err == nil {
		w.barrier()
		w.awaitBarrier()
	}
}
