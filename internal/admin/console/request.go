package console

import (
	"cmp"
	"crypto/rand"
	"errors"
	"maps"
	"net/http"
	"net/url"
	"time"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/mailbox"
)

// A request is an HTTP request of a user who has logged in.
type request struct {
	*Server
	login
	w       http.ResponseWriter
	r       *http.Request
	client  client
	admin   bool        // the user may administer others, from this address
	live    bool        // the script asks for new values; the user does nothing
	notice  notice      // for a page that is sent without a redirect
	refused refusedForm // likewise
	// forwarder is the user whose forwardings the next page warns of, with or without a redirect.
	forwarder string
}

func (s *Server) newRequest(w http.ResponseWriter, r *http.Request, c client, n login) *request {
	return &request{
		Server: s,
		login:  n,
		w:      w,
		r:      r,
		client: c,
		admin:  n.user.Admin && c.known && contains(s.o.AdminsFrom, c.address),
		live:   isLive(r),
	}
}

// isLive reports whether a request comes from the script that updates a page.
func isLive(r *http.Request) bool { return r.Header.Get("X-Live") != "" }

// page returns the handler of a page that needs a login.
func (s *Server) page(serve func(*request) error) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c := s.clientOf(r)
		n, found, err := s.findLogin(r, c)
		v := s.newRequest(w, r, c, n)
		switch {
		case err != nil:
		case !found:
			s.loginFirst(w, r)
		case r.Method == http.MethodPost && !sameSecret(r.PostFormValue("token"), v.token()):
			err = v.offer(http.StatusForbidden, r.URL.Path, fieldsToKeep(r))
		default:
			err = serve(v)
		}
		if err != nil {
			v.explain(err)
		}
	})
}

// do carries out an operation of an administrator.
func (v *request) do[Out any](o admin.Operation[Out]) (Out, error) {
	return v.o.Admin.Do(v.r.Context(), o)
}

// change carries out an operation without an answer.
func (v *request) change(o admin.Operation[admin.None]) error {
	_, err := v.do(o)
	return err
}

// fieldsToKeep returns the fields of a form, without passwords, the token and the confirmation.
func fieldsToKeep(r *http.Request) url.Values {
	_ = r.ParseForm() // a damaged form has no fields
	fields := maps.Clone(r.PostForm)
	for _, name := range []string{"token", "form", "sure", "current", "new", "again"} {
		delete(fields, name)
	}
	return fields
}

// offer lets the user send a form again that came without a login, or from the page of an earlier
// one. Another website may have sent it, so the user must agree.
func (v *request) offer(status int, path string, fields url.Values) error {
	switch path {
	case "/password":
		const text = "The form came after the end of your login. " +
			"If you still have your old password, please enter the passwords again."
		return v.backWithError("/account", text)
	case "/do":
		v.r.PostForm = fields // without the confirmation, so that do asks for it
		return v.submit()
	case "/app-password":
		v.r.PostForm = fields
		if err := v.checkOwnAccount(); err != nil {
			return err
		}
	}
	const question = "Send the form again?"
	return v.send(status, "confirm", question, confirmPage{
		Question: question,
		Note:     "It came from an earlier login, so nothing was changed yet.",
		Button:   "Send again",
		Path:     path,
		Fields:   fields,
		Back:     "/",
	})
}

// adminOnly returns a page that only administrators can see. Other users see their own account.
func adminOnly(serve func(*request) error) func(*request) error {
	return func(v *request) error {
		switch {
		case v.admin:
			return serve(v)
		case v.r.URL.Path == "/" && v.o.Operator == nil:
			http.Redirect(v.w, v.r, "/account", http.StatusSeeOther)
			return nil
		case v.user.Admin:
			return refuse(mailbox.NoPerm, v.whyNoAdmin())
		}
		return refuse(mailbox.NoPerm, "this page is for administrators")
	}
}

// ownAccount returns a page about the user's own mail or password, which Options.Operator does not
// have.
func ownAccount(serve func(*request) error) func(*request) error {
	return func(v *request) error {
		if v.o.Operator != nil {
			return v.missing()
		}
		return serve(v)
	}
}

