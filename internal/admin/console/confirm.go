package console

import (
	"cmp"
	"errors"
	"net/url"
	"strings"

	"github.com/starling-mail/starling/mailbox"
)

// confirmPage asks the user to confirm an action.
type confirmPage struct {
	Question, Note, Button string
	Names                  []string
	Path                   string // receives the fields
	Fields                 url.Values
	Back                   string
}

// doneAlready is the error of an action that finds nothing left to do, as after a second click that
// has reached another node. The user sees its text as a success.
type doneAlready string

func (d doneAlready) Error() string { return string(d) }

// doneIfGone turns an error of kind NonExistent into doneAlready.
func doneIfGone(err error, text string) error {
	if mailbox.KindOf(err) == mailbox.NonExistent {
		return doneAlready(text)
	}
	return err
}

// submit asks for the confirmation of an action. After the confirmation it makes the change.
func (v *request) submit() error {
	a, known := actions[v.field("do")]
	if !known {
		return refuse(mailbox.Cannot, "there is no such action")
	}
	if a.admin && !v.admin {
		return refuse(mailbox.NoPerm, "this is only possible for administrators")
	}
	if err := v.checkAccountOf(a); err != nil {
		if v.field("do") == "remove user" && mailbox.KindOf(err) == mailbox.NonExistent { // as after a second click
			return v.back(a.back, notice{Text: v.field("user") + " is removed."})
		}
		return v.backWithError(v.origin(), v.textOf(err))
	}
	err := v.act(a)
	done, isDone := errors.AsType[doneAlready](err)
	switch {
	case err == nil:
		return nil
	case isDone:
		return v.back(cmp.Or(a.back, v.origin()), notice{Text: string(done)})
	case a.form != nil:
		v.refuseForm(v.field("do"), err)
		return a.form(v)
	}
	return v.backWithError(v.origin(), v.textOf(err))
}

// checkAccountOf returns an error if an action would change another account than its form has shown.
func (v *request) checkAccountOf(a action) error {
	if a.admin {
		return v.checkAccount(v.field("user"))
	}
	return v.checkOwnAccount()
}

// act sends the question or the result of an action, unless it returns an error.
func (v *request) act(a action) (err error) {
	user := v.user.Name
	if a.admin {
		user = v.field("user")
	}
	subject := user
	if a.subject != nil {
		subject, err = a.subject(v)
		if err != nil {
			return err
		}
	}
	if v.field("sure") == "" {
		return v.ask(a, subject)
	}
	if a.show != nil {
		return a.show(v)
	}
	done, err := a.run(v)
	if _, isDone := errors.AsType[doneAlready](err); !isDone {
		v.audit(a.command, user, err)
	}
	if err != nil {
		return err
	}
	return v.back(cmp.Or(a.back, v.origin()), notice{Text: done})
}

func (v *request) ask(a action, subject string) (err error) {
	details := ""
	if a.details != nil {
		details, err = a.details(v)
		if err != nil {
			return err
		}
	}
	var names []string
	if a.names != nil {
		names = a.names(v)
	}
	question := strings.Replace(a.question, "%s", subject, 1)
	return v.show("confirm", question, confirmPage{
		Question: question,
		Note:     strings.TrimSpace(details + " " + a.note),
		Names:    names,
		Button:   a.button,
		Path:     "/do",
		Fields:   fieldsToKeep(v.r),
		Back:     v.origin(),
	})
}

// origin returns the path of the page that has the form.
func (v *request) origin() string {
	switch v.field("from") {
	case "user":
		return userPath(v.field("user"))
	case "users":
		if v.field("do") == "add user" { // so that the administrator can correct the fields
			return v.pathWith("/users", "user", "aliases", "administrator")
		}
		return "/users"
	case "servers":
		return v.pathWith("/servers", "user")
	case "connections":
		return connectionsPath(v.field("search"), v.field("address"))
	case "events":
		return "/events"
	}
	if v.r.URL.Path == "/restore" {
		return v.deletedPathOfForm()
	}
	return "/account"
}

// pathWith returns a path with those of these fields that are not empty.
func (v *request) pathWith(path string, fields ...string) string {
	query := url.Values{}
	for _, name := range fields {
		if v.field(name) != "" {
			query.Set(name, v.field(name))
		}
	}
	return strings.TrimSuffix(path+"?"+query.Encode(), "?")
}
