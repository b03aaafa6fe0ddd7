package console

import (
	"errors"
	"html/template"
	"net/url"
	"strings"

	"github.com/starling-mail/starling/mailbox"
)

// field returns a field of a form that changes something, without the spaces around it.
func (v *request) field(name string) string { return strings.TrimSpace(v.r.PostFormValue(name)) }

// query is like field, and also finds the fields of a search.
func (v *request) query(name string) string { return strings.TrimSpace(v.r.FormValue(name)) }

// A fieldError is an error in one field of a form.
type fieldError struct {
	error
	field string
}

func (e fieldError) Unwrap() error { return e.error }

// inField assigns an error to a field, if the input can be its cause.
func inField(field string, err error) error {
	switch mailbox.KindOf(err) {
	case mailbox.Cannot, mailbox.AlreadyExists, mailbox.NonExistent, mailbox.TooBig:
		return fieldError{err, field}
	}
	return err
}

// invalid returns an error in a field.
func invalid(field, text string) error { return fieldError{refuse(mailbox.Cannot, text), field} }

// A refusedForm has the entries of a form that the page shows again after an error. The zero value
// stands for a form without an error.
type refusedForm struct {
	form        string
	field, text string // of the error
	entries     url.Values
}

// refuseForm makes the next page show an error, and the entries of the form with this name.
func (v *request) refuseForm(form string, err error) {
	v.refused = refusedForm{form: form, text: v.textOf(err), entries: fieldsToKeep(v.r)}
	if e, ok := errors.AsType[fieldError](err); ok {
		v.refused.field = e.field
	} else {
		v.notice = notice{Text: v.refused.text, Wrong: true}
	}
}

// Refused returns the form with this name if it has an error, and otherwise the zero value.
func (v view) Refused(form string) refusedForm {
	if v.refused.form != form {
		return refusedForm{}
	}
	return v.refused
}

// Value returns the entry in a field, or initial if the form was not refused.
func (f refusedForm) Value(field, initial string) string {
	if f.form == "" {
		return initial
	}
	return f.entries.Get(field)
}

// Message returns the element with the error, if it concerns this field.
func (f refusedForm) Message(field string) template.HTML {
	if f.field != field {
		return ""
	}
	return template.HTML(`<p class="error" id="error" role="alert">` + template.HTMLEscapeString(f.text) + `</p>`)
}

// Marks returns the attributes that connect a field with its Message, and give it the focus.
func (f refusedForm) Marks(field string) template.HTMLAttr {
	if f.field != field {
		return ""
	}
	return `aria-invalid="true" aria-describedby="error" autofocus`
}
