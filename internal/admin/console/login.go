package console

import (
	"crypto/rand"
	"errors"
	"net/http"
	"net/url"
	"strings"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/mailbox"
)

// The names of the cookies. Browsers accept the prefix __Host- only from the host itself by HTTPS,
// so no other server of the domain can set these cookies.
const (
	loginCookie = "starling-login"
	formCookie  = "starling-form" // has the token of the login form, as there is no login yet
	// noticeCookie has a notice for the next page, which another node may serve.
	noticeCookie = "starling-notice"
	hostPrefix   = "__Host-"
)

func cookieName(name string, c client) string {
	if c.https {
		return hostPrefix + name
	}
	return name
}

// setCookie sets a cookie until the browser is closed, or removes it if the value is empty.
func setCookie(w http.ResponseWriter, c client, name, value string) {
	cookie := http.Cookie{
		Name:     cookieName(name, c),
		Value:    value,
		Path:     "/",
		Secure:   c.https,
		HttpOnly: true,
		SameSite: http.SameSiteStrictMode,
	}
	if value == "" {
		cookie.MaxAge = -1
	}
	http.SetCookie(w, &cookie)
}

func cookieOf(r *http.Request, c client, name string) string {
	cookie, err := r.Cookie(cookieName(name, c))
	if err != nil {
		return ""
	}
	return cookie.Value
}

// loginForm is the content of the login page.
type loginForm struct {
	User, Wrong string
	Path        string // the page to open after the login
	Sent        string // the fields of a form that was sent there without a login; empty: none
}

// loginFirst asks for a login, and keeps the request for later.
func (s *Server) loginFirst(w http.ResponseWriter, r *http.Request) {
	switch {
	case isLive(r), r.URL.Path == "/logout": // the script recognises the login page by its address
		http.Redirect(w, r, "/login", http.StatusSeeOther)
	case r.Method == http.MethodPost:
		s.askLogin(w, r, http.StatusForbidden, loginForm{
			Wrong: "Your login has ended. Please log in to go on.",
			Path:  r.URL.Path,
			Sent:  fieldsToKeep(r).Encode(),
		})
	default:
		s.askLogin(w, r, http.StatusOK, loginForm{Path: r.URL.RequestURI()})
	}
}

func (s *Server) showLogin(w http.ResponseWriter, r *http.Request) {
	s.askLogin(w, r, http.StatusOK, loginForm{})
}

// askLogin sends the login page.
func (s *Server) askLogin(w http.ResponseWriter, r *http.Request, status int, form loginForm) {
	c := s.clientOf(r)
	token := cookieOf(r, c, formCookie)
	if token == "" {
		token = rand.Text()
		setCookie(w, c, formCookie, token)
	}
	s.render(w, status, "login", view{Title: "Log in", Token: token, Data: form})
}

