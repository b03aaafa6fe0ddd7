package opensearch

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
)

// A state is the document that records which messages of a mailbox are indexed. Without a state, no
// message is indexed.
type state struct {
	Mailbox string `json:"mailbox"`
	// Build identifies a build of the mailbox's index. Only documents of this build count: others
	// were written late, by a process that had not noticed the new build.
	Build string   `json:"build"`
	Done  imap.UID `json:"done"` // the index has all messages up to this one

	version version
}

// A version identifies a stored state. The engine refuses a change that was made to an older
// version. So processes that work on one mailbox do not overwrite each other's changes.
type version struct {
	Seq  int64 `json:"_seq_no"`
	Term int64 `json:"_primary_term"` // 0: there is no state
}

func (s *state) exists() bool { return s.version.Term > 0 }

// indexed matches the messages of a mailbox that this state covers.
func (s *state) indexed(box mailbox.ID) object {
	build := object{"term": object{"build": s.Build}}
	done := object{"range": object{"uid": object{"lte": s.Done}}} // messages are written before their state
	return all(ofMailbox(box), build, done)
}

// path returns the path for a request about the documents of one mailbox. All these documents have
// the same routing, so that they are in one shard.
func (x *Index) path(what string, box mailbox.ID) string {
	return "/" + x.name + "/" + what + "?routing=" + box.String()
}

// state returns the latest state, which writers need.
func (x *Index) state(ctx context.Context, box mailbox.ID) (state, error) {
	return x.readState(ctx, x.path("_doc/"+box.String(), box))
}

// refreshedState returns the state at the engine's last refresh, which searches see.
func (x *Index) refreshedState(ctx context.Context, box mailbox.ID) (state, error) {
	return x.readState(ctx, x.path("_doc/"+box.String(), box)+"&realtime=false")
}

func (x *Index) readState(ctx context.Context, path string) (state, error) {
	var answer struct {
		Found  bool
		Source state `json:"_source"`
		version
	}
	err := x.client.do(ctx, writeTimeout, http.MethodGet, path, nil, &answer)
	if refused(err, http.StatusNotFound) {
		return state{}, nil
	}
	if err == nil && (!answer.Found || answer.Term == 0 || answer.Source.Build == "") {
		err = errors.New("the search engine returned no state of the mailbox")
	}
	answer.Source.version = answer.version
	return answer.Source, err
}

// setState stores a state. The error is of kind InUse if another process has changed the state.
func (x *Index) setState(ctx context.Context, box mailbox.ID, s *state) error {
	path := x.path("_create/"+box.String(), box)
	if s.exists() {
		path = x.path("_doc/"+box.String(), box) + fmt.Sprintf("&if_seq_no=%d&if_primary_term=%d", s.version.Seq, s.version.Term)
	}
	return x.client.do(ctx, writeTimeout, http.MethodPut, path, s, &s.version)
}

// begin begins a new, empty build of a mailbox's index. It deletes the documents of the previous
// build.
func (x *Index) begin(ctx context.Context, box mailbox.ID, s *state) error {
	if err := x.prepare(ctx); err != nil {
		return err
	}
	old := s.Build
	random := make([]byte, 8)
	rand.Read(random)
	s.Mailbox = box.String()
	s.Build = hex.EncodeToString(random)
	s.Done = 0
	if err := x.setState(ctx, box, s); err != nil || old == "" {
		return err
	}
	return x.deleteWhere(ctx, box, all(ofMailbox(box), object{"term": object{"build": old}}))
}

// remove deletes the index of a mailbox that no longer exists.
func (x *Index) remove(ctx context.Context, box mailbox.ID) error {
	return x.deleteWhere(ctx, box, ofMailbox(box))
}

// deleteWhere deletes the documents of a mailbox that match a query. If some of them may be left, the
// error is of kind Unavailable, so that the deletion is repeated.
func (x *Index) deleteWhere(ctx context.Context, box mailbox.ID, query object) error {
	var answer struct {
		TimedOut bool `json:"timed_out"`
		Failures []struct{}
	}
	err := x.refresh(ctx) // otherwise it would miss the newest documents
	if err == nil {
		path := x.path("_delete_by_query", box) + "&conflicts=proceed&refresh=true"
		err = x.client.do(ctx, writeTimeout, http.MethodPost, path, object{"query": query}, &answer)
	}
	if refused(err, http.StatusNotFound) {
		return nil // there is no index
	}
	if err == nil && (answer.TimedOut || len(answer.Failures) > 0) {
		return changeFailed(errors.New("the search engine has not deleted all documents"))
	}
	return err
}

// refresh lets searches see all documents written before.
func (x *Index) refresh(ctx context.Context) error {
	return x.client.do(ctx, writeTimeout, http.MethodPost, "/"+x.name+"/_refresh", nil, nil)
}
