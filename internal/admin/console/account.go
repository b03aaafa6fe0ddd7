package console

import (
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/mailbox"
)

// accountPage is the content of the page on which users manage their own account.
type accountPage struct {
	User        mailbox.User
	Quota       userQuota
	Connections connectionList
	Programs    programSettings
	MinPassword int
	NoAdmin     string // see whyNoAdmin
	Offers      []admin.Offer
	Push        *deviceList
	Forwarding  forwardingSection

	NoAppPasswords string // why the user cannot create any
	SourceVisible  bool   // Starling sees a new password in the user's login source
}

func (v *request) account() error {
	page := accountPage{
		User:        v.user,
		Programs:    v.programs(),
		MinPassword: v.o.MinPassword,
		NoAdmin:     v.whyNoAdmin(),
		Offers:      v.o.Admin.CurrentOffers(v.user),
	}
	source, err := v.sourcePassword(false)
	page.SourceVisible = source.Digest != ""
	if errors.Is(err, errNoLookup) {
		page.NoAppPasswords = noLookupText
	}
	if page.Quota, err = v.quotaOf(v.user.Name); err != nil {
		return err
	}
	if page.Connections, err = v.connectionsOf(admin.Selection{User: v.user.Name}, nil); err != nil {
		return err
	}
	if page.Push, err = v.devices(); err != nil {
		return err
	}
	if page.Forwarding, err = v.forwardingSection(v.user, true); err != nil {
		return err
	}
	return v.show("account", "My account", page)
}

// refuseOnAccount shows the page again, with an error in one of its forms.
func (v *request) refuseOnAccount(form string, err error) error {
	v.refuseForm(form, err)
	return v.account()
}

// changePassword gives users a new password. Then their logins to the console end.
func (v *request) changePassword() error {
	current, password := v.r.PostFormValue("current"), v.r.PostFormValue("new")
	wrong := func(field, text string) error { return v.refuseOnAccount("password", invalid(field, text)) }
	switch {
	case v.user.Password == "":
		return v.backWithError("/account", "Your password is not stored here, so it cannot be changed here.")
	case password != v.r.PostFormValue("again"):
		return wrong("again", "The two new passwords are not the same. Your password is unchanged.")
	case utf8.RuneCountInString(password) < v.o.MinPassword:
		return wrong("new", "The new password needs at least "+plural(v.o.MinPassword, "character")+". Your password is unchanged.")
	case password == current:
		return wrong("new", "The new password is the old one.")
	}
	if _, err := v.verify(v.r, v.client, v.user.Name, current); err != nil {
		_, text := v.refusal(err)
		return wrong("current", "Your current password was not accepted, so it is unchanged. "+text)
	}
	revoked, err := v.setPassword(v.user.Name, password)
	if err != nil {
		return v.refuseOnAccount("password", err)
	}
	text := "Please log in with the new password. Your mail programs will ask for it too." + revoked +
		" Mailboxes that you share stay shared."
	if p := v.o.Admin.Push; p != nil && len(p.Servers()) > 0 {
		text += " If you have added phones for notices, add them again."
	}
	warning := v.forwardingWarning(v.user.Name)
	if warning.Text != "" { // its button needs a login, so the page after the next one repeats it
		setCookie(v.w, v.client, noticeCookie, notice{forwarder: v.user.Name}.String())
	}
	v.render(v.w, http.StatusOK, "message", view{Title: "Your password was changed", Return: "/login", Warning: warning, Data: text})
	return nil
}

// setPassword sets a user's password, and returns a note on what follows from that, or "".
func (v *request) setPassword(user, password string) (note string, err error) {
	before, err := v.do(admin.ListAppPasswords{User: user})
	if err == nil {
		err = v.change(admin.SetPassword{User: user, Password: password})
	}
	v.audit("user passwd", user, err)
	names := auth.SelfServiceNames(before) // the console never sets the old password again
	if len(names) > 0 {
		note = " These app passwords have ended: “" + strings.Join(names, "”, “") + "”."
	}
	if err == nil {
		note += v.passwordNote(user)
		v.warnOfForwardings(user)
	}
	return note, err
}

// secretPage shows a generated password once.
type secretPage struct {
	User, Password, Text, Back string
	Programs                   programSettings
}

// formPassword returns the password that a form generates, and its hash. Both are the same if the
// browser sends the form twice, because it shows only the second answer. The query identifies the
// form in this login.
func (v *request) formPassword() (query, password, hash string) {
	q := url.Values{}
	for _, field := range []string{"form", "name", "protocol"} {
		q.Set(field, v.r.FormValue(field))
	}
	query = q.Encode()
	password, hash = auth.AppPasswordFrom(v.derive(query))
	return query, password, hash
}

func (v *request) addAppPassword() error {
	if err := v.checkOwnAccount(); err != nil {
		return err
	}
	p := mailbox.AppPassword{Name: v.r.PostFormValue("name")}
	if protocol := v.r.PostFormValue("protocol"); protocol != "" {
		p.Protocols = []string{protocol}
	}
	query, _, hash := v.formPassword()
	p.Hash = hash
	if len(v.user.AppPasswords) >= v.o.MaxAppPasswords && !v.hasAppPassword(hash) {
		text := "You have " + plural(len(v.user.AppPasswords), "app password") + ". Please revoke one of them first."
		return v.refuseOnAccount("app password", refuse(mailbox.Limit, text))
	}
	var err error
	p.SourceHash, err = v.sourceHash()
	if errors.Is(err, errNoLookup) {
		return v.backWithError("/account", noLookupText)
	}
	if err != nil {
		return v.refuseOnAccount("app password", err)
	}
	err = v.o.Admin.Accounts.AddSelfServicePassword(v.r.Context(), v.user, p)
	v.audit("user app-password add", v.user.Name, err)
	if err != nil {
		return v.refuseOnAccount("app password", inField("name", err))
	}
	http.Redirect(v.w, v.r, "/app-password?"+query, http.StatusSeeOther)
	return nil
}

func (v *request) revokeAppPassword(user string) (string, error) {
	const done = "The app password is revoked."
	v.warnOfForwardings(user)
	return done, doneIfGone(v.change(admin.RevokeAppPassword{User: user, Name: v.field("name")}), done)
}

// allowedProtocols describes the limit of an app password, or returns "" if it has none.
func allowedProtocols(p mailbox.AppPassword) string {
	imap := slices.Contains(p.Protocols, auth.ProtocolIMAP)
	smtp := slices.Contains(p.Protocols, auth.ProtocolSMTP)
	switch {
	case auth.IsReadOnly(&p):
		return "read-only"
	case imap == smtp:
		return ""
	case imap:
		return "all of IMAP, but no sending"
	}
	return "only for sending"
}

func (v *request) hasAppPassword(hash string) bool {
	return slices.ContainsFunc(v.user.AppPasswords, func(p mailbox.AppPassword) bool { return p.Hash == hash })
}

// appPassword shows the app password that a form has added in this login.
func (v *request) appPassword() error {
	_, password, hash := v.formPassword()
	if !v.hasAppPassword(hash) {
		return refuse(mailbox.NonExistent, "this app password can no longer be shown; you can revoke it and create a new one")
	}
	return v.show("secret", "Your new app password", secretPage{
		User:     v.user.Name,
		Password: password,
		Text:     "Enter this password in the mail program of the device. You cannot look it up later.",
		Back:     "/account",
		Programs: v.programs(),
	})
}