func (s *Server) logIn(w http.ResponseWriter, r *http.Request) {
	c := s.clientOf(r)
	form := loginForm{User: strings.TrimSpace(r.PostFormValue("user")), Path: r.PostFormValue("path"), Sent: r.PostFormValue("sent")}
	if !sameSecret(r.PostFormValue("token"), cookieOf(r, c, formCookie)) {
		form.Wrong = "The page was open for too long, or your browser refuses cookies. Please try again."
		s.askLogin(w, r, http.StatusForbidden, form)
		return
	}
	u, err := s.verify(r, c, form.User, r.PostFormValue("password"))
	if err != nil {
		status := http.StatusForbidden
		status, form.Wrong = s.refusal(err)
		s.askLogin(w, r, status, form)
		return
	}
	if old, found, err := s.logins.find(r.Context(), cookieOf(r, c, loginCookie), false); found && err == nil {
		_ = s.logins.end(r.Context(), old) // a browser has only one login; the old one will expire
	}
	n := s.logins.add(r.Context(), u.stored, enteredName(u.login), u.login.Source)
	setCookie(w, c, loginCookie, n.secret)
	s.o.Log.Info().Str("remote", c.address.String()).Str("user", u.stored.Name).Msg("console login")
	path := "/" + strings.TrimLeft(form.Path, `/\`) // never another server
	if sent, err := url.ParseQuery(form.Sent); err == nil && form.Sent != "" {
		v := s.newRequest(w, r, c, n)
		if err := v.offer(http.StatusOK, path, sent); err != nil {
			v.explain(err)
		}
		return
	}
	http.Redirect(w, r, path, http.StatusSeeOther)
}

// enteredName returns the alias that the user has entered, or else the user's name.
func enteredName(l auth.Login) string {
	if len(l.UsedAliases) > 0 {
		return l.UsedAliases[0]
	}
	return l.Name
}

// findLogin returns the login of a request. It ends a login that Options.Revoked rejects.
func (s *Server) findLogin(r *http.Request, c client) (n login, found bool, err error) {
	ctx := r.Context()
	n, found, err = s.logins.find(ctx, cookieOf(r, c, loginCookie), !isLive(r))
	if !found || s.o.Revoked == nil {
		return n, found, err
	}
	samePassword := func(digest string) bool { return n.sealSource(digest) == n.source.Password }
	if !s.o.Revoked(ctx, n.source, n.user, c.address, samePassword) {
		return n, true, nil
	}
	s.o.Log.Info().Str("remote", c.address.String()).Str("user", n.user.Name).
		Msg("a login to the console has ended, because the user could not log in again in the same way")
	_ = s.logins.end(ctx, n) // after an error, the next request is checked again
	return login{}, false, nil
}

// Reasons for refusing a right password.
var (
	errAppPassword = errors.New("an app password does not open the console")
	errAgent       = errors.New("administrators cannot open the console of another user")
	errChanged     = errors.New("the password was changed at this moment")
)

// A verifiedUser is a user who has entered the right password.
type verifiedUser struct {
	stored mailbox.User
	login  auth.Login
}

// verify checks the user's own password.
func (s *Server) verify(r *http.Request, c client, name, password string) (verifiedUser, error) {
	verified, err := s.o.Login(r.Context(), c.address, name, password)
	if err != nil {
		return verifiedUser{}, err
	}
	u, err := s.logins.users.User(r.Context(), verified.Name)
	switch {
	case err != nil:
	case verified.Agent != nil:
		err = errAgent
	case verified.Method == auth.ByAppPassword:
		err = errAppPassword
	case u.Account != verified.Account || !s.logins.samePassword(r.Context(), u, verified.Hash):
		err = errChanged
	}
	return verifiedUser{stored: u, login: verified}, err
}

// findUser finds a user by a name as people write it.
func (s *Server) findUser(r *http.Request, name string) (mailbox.User, error) {
	name, err := s.o.Admin.Names.Normalize(name)
	if err != nil {
		return mailbox.User{}, err
	}
	return s.logins.users.User(r.Context(), name)
}

// refusal explains a failed login.
func (s *Server) refusal(err error) (status int, text string) {
	switch {
	case errors.Is(err, auth.ErrCredentials):
		return http.StatusForbidden, "The name or the password is wrong."
	case errors.Is(err, auth.ErrDisabled):
		return http.StatusForbidden, "This account is disabled. Please ask your administrator."
	case errors.Is(err, auth.ErrExpired):
		return http.StatusForbidden, "Your password has expired. Please ask your administrator."
	case errors.Is(err, auth.ErrThrottled):
		return http.StatusTooManyRequests, "There were too many failed logins. Please try again in a minute."
	case errors.Is(err, errAppPassword):
		return http.StatusForbidden, "This is an app password, which works only in mail programs. Please use your own password."
	case errors.Is(err, errAgent):
		return http.StatusForbidden, "Please log in with your own name."
	case errors.Is(err, errChanged):
		return http.StatusForbidden, "The password was changed at this moment. Please log in again."
	case mailbox.KindOf(err) == mailbox.NonExistent:
		return http.StatusForbidden, "Your mail is on another server, so its settings are there too."
	}
	s.o.Log.Warn().Err(err).Msg("a login to the console could not be checked")
	return http.StatusServiceUnavailable, "The password cannot be checked at the moment. Please try again later."
}