// whyNoAdmin explains why an administrator sees only one account. It returns "" for other users,
// and if administration is possible.
func (v *request) whyNoAdmin() string {
	switch {
	case !v.user.Admin || v.admin:
		return ""
	case !v.client.known:
		return "administration is not possible, because your request came through a web server " +
			"that is not in console.proxies, or sends no X-Forwarded-For"
	}
	return "administration is not possible from your address " + v.client.address.String() + ", which is not in console.admins_from"
}

// refuse returns an error for the user.
func refuse(kind mailbox.Kind, text string) error {
	return &mailbox.Error{Kind: kind, Op: "console", Text: text}
}

func (v *request) missing() error { return refuse(mailbox.NonExistent, "there is no such page") }

func (v *request) logout() error {
	setCookie(v.w, v.client, loginCookie, "")
	if err := v.logins.end(v.r.Context(), v.login); err != nil {
		return err
	}
	http.Redirect(v.w, v.r, "/login", http.StatusSeeOther)
	return nil
}

// show sends a page.
func (v *request) show(page, title string, data any) error {
	return v.send(http.StatusOK, page, title, data)
}

func (v *request) send(status int, page, title string, data any) error {
	out := view{
		Title:   title,
		Page:    page,
		User:    v.user.Name,
		Admin:   v.admin,
		Servers: v.o.Admin.Director != nil,
		Local:   v.o.Operator == nil,
		Token:   v.token(),
		Form:    rand.Text(),
		Notice:  v.notice,
		Data:    data,
		Now:     time.Now(),
		refused: v.refused,
	}
	if v.r.Method == http.MethodPost && page != "secret" { // only the same form can show that again
		out.Return = v.origin()
	}
	if stored := cookieOf(v.r, v.client, noticeCookie); stored != "" && !v.live && v.notice.Text == "" {
		setCookie(v.w, v.client, noticeCookie, "")
		out.Notice = parseNotice(stored)
	}
	out.Warning = v.forwardingWarning(cmp.Or(v.forwarder, out.Notice.forwarder))
	v.render(v.w, status, page, out)
	return nil
}

// back shows a notice on the page with this path.
func (v *request) back(path string, text notice) error {
	text.forwarder = v.forwarder
	setCookie(v.w, v.client, noticeCookie, text.String())
	http.Redirect(v.w, v.r, path, http.StatusSeeOther)
	return nil
}

// backWithError shows why a change has failed, on the page with this path.
func (v *request) backWithError(path, text string) error {
	return v.back(path, notice{Text: text, Wrong: true})
}

// explain sends a page with an error.
func (v *request) explain(err error) {
	status := http.StatusInternalServerError
	switch mailbox.KindOf(err) {
	case mailbox.NonExistent, mailbox.Expunged:
		status = http.StatusNotFound
	case mailbox.NoPerm:
		status = http.StatusForbidden
	case mailbox.Cannot, mailbox.AlreadyExists, mailbox.InUse, mailbox.Limit, mailbox.OverQuota, mailbox.TooBig:
		status = http.StatusBadRequest
	case mailbox.Unavailable:
		status = http.StatusServiceUnavailable
	}
	_ = v.send(status, "message", failed, v.textOf(err))
}

// textOf returns the text of an error for the user. The causes of internal errors are only in the
// log.
func (v *request) textOf(err error) string {
	e, ok := errors.AsType[*mailbox.Error](err)
	switch {
	case ok && e.Text != "":
		return sentence(e.Text, v.namesInForm()...)
	case ok && e.Kind != mailbox.Other && e.Kind != mailbox.Corrupt && e.Kind != mailbox.Unavailable && e.Kind != mailbox.Unknown:
		return sentence(e.Op + ": " + e.Kind.String())
	}
	v.o.Log.Warn().Err(err).Str("user", v.user.Name).Str("path", v.r.URL.Path).Msg("a page of the console failed")
	return "The server cannot do this at the moment. Its log has the reason."
}
