package admin

import (
	"encoding/json"
	"errors"
	"net/http"

	"github.com/starling-mail/starling/internal/filters"
	"github.com/starling-mail/starling/mailbox"
)

// An errorBody is an error as sent to a Client.
type errorBody struct {
	Kind mailbox.Kind `json:"kind"`
	Text string       `json:"text"`
	// Rejected means that the error matches filters.ErrRejected.
	Rejected bool `json:"rejected,omitempty"`
}

// A remoteError is an error of a Service that a Client has received. The text is complete: it needs
// no prefix.
type remoteError struct {
	text string
	kind mailbox.Error // for mailbox.KindOf
}

func (e *remoteError) Error() string { return e.text }

func (e *remoteError) Unwrap() error { return &e.kind }

// bodyOf returns nil if err is nil.
func bodyOf(err error) *errorBody {
	if err == nil {
		return nil
	}
	return &errorBody{Kind: mailbox.KindOf(err), Text: err.Error(), Rejected: errors.Is(err, filters.ErrRejected)}
}

// err returns the error that e describes, with its kind. It returns nil if e is nil.
func (e *errorBody) err() error {
	if e == nil {
		return nil
	}
	if e.Kind > mailbox.Unknown {
		e.Kind = mailbox.Other // a newer server may have further kinds
	}
	remote := &remoteError{e.Text, mailbox.Error{Kind: e.Kind, Op: "control"}}
	if e.Rejected {
		remote.kind.Err = filters.ErrRejected
	}
	return remote
}

// statusOf chooses the HTTP status for an error. The status is for people who use curl: a Client
// reads the kind in the body.
func statusOf(err error) int {
	switch mailbox.KindOf(err) {
	case mailbox.NonExistent, mailbox.Expunged:
		return http.StatusNotFound
	case mailbox.AlreadyExists, mailbox.InUse:
		return http.StatusConflict
	case mailbox.Cannot, mailbox.TooBig:
		return http.StatusBadRequest
	case mailbox.NoPerm:
		return http.StatusForbidden
	case mailbox.OverQuota, mailbox.Limit:
		return http.StatusInsufficientStorage
	case mailbox.Unavailable:
		return http.StatusServiceUnavailable
	}
	return http.StatusInternalServerError
}

func writeError(w http.ResponseWriter, err error) {
	if tooLarge, ok := errors.AsType[*http.MaxBytesError](err); ok {
		err = &mailbox.Error{Kind: mailbox.TooBig, Op: "control", Err: tooLarge}
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(statusOf(err))
	json.NewEncoder(w).Encode(bodyOf(err)) // the client may have gone
}

// errCutOff means that the end of an answer is missing.
var errCutOff = errors.New("the server's answer was cut off")
