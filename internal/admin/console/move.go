package console

import (
	"cmp"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/admin"
)

// serverName returns the server of a user as UPSTREAM/ADDRESS.
func serverName(u *admin.UserServer) string { return u.Upstream + "/" + u.Address }

// isAt reports whether a user is at a backend, or at one of its servers.
func isAt(u *admin.UserServer, target string) bool {
	return target == u.Upstream || target == serverName(u)
}

// choiceWithoutEffect describes a move within an [[upstream]] whose pool does not choose the user's server.
const choiceWithoutEffect = "The lookup names the backend of this user, so the choice has no effect."

// moveDetails describes the effect of the move in the form.
func (v *request) moveDetails() (string, error) {
	found, err := v.serverOf(v.field("user"))
	if err != nil {
		return "", err
	}
	target := v.field("server")
	upstream, _, _ := strings.Cut(target, "/")
	changesUpstream := upstream != found.Upstream
	if target == "" {
		changesUpstream = found.Moved != "" && found.Configured != found.Upstream
	}
	switch {
	case changesUpstream:
		return "No mail is copied. The user leaves the [[upstream]] " + found.Upstream + ", and then sees only the mail " +
			"that the other backend already has. To take the mail along, use “imapd migrate”.", nil
	case target == "":
		return "While the user is logged in, the backend stays the same.", nil
	case isAt(found, target):
		return "The user is on this backend already.", nil
	case found.OutsidePool:
		return choiceWithoutEffect, nil
	}
	effect, err := v.effectWithinPool(found, target)
	if found.WithDomain {
		effect = "All users of the domain move together. " + effect
	}
	return effect, err
}

func (v *request) effectWithinPool(found *admin.UserServer, target string) (string, error) {
	list, err := v.do(admin.ListServers{})
	if err != nil {
		return "", err
	}
	hangs := func(name string) bool {
		return slices.ContainsFunc(list.Servers, func(s admin.UpstreamServer) bool {
			return s.Upstream+"/"+s.Address == name && s.Hanging
		})
	}
	switch {
	case found.Unanswered || slices.Contains(found.UnansweredAt, serverName(found)):
		return serverName(found) + " has not answered a mail or a command of the user. " + stopFirst + "the user is on another backend.", nil
	case hangs(serverName(found)):
		return serverName(found) + " hangs, and has not answered mail or commands. " + stopFirst + "the user is on another backend.", nil
	case hangs(target):
		return target + " hangs. There the user may get no answers, and no new mail.", nil
	}
	fault, err := v.faultOf(target)
	return cmp.Or(fault, "The mail programs of the user reconnect automatically."), err
}

// moveUser carries out the move in the form, and says where the user is afterwards.
func (v *request) moveUser() error {
	user, target := v.field("user"), v.field("server")
	before, err := v.serverOf(user)
	if err != nil {
		return err
	}
	decided, err := v.do(admin.MoveToServer{User: user, To: target})
	v.audit("upstream move", user, err)
	if err != nil {
		return err
	}

	after, err := v.serverOf(user)
	var text string
	switch {
	case err != nil, after.Upstream == "": // the page tells why
		text = "Your choice is saved."
	case serverName(after) != serverName(before):
		text = "The user is moved to " + serverName(after) + "."
	case target == "" && before.Moved != "":
		text = "Starling chooses the backend again. For now, the user stays on " + serverName(after) + "."
	case target == "" || isAt(after, target):
		text = "The user stays on " + serverName(after) + "."
	case after.OutsidePool:
		text = choiceWithoutEffect
	default:
		text = "The user moves to " + target + " as soon as that is possible."
	}
	if decided.Warning != "" {
		text += " " + sentence(decided.Warning)
	}
	return v.back(v.origin(), notice{Text: text + unreached(decided), Wrong: decided.Warning != ""})
}
