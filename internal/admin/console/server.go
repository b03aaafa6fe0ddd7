package console

import (
	"context"
	"embed"
	"html/template"
	"net/http"
	"net/netip"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/frontend/autoconfig"
	"github.com/starling-mail/starling/internal/status"
	"github.com/starling-mail/starling/mailbox"
)

// Options configure a Server. All fields except Operator, Revoked, Missing, Activity, Programs,
// AdminsFrom and Proxies must be set.
type Options struct {
	// Admin administers the local users. Its Clients must be set.
	Admin *admin.Service
	// Operator, if set, is the only user: an administrator without mail, for nodes without a store. The
	// logins then hold only on this node.
	Operator *mailbox.User
	// Mail finds messages of a user.
	Mail admin.MailWorks
	// Login verifies a name and a password as auth.Authenticator.Authenticate does, with
	// Credentials.Uncached. The address is the client's.
	Login func(ctx context.Context, remote netip.Addr, user, password string) (auth.Login, error)
	// Hasher tells whether a generated password is still valid, and recognizes a rehash.
	Hasher *auth.Hasher
	// Revoked, if set, is called for each request of a user. It reports whether something outside of
	// the store has made the login invalid. source is zero unless a login source has verified the
	// login, and samePassword compares the present digest of that source with the one at the login.
	Revoked func(ctx context.Context, source mailbox.SourceLogin, user mailbox.User, remote netip.Addr,
		samePassword func(digest string) bool) bool
	// Nodes asks all nodes for their state. It also returns the names of the nodes that did not
	// answer.
	Nodes func(ctx context.Context) (nodes []Node, unanswered []string, err error)
	// Missing, if set, returns the nodes that belong to the cluster, but cannot be asked.
	Missing func() []string
	// Activity, if set, asks these nodes for the latest changes of mailboxes.
	Activity func(ctx context.Context, nodes []string) status.Activity
	// OtherRecipients says that a login source or a backend may know addresses that the store lacks.
	OtherRecipients bool
	// RemovedRetention is how long a removed user can be restored.
	RemovedRetention time.Duration

	// Programs are the settings of mail programs, which users see on their page. They are not shown if
	// IMAP has no host.
	Programs autoconfig.Settings

	// AdminsFrom are the addresses from which administrators may administer others.
	AdminsFrom []netip.Prefix
	// Proxies are web servers in front of this one. The last address that they add to the header
	// field X-Forwarded-For is the client's.
	Proxies []netip.Prefix

	IdleTimeout time.Duration // a login without requests ends after this time
	MaxLogin    time.Duration // each login ends after this time
	MaxLogins   int           // logins of one user at the same time; a further one ends the oldest
	MinPassword int           // characters in a password that a user chooses
	// MaxAppPasswords is the largest number of app passwords that users can give themselves.
	MaxAppPasswords int
	ExpiryWarning   time.Duration // how long before its end a certificate is shown as a problem

	Log zerolog.Logger
}

//go:embed pages static
var files embed.FS

// A Server is the http.Handler of the console. Several may run in one process.
type Server struct {
	o       Options
	pages   map[string]*template.Template
	logins  *logins
	handler http.Handler

	userCount userCount
	answers   answers
}

// New returns a Server.
func New(o Options) (*Server, error) {
	pages, err := parsePages()
	if err != nil {
		return nil, err
	}
	s := &Server{o: o, pages: pages}
	s.logins = &logins{
		users:   o.Admin.Store,
		hasher:  o.Hasher,
		idle:    o.IdleTimeout,
		longest: o.MaxLogin,
		perUser: o.MaxLogins,
		log:     o.Log,
		unsaved: make(map[mailbox.AccountID][]mailbox.ConsoleLogin),
	}
	if o.Operator != nil {
		s.logins.users = &operator{user: *o.Operator}
	}
	s.handler = s.routes()
	return s, nil
}

// ServeHTTP implements http.Handler.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) { s.handler.ServeHTTP(w, r) }

// ForgetLogins ends the logins of a user that are not in the store: those of Options.Operator, and
// those that began while the store could not be written. The name is normalised.
func (s *Server) ForgetLogins(ctx context.Context, user string) error {
	return s.logins.forget(ctx, user)
}

// maxForm is the largest size of a form, in bytes.
const maxForm = 64 << 10

func (s *Server) routes() http.Handler {
	mux := http.NewServeMux()
	for _, name := range []string{"style.css", "live.js", "icon.svg"} {
		mux.HandleFunc("GET /static/"+name, func(w http.ResponseWriter, r *http.Request) {
			http.ServeFileFS(w, r, files, "static/"+name)
		})
	}
	mux.HandleFunc("GET /login", s.showLogin)
	mux.HandleFunc("POST /login", s.logIn)
	for pattern, serve := range map[string]func(*request) error{
		"GET /account":       (*request).account,
		"POST /password":     (*request).changePassword,
		"POST /app-password": (*request).addAppPassword,
		"GET /app-password":  (*request).appPassword,
		"GET " + profilePath: (*request).profile,
		"GET /deleted":       (*request).deleted,
		"POST /restore":      (*request).restore,
	} {
		mux.Handle(pattern, s.once(s.page(ownAccount(serve))))
	}
	mux.Handle("POST /logout", s.page((*request).logout))
	mux.Handle("POST /do", s.once(s.page((*request).submit)))
	mux.Handle("/", s.page((*request).missing))
	for pattern, serve := range map[string]func(*request) error{
		"GET /{$}":          (*request).overview,
		"GET /connections":  (*request).connections,
		"GET /commands":     (*request).commands,
		"GET /users":        (*request).users,
		"GET /user":         (*request).oneUser,
		"GET /new-password": (*request).generatedPassword,
		"GET /mail":         (*request).mail,
		"GET /events":       (*request).events,
		"GET /servers":      (*request).servers,
		"GET /certificates": (*request).certificates,
	} {
		mux.Handle(pattern, s.page(adminOnly(serve)))
	}
	foreign := http.NewCrossOriginProtection() // a second barrier, beside the token in each form
	foreign.SetDenyHandler(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		s.fail(w, http.StatusForbidden, "This request came from another website, so it was refused.")
	}))
	return secure(foreign.Handler(mux))
}

// secure sets the header fields that protect all pages.
func secure(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; "+
			"form-action 'self'; base-uri 'none'; frame-ancestors 'none'")
		h.Set("X-Frame-Options", "DENY")
		h.Set("X-Content-Type-Options", "nosniff")
		// With "no-referrer", browsers would send forms with "Origin: null". Old browsers show only by
		// this field that a form is not from another website.
		h.Set("Referrer-Policy", "same-origin")
		h.Set("Cross-Origin-Opener-Policy", "same-origin")
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
		h.Set("Cache-Control", "no-store")
		r.Body = http.MaxBytesReader(w, r.Body, maxForm)
		next.ServeHTTP(w, r)
	})
}
