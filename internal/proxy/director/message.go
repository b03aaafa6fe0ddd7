package director

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"time"

	"github.com/starling-mail/starling/internal/format/nodemsg"
)

// A question asks a voter about one user. The user and the server are hashes, see hashOf.
type question struct {
	kind         byte
	user, server uint64
}

// The kinds of questions.
const (
	askConsent byte = iota + 1
	askRelease
	askServer                // which server is the user on?
	askConsentUnlessKept     // askConsent, unless the user has not expired on another server
	askKeep                  // the server has served the user; with server 0, the last one has failed for the user
	askConsentUnlessOutdated // askConsent, unless another server has served the user since this one
	askOutdated              // has another server done so?
	askPrevious              // the server has served the user before the one to which the voter has consented
)

// A vote is the answer to a question.
type vote struct {
	kind  byte
	value uint64 // a server for inUse and kept, the previous one or 0 for yes, and a time.Duration for outdated
}

// The kinds of votes.
const (
	yes      byte = iota + 1
	inUse         // the user is on another server
	later         // the voter gives no consent now
	none          // the user is on no server
	kept          // the user has no connection, but has not expired on this server
	outdated      // the user must stay away from the server for this long
)

const (
	questionSize = 1 + 8 + 8
	// maxQuestions limits the questions in one request, which then has 170 KB.
	maxQuestions = 10_000
)

// terms are the settings on which a node relies when it counts consents.
type terms struct {
	Lease  time.Duration `json:"lease"`
	Pause  time.Duration `json:"pause"`
	Voters []string      `json:"voters,omitempty"` // sorted; empty until the node can hold users
	// Complete says that the node has asked for all its users since the voter began to vote.
	Complete bool `json:"complete,omitempty"`
}

// maxTerm is the longest lease or pause that a voter accepts from another node.
const maxTerm = time.Hour

func (t *terms) valid() bool {
	validLease := t.Lease > 0 && t.Lease <= maxTerm
	validPause := t.Pause >= 0 && t.Pause <= maxTerm
	return validLease && validPause && len(t.Voters) <= MaxVoters
}

// reliedOn returns how long a node counts on a consent. The rest of the lease is for clocks that do
// not run equally fast, and for ending connections.
func (t *terms) reliedOn() time.Duration { return t.Lease * 3 / 4 }

// A request carries questions of one node. Each request renews the node's consents.
type request struct {
	terms     terms
	node      uint64 // link.id
	number    uint64 // of the request, ascending
	questions []question
}

// A reply has one vote for each question.
type reply struct {
	// lists are the lists of voters on which the voter's sessions rely.
	lists [][]string
	// session changes if the voter has forgotten its consents for the node. It is 0 while the voter gives
	// none.
	session uint64
	votes   []vote
}

var errFormat = errors.New("invalid message from another node")

// appendHeader appends a value as JSON, after its length. So later versions can add fields.
func appendHeader(b []byte, value any) []byte {
	text, _ := json.Marshal(value) // numbers and strings cannot fail
	return append(binary.BigEndian.AppendUint32(b, uint32(len(text))), text...)
}

// readHeader reads a header into value, which is a pointer.
func readHeader(in *nodemsg.Reader, value any) {
	size := int(in.Uint32())
	if err := json.Unmarshal(in.Bytes(size), value); err != nil {
		in.Fail()
	}
}

func (r *request) bytes() []byte {
	b := appendHeader([]byte{nodemsg.Votes}, r.terms)
	b = binary.BigEndian.AppendUint64(b, r.node)
	b = binary.BigEndian.AppendUint64(b, r.number)
	for _, q := range r.questions {
		b = append(b, q.kind)
		b = binary.BigEndian.AppendUint64(b, q.user)
		b = binary.BigEndian.AppendUint64(b, q.server)
	}
	return b
}

// parseRequest reads a request that begins with nodemsg.Votes.
func parseRequest(b []byte) (request, error) {
	in := nodemsg.NewReader(b)
	var r request
	in.Byte()
	readHeader(in, &r.terms)
	if !r.terms.valid() {
		in.Fail()
	}
	r.node = in.Uint64()
	r.number = in.Uint64()
	if in.Len() > maxQuestions*questionSize {
		in.Fail()
	}
	for in.Len() > 0 {
		r.questions = append(r.questions, question{kind: in.Byte(), user: in.Uint64(), server: in.Uint64()})
	}
	if in.End() != nil {
		return request{}, errFormat
	}
	return r, nil
}

// replyHeader begins a reply.
type replyHeader struct {
	Lists [][]string `json:"lists,omitempty"`
}

func (r *reply) bytes() []byte {
	b := appendHeader(nil, replyHeader{r.lists})
	b = binary.BigEndian.AppendUint64(b, r.session)
	for _, v := range r.votes {
		b = append(b, v.kind)
		b = binary.BigEndian.AppendUint64(b, v.value)
	}
	return b
}

// parseReply reads the reply to a request.
func parseReply(b []byte, to *request) (reply, error) {
	in := nodemsg.NewReader(b)
	var header replyHeader
	readHeader(in, &header)
	r := reply{lists: header.Lists}
	for _, voters := range r.lists {
		if len(voters) == 0 || len(voters) > MaxVoters {
			in.Fail()
		}
	}
	r.session = in.Uint64()
	for range to.questions {
		r.votes = append(r.votes, vote{kind: in.Byte(), value: in.Uint64()})
	}
	if in.End() != nil {
		return reply{}, errFormat
	}
	return r, nil
}
