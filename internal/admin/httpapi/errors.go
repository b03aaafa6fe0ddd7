package httpapi

import (
	"errors"
	"fmt"
	"net/http"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/mailbox"
)

// A requestError refuses a request before its operation runs.
type requestError struct {
	status int
	text   string
}

func (e requestError) Error() string { return e.text }

func badRequest(format string, values ...any) error {
	return requestError{http.StatusBadRequest, fmt.Sprintf(format, values...)}
}

// generalCodes has the codes of the errors that are no admin.CodedError. They are permanent.
var generalCodes = map[int]string{
	http.StatusBadRequest:            "invalid",
	http.StatusUnauthorized:          "unauthorized",
	http.StatusForbidden:             "forbidden",
	http.StatusNotFound:              "not_found",
	http.StatusMethodNotAllowed:      "invalid",
	http.StatusConflict:              "conflict",
	http.StatusRequestEntityTooLarge: "invalid",
	http.StatusInternalServerError:   "internal",
	http.StatusServiceUnavailable:    "unavailable",
}

// classify returns the HTTP status and the code of an error.
func classify(err error) (status int, code string) {
	coded, hasCode := errors.AsType[*admin.CodedError](err)
	switch {
	case !hasCode:
		status = statusOf(err)
		return status, generalCodes[status]
	case coded.Code == admin.CodeNoSuchUser:
		return http.StatusNotFound, string(coded.Code)
	}
	return http.StatusConflict, string(coded.Code)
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
	status, code := classify(err)
	writeJSON(w, status, map[string]string{"error": err.Error(), "code": code})
}
