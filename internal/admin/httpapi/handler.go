// Package httpapi offers some operations of package admin to control panels and scripts. Unlike the
// control socket, it needs a token, reads no mail, returns no stored secret, and refuses all input that it
// does not understand. docs/reference/openapi.yaml describes it.
package httpapi

import (
	"cmp"
	"crypto/sha256"
	"crypto/subtle"
	"maps"
	"net/http"
	"path"
	"slices"
	"strings"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/network/hostport"
	"github.com/starling-mail/starling/internal/telemetry/loglimit"
)

// A Token admits one program.
type Token struct {
	Name     string // for the log
	Secret   string
	MayWrite bool // on the routes that are not about accounts

	MayReadAccounts, MayWriteAccounts bool
}

// authorize returns an error if the token must not make a request.
func (t Token) authorize(method string, op operation) error {
	writes := method != http.MethodGet
	switch {
	case op.accounts && !t.MayReadAccounts:
		return requestError{http.StatusForbidden, `this token has accounts = "none"`}
	case op.accounts && writes && !t.MayWriteAccounts:
		return requestError{http.StatusForbidden, "this token may only read accounts"}
	case !op.accounts && writes && !t.MayWrite:
		return requestError{http.StatusForbidden, "this token may only read"}
	}
	return nil
}

// Options configure the handler. All fields must be set.
type Options struct {
	Admin  *admin.Service
	Tokens func() []Token // called for each request
	Log    zerolog.Logger
}

type handler struct {
	Options
	refusals loglimit.Lines
}

// NewHandler returns the handler of the API.
func NewHandler(o Options) http.Handler {
	h := &handler{Options: o}
	mux := http.NewServeMux()
	for pattern, methods := range routes {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) { h.serve(w, r, methods) })
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// The mux would answer an unknown path in plain text, and redirect one with an empty name.
		_, pattern := mux.Handler(r)
		if pattern == "" || r.URL.EscapedPath() != path.Clean(r.URL.EscapedPath()) {
			h.serve(w, r, nil)
			return
		}
		mux.ServeHTTP(w, r)
	})
}

// serve answers a request to a path with these methods. An unknown path has none.
func (h *handler) serve(w http.ResponseWriter, r *http.Request, methods map[string]operation) {
	token, isValid := h.authenticate(r)
	op, isAllowed := methods[r.Method]
	switch {
	case !isValid:
		h.logRefusal(r)
		w.Header().Set("WWW-Authenticate", "Bearer")
		writeError(w, requestError{http.StatusUnauthorized, "the bearer token is missing or wrong"})
	case methods == nil:
		writeError(w, requestError{http.StatusNotFound, "no such route"})
	case !isAllowed:
		w.Header().Set("Allow", strings.Join(slices.Sorted(maps.Keys(methods)), ", "))
		writeError(w, requestError{http.StatusMethodNotAllowed, "the route does not have this method"})
	default:
		h.run(w, r, op, token)
	}
}

func (h *handler) authenticate(r *http.Request) (Token, bool) {
	scheme, secret, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	if !strings.EqualFold(scheme, "Bearer") {
		return Token{}, false
	}
	given := sha256.Sum256([]byte(secret)) // so that the time does not reveal a length
	for _, token := range h.Tokens() {
		wanted := sha256.Sum256([]byte(token.Secret))
		if subtle.ConstantTimeCompare(given[:], wanted[:]) == 1 {
			return token, true
		}
	}
	return Token{}, false
}

func (h *handler) run(w http.ResponseWriter, r *http.Request, op operation, token Token) {
	var answer any
	args, err := readArguments(r, op)
	err = cmp.Or(token.authorize(r.Method, op), err)
	if err == nil {
		answer, err = op.run(r.Context(), h.Admin, args)
	}

	line := h.Log.With().Str("token", token.Name).Str("remote", hostport.Host(r.RemoteAddr)).Str("command", op.command)
	line = args.describe(line)
	if err != nil {
		_, code := classify(err)
		line = line.Bool("failed", true).Str("code", code)
	}
	log := line.Logger()
	if r.Method == http.MethodGet { // doveadm -A asks once for each user
		log.Debug().Msg("API request")
	} else {
		log.Info().Msg("administration")
	}

	if err != nil {
		writeError(w, err)
		return
	}
	writeJSON(w, http.StatusOK, answer)
}

func (h *handler) logRefusal(r *http.Request) {
	if due, more := h.refusals.Due("token"); due {
		h.Log.Warn().Str("remote", hostport.Host(r.RemoteAddr)).Int("not_logged", more).Msg("API request without a valid token")
	}
}
