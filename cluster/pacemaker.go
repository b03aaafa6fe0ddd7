package cluster

// maxSkipped is the number of heartbeats in a row that an idle stream may skip. Receivers rely on
// it, so it cannot grow.
const maxSkipped = 3

// A pacemaker decides which heartbeats of a stream are sent. Each pair of nodes has two streams, so
// heartbeats are nearly all the traffic of an idle cluster. A stream in use skips none, and so
// notices a fault as early as possible.
type pacemaker struct {
	used    bool // events were sent since the last heartbeat
	started bool // a heartbeat was sent, which has measured the round trip
	skipped int  // since the last heartbeat
}

// skip reports whether to skip the heartbeat that is due. Otherwise the caller must send it. See
// peer.pending for the argument.
func (p *pacemaker) skip(pending bool) bool {
	idle := p.started && !p.used && !pending
	if idle && p.skipped < maxSkipped {
		p.skipped++
		return true
	}
	p.used = false
	p.started = true
	p.skipped = 0
	return false
}
