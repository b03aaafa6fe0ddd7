package lmtp

import (
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/emersion/go-smtp"

	"github.com/starling-mail/starling/internal/telemetry/errorlog"
)

// RefusalsOf returns the latest mail that was refused or deferred for a user.
func (s *Server) RefusalsOf(user string) []errorlog.Entry { return s.refusals.Of(user) }

// keepRefusal records the reply to a command for all users whom the recipient's address may mean.
// Only the address is set in a recipient that was not found.
func (s *session) keepRefusal(command string, to recipient, err error) {
	if command == "RCPT" {
		s.requestCallout(to, err)
	}
	answer, _ := errors.AsType[*smtp.SMTPError](s.srv.status(err))
	r := errorlog.Refusal{
		Protocol: "lmtp",
		Address:  s.conn.Remote(),
		Command:  command,
		Status:   strconv.Itoa(answer.Code),
		Text:     answer.Message,
	}
	if code := answer.EnhancedCode; code[0] > 0 {
		r.Text = fmt.Sprintf("%d.%d.%d %s", code[0], code[1], code[2], r.Text)
	}
	if !errors.Is(err, answer) {
		r.Cause = err.Error()
	}

	names := []string{to.User.Name}
	if to.User.Name == "" || to.route != nil { // a user of a backend may log in without the domain
		candidates, _ := s.srv.o.Names.Recipients(to.address) // an invalid address means nobody
		for _, c := range candidates {
			names = append(names, c.Name)
		}
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		r.User = name
		s.srv.refusals.Keep(r)
	}
}
