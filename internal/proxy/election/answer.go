package election

import "github.com/starling-mail/starling/mailbox"

// The sender repeats its request after these errors.
var (
	errStranger = &mailbox.Error{Kind: mailbox.Unavailable, Op: "elect", Text: "this node does not know the sender yet"}
	errOutdated = &mailbox.Error{Kind: mailbox.Unavailable, Op: "elect", Text: "a later request has arrived first"}
)

// Answer answers a request of the kind nodemsg.Publishers.
func (e *Election) Answer(from string, encoded []byte) ([]byte, error) {
	r, err := decodeRequest(encoded)
	if err != nil {
		return nil, err
	}
	r = e.masked(r)
	e.mu.Lock()
	defer e.mu.Unlock()
	m := e.members[from]
	switch {
	case m == nil: // its claims would never be dropped
		return nil, errStranger
	case m.instance == r.instance && r.number <= m.last:
		return nil, errOutdated
	case m.instance != r.instance && m.last > 0:
		e.dropClaims(from)
	}
	m.instance = r.instance
	m.last = r.number
	var reply []byte
	for _, n := range r.entries {
		reply = e.apply(from, n).appendTo(reply)
	}
	return reply, nil
}

// apply carries out an entry, and returns its answer. It skips the operations of newer versions. mu
// is held.
func (e *Election) apply(from string, n entry) answer {
	switch n.op {
	case opClaim:
		return answer{leader: e.grant(from, n)}
	case opCheck:
		return e.confirm(from, n.box)
	case opRelease:
		e.release(from, n.box)
	case opReclaim:
		c := e.candidacies[n.box]
		if c != nil {
			e.claim(c, "")
		}
	}
	return answer{}
}
