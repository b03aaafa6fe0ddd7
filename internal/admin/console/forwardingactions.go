package console

import (
	"maps"
	"strings"
	"time"
	"unicode"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/filters"
)

// forUser ends the key of an action that an administrator does for a user.
const forUser = " for user"

// withForwardingActions adds the actions on vacation replies and forwardings, for users and for administrators.
func withForwardingActions(all map[string]action) map[string]action {
	maps.Copy(all, forwardingActions(true))
	maps.Copy(all, forwardingActions(false))
	return all
}

func forwardingActions(isOwn bool) map[string]action {
	forms := forwardingForms{by: admin.SettingsAuthor{Via: "console", IsUser: isOwn}}
	jobs := map[string]action{
		"vacation": {
			command:  "user vacation",
			question: "Save the vacation reply that you have entered for %s?",
			button:   "Save the reply",
			details:  func(v *request) (string, error) { return "Its text is: " + v.field("text"), nil },
			run:      forms.setVacation,
		},
		"end vacation": {
			command:  "user vacation",
			question: "End the vacation reply of %s?",
			button:   "End the reply",
			note:     "Its text is deleted.",
			run:      forms.endVacation,
		},
		"forward": {
			command:  "user forward",
			question: "Forward the mail of %s?",
			button:   "Forward the mail",
			note:     "Spam stays here. A new password does not stop the forwarding.",
			details:  forwardingDetails,
			names:    func(v *request) []string { return v.enteredForwarding().To },
			run:      forms.setForwarding,
		},
		"end forward": {
			command:  "user forward",
			question: "End the forwarding of %s?",
			button:   "End the forwarding",
			run:      forms.endForwarding,
		},
		"stop forwardings": {
			command:  "sieve stop",
			question: "Stop all forwardings and vacation replies of %s?",
			button:   "Stop all",
			note:     "A filter that forwards or replies is deactivated as a whole, so it no longer files mail either. It is not deleted.",
			run:      forms.stop,
		},
	}
	keyed := make(map[string]action)
	for job, a := range jobs {
		a.admin = !isOwn
		a.form = forms.showPage
		keyed[forwardingOwner{IsOwn: isOwn}.Action(job)] = a
	}
	return keyed
}

// forwardingForms carry out the forms of "My account", or those of a user's page.
type forwardingForms struct{ by admin.SettingsAuthor }

func (f forwardingForms) user(v *request) string {
	if f.by.IsUser {
		return v.user.Name
	}
	return v.field("user")
}

func (f forwardingForms) showPage(v *request) error {
	if f.by.IsUser {
		return v.account()
	}
	return v.userOfForm()
}

func (f forwardingForms) setVacation(v *request) (string, error) {
	vacation, err := v.enteredVacation()
	if err != nil {
		return "", err
	}
	err = v.change(admin.SetVacation{User: f.user(v), Vacation: vacation, By: f.by})
	return "The vacation reply is saved. " + vacation.String(), err
}

func (v *request) enteredVacation() (vacation filters.Vacation, err error) {
	vacation = filters.Vacation{Subject: v.field("subject"), Text: v.field("text")}
	if vacation.Text == "" {
		return vacation, invalid("text", "the vacation reply has no text")
	}
	vacation.Start, err = filters.StartOfDay(v.field("first"), time.Local)
	if err != nil {
		return vacation, invalid("first", err.Error())
	}
	vacation.End, err = filters.EndOfDay(v.field("last"), time.Local)
	if err == nil {
		err = vacation.CheckEnd()
	}
	if err != nil {
		return vacation, invalid("last", err.Error())
	}
	return vacation, nil
}

func (f forwardingForms) endVacation(v *request) (string, error) {
	return "The vacation reply has ended.", v.change(admin.SetVacation{User: f.user(v), By: f.by})
}

func (v *request) enteredForwarding() filters.Forwarding {
	isSeparator := func(r rune) bool { return r == ',' || r == ';' || unicode.IsSpace(r) }
	return filters.Forwarding{To: strings.FieldsFunc(v.field("to"), isSeparator), NoCopy: v.field("copy") == ""}
}

var errNoAddress = invalid("to", "the forwarding has no address")

func forwardingDetails(v *request) (string, error) {
	forwarding := v.enteredForwarding()
	if len(forwarding.To) == 0 {
		return "", errNoAddress
	}
	err := forwarding.Check()
	if err != nil {
		return "", invalid("to", err.Error())
	}
	if forwarding.NoCopy {
		return "The inbox gets no copy.", nil
	}
	return "A copy stays in the inbox.", nil
}

func (f forwardingForms) setForwarding(v *request) (string, error) {
	forwarding := v.enteredForwarding()
	if len(forwarding.To) == 0 {
		return "", errNoAddress
	}
	err := v.change(admin.SetForwarding{User: f.user(v), Forwarding: forwarding, By: f.by})
	return "The forwarding is saved.", err
}

func (f forwardingForms) endForwarding(v *request) (string, error) {
	err := v.change(admin.SetForwarding{User: f.user(v), By: f.by})
	if err != nil {
		return "", err
	}
	left, err := v.do(admin.GetForwardings{User: f.user(v)})
	if err != nil || len(left.Addresses) > 0 {
		v.warnOfForwardings(f.user(v))
	}
	return "The forwarding has ended.", nil
}

func (f forwardingForms) stop(v *request) (string, error) {
	stopped, err := v.do(admin.StopForwardings{User: f.user(v), By: f.by})
	text := "Nothing is forwarded or answered any more."
	if stopped.Deactivated != "" {
		text += " The filter “" + stopped.Deactivated + "” is deactivated, but not deleted."
	}
	return text, err
}
