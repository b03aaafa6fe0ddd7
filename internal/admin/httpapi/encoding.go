package httpapi

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/starling-mail/starling/mailbox"
)

// arguments are the names in a request.
type arguments struct {
	user   string
	server string // in the path, or the target of a move
}

// maxBody is the largest size of a request's body, in bytes.
const maxBody = 4 << 10

// readArguments returns the names in the path even after an error, for the log.
func readArguments(r *http.Request, op operation) (arguments, error) {
	args := arguments{user: r.PathValue("user"), server: r.PathValue("server")}
	if r.URL.RawQuery != "" {
		return args, badRequest("query parameters are not allowed")
	}
	if strings.ContainsAny(args.user, "*?") {
		return args, badRequest("wildcards are not allowed: name one user")
	}
	fields, err := readFields(r.Body)
	if err != nil {
		return args, err
	}
	for name := range fields {
		if name != "to" || !op.hasTarget {
			return args, badRequest("unknown field %q", name)
		}
	}
	if op.hasTarget {
		args.server, _ = fields["to"].(string)
		if args.server == "" {
			return args, badRequest(`the field "to" must name a server or an [[upstream]]`)
		}
	}
	return args, nil
}

// readFields reads a JSON object, or an empty body.
func readFields(body io.Reader) (fields map[string]any, err error) {
	text, err := io.ReadAll(io.LimitReader(body, maxBody+1))
	switch {
	case err != nil:
		return nil, badRequest("the body cannot be read: %v", err)
	case len(text) > maxBody:
		return nil, requestError{http.StatusRequestEntityTooLarge, "the body is too large"}
	case len(bytes.TrimSpace(text)) == 0:
		return nil, nil
	}
	if err := json.Unmarshal(text, &fields); err != nil {
		return nil, badRequest("the body is not a JSON object")
	}
	return fields, nil
}

// A requestError refuses a request before its operation runs.
type requestError struct {
	status int
	text   string
}

func (e requestError) Error() string { return e.text }

func badRequest(format string, values ...any) error {
	return requestError{http.StatusBadRequest, fmt.Sprintf(format, values...)}
}

func statusOf(err error) int {
	if refusal, ok := errors.AsType[requestError](err); ok {
		return refusal.status
	}
	switch mailbox.KindOf(err) {
	case mailbox.Cannot, mailbox.TooBig:
		return http.StatusBadRequest
	case mailbox.NonExistent:
		return http.StatusNotFound
	case mailbox.InUse, mailbox.NoPerm: // such as a disabled user; 403 would blame the token
		return http.StatusConflict
	case mailbox.Unavailable:
		return http.StatusServiceUnavailable
	}
	return http.StatusInternalServerError
}

func writeError(w http.ResponseWriter, err error) {
	writeJSON(w, statusOf(err), map[string]string{"error": err.Error()})
}

func writeJSON(w http.ResponseWriter, status int, answer any) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	json.NewEncoder(w).Encode(answer) // fails only if the client has gone
}
