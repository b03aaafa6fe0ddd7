package proxy

import (
	"errors"

	"github.com/starling-mail/starling/internal/auth"
)

// An answeredRefusal is a refusal of package auth with the server's answer, which Error leaves out.
type answeredRefusal struct {
	error
	text string
}

var _ auth.ServerAnswer = answeredRefusal{}

func (e answeredRefusal) Unwrap() error      { return e.error }
func (e answeredRefusal) ServerText() string { return e.text }

// withServerText returns refusal with the server's answer in its cause, if that has one.
func withServerText(refusal, cause error) error {
	answer, ok := errors.AsType[auth.ServerAnswer](cause)
	if !ok {
		return refusal
	}
	return answeredRefusal{refusal, answer.ServerText()}
}
