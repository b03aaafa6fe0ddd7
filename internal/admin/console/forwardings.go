package console

import "github.com/starling-mail/starling/internal/admin"

// forwardingNote returns a sentence on the mail that a user's filter sends in spite of a change of
// the user's access, or "". It should end a notice, because a long one is cut off.
func (v *request) forwardingNote(user string) string {
	forwardings, err := v.do(admin.GetForwardings{User: user})
	switch {
	case err != nil:
		return " Whether a filter forwards mail cannot be checked at the moment."
	case forwardings.IsZero():
		return ""
	case user == v.user.Name:
		return " Check that you have set this up yourself: your filter " + admin.DescribeForwardings(forwardings) + "."
	}
	return " " + sentence(admin.ForwardingNote(user, forwardings))
}
