package upstream

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/starling-mail/starling/internal/format/nodemsg"
	"github.com/starling-mail/starling/mailbox"
)

var errRequest = errors.New("unknown request from another node")

// Answer answers a request that the Store of the node from has sent with Peers.Ask. If Answer returns
// an error, the other node gets no reply.
func (s *Store) Answer(_ context.Context, from string, request []byte) ([]byte, error) {
	if len(request) == 0 {
		return nil, errRequest
	}
	switch request[0] {
	case nodemsg.Publishers:
		return s.election.Answer(from, request)
	case nodemsg.Verify:
		return s.answerRoom(nodemsg.NewReader(request[1:]))
	}
	return nil, errRequest
}

// needRoom is the second byte of a nodemsg.Verify request for room at the server's limit. An account's ID
// follows. The reply is 1 if the other node has closed a connection.
// Never reuse the lower values, which had other meanings.
const needRoom = 3

// roomMaker returns the connpool.Options.MakeRoom of a backend. It does not wait for slow nodes once one
// has made room.
func (s *Store) roomMaker(upstream string) func(context.Context, string) bool {
	return func(ctx context.Context, account string) bool {
		id := AccountID(upstream, account)
		request := slices.Concat([]byte{nodemsg.Verify, needRoom}, id[:])
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		answers := nodemsg.AskAll(s.o.Peers.Others(), func(node string) bool {
			reply, err := s.ask(ctx, node, request)
			madeRoom := err == nil && bytes.Equal(reply, []byte{1})
			if madeRoom {
				cancel()
			}
			return madeRoom
		})
		return slices.Contains(answers, true)
	}
}

// answerRoom answers a nodemsg.Verify request.
func (s *Store) answerRoom(r *nodemsg.Reader) ([]byte, error) {
	if r.Uvarint(needRoom) != needRoom {
		return []byte{0}, r.Err()
	}
	var id mailbox.AccountID
	r.Fill(id[:])
	if err := r.End(); err != nil {
		return nil, err
	}
	if acc := s.account(id); acc != nil && acc.MakeRoom() {
		return []byte{1}, nil
	}
	return []byte{0}, nil
}

// ask sends a request to another node, and waits for at most Takeover.
func (s *Store) ask(ctx context.Context, to string, request []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, s.o.Takeover)
	defer cancel()
	leave, err := s.requests.acquire(ctx, to)
	if err != nil {
		return nil, err
	}
	defer leave()
	return s.o.Peers.Ask(ctx, to, request)
}

// maxRequests limits a Store's concurrent requests to one node. Package cluster allows a few more,
// which are reserved for the election of publishers. A late answer there costs a takeover, so its
// requests must not wait for others.
const maxRequests = 48

// requestLimits limits the concurrent requests to each node. The zero value is ready.
type requestLimits struct {
	mu    sync.Mutex
	nodes map[string]*nodeSlots
}

// A nodeSlots limits the requests to one node. It exists only while such requests wait or run.
type nodeSlots struct {
	users int
	slots chan struct{}
}

// acquire waits for a free slot. The caller must call leave at the end of its request. The error is
// ctx's cause.
func (t *requestLimits) acquire(ctx context.Context, name string) (leave func(), err error) {
	t.mu.Lock()
	q := t.nodes[name]
	if q == nil {
		q = &nodeSlots{slots: make(chan struct{}, maxRequests)}
		if t.nodes == nil {
			t.nodes = map[string]*nodeSlots{}
		}
		t.nodes[name] = q
	}
	q.users++
	t.mu.Unlock()
	done := func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		q.users--
		if q.users == 0 {
			delete(t.nodes, name)
		}
	}
	select {
	case q.slots <- struct{}{}:
		return func() {
			<-q.slots
			done()
		}, nil
	case <-ctx.Done():
		done()
		return nil, context.Cause(ctx)
	}
}

// alone implements election.Peers for a node without a cluster.
type alone struct{}

func (alone) Self() string             { return "" }
func (alone) Others() []string         { return nil }
func (alone) Changed() <-chan struct{} { return nil }

func (alone) Ask(context.Context, string, []byte) ([]byte, error) {
	return nil, errors.New("there is no other node")
}
