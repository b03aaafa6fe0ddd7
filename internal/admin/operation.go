package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"sync"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
)

// An Operation is one command of an administrator: a request whose answer has the type Out. Each
// one has a row in the table operations. Names of users in a request need not be normalised. They may
// be aliases, except in operations that change the account or export its mail. The user in its field User is its
// subject (subject.go).
type Operation[Out any] interface {
	do(ctx context.Context, s *Service) (Out, error)
}

// A Report is an operation with any number of results. It passes them to report, one call at a
// time.
type Report[Item any] interface {
	each(ctx context.Context, s *Service, report func(Item)) error
}

// None is the answer of operations that only change something.
type None struct{}

// Do carries out an operation. Errors carry a mailbox.Kind.
func (s *Service) Do[Out any](ctx context.Context, o Operation[Out]) (Out, error) {
	var out Out
	if changesOneUser(o) && ctx.Err() != nil { // once begun, it would complete
		return out, context.Cause(ctx)
	}
	if s.server == nil {
		ctx, bound, prepared := prepare(ctx, s, o, s.subjects.accountOf(o))
		defer func() { s.subjects.note(o, bound.subjectAccount()) }()
		return prepared.do(ctx, bound)
	}
	if changesOneUser(o) {
		var stop func()
		ctx, stop = withAnswerGrace(ctx)
		defer stop()
	}
	resp, err := s.server.send(ctx, o, s.subjects)
	if err != nil {
		return out, err
	}
	defer resp.Body.Close()
	err = json.NewDecoder(resp.Body).Decode(&out)
	return out, err
}

// Each carries out an operation and passes its results to report, one call at a time.
func (s *Service) Each[Item any](ctx context.Context, o Report[Item], report func(Item)) error {
	if s.server == nil {
		ctx, bound, prepared := prepare(ctx, s, o, s.subjects.accountOf(o))
		defer func() { s.subjects.note(o, bound.subjectAccount()) }()
		return prepared.each(ctx, bound, report)
	}
	resp, err := s.server.send(ctx, o, s.subjects)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	lines := json.NewDecoder(resp.Body)
	for {
		var l line[Item]
		err := lines.Decode(&l)
		switch {
		case err == io.EOF:
			return errCutOff
		case err != nil:
			return fmt.Errorf("%w: %w", errCutOff, err)
		case l.Err != nil:
			return l.Err.err()
		case l.Done:
			return nil
		case l.Item != nil:
			report(*l.Item)
		}
	}
}

// A handler answers one kind of request to the control socket.
type handler struct {
	route   string // method and path; braces enclose names of the request's fields
	command string // the subcommand, for the log; empty: the request only reads
	request reflect.Type
	serve   func(s *Service, h *handler, w http.ResponseWriter, r *http.Request)
}

// answers returns the handler of an operation.
func answers[O Operation[Out], Out any](route, command string) handler {
	serve := func(s *Service, h *handler, w http.ResponseWriter, r *http.Request) {
		var o O
		if err := h.read(w, r, &o); err != nil {
			writeError(w, err)
			return
		}
		ctx, bound, o := prepare(r.Context(), s, o, accountIn(r.Header))
		out, err := o.do(ctx, bound)
		if err != nil {
			writeError(w, err)
			return
		}
		setAccount(w.Header(), bound.subjectAccount())
		text, err := json.Marshal(out)
		if err != nil {
			writeError(w, err)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		w.Write(append(text, '\n')) // fails only if the client has gone
	}
	return handler{route, command, reflect.TypeFor[O](), serve}
}

// reports returns the handler of an operation that sends each result immediately, for people who
// watch the progress.
func reports[O Report[Item], Item any](route, command string) handler {
	return streams[O](route, command, true)
}

// lists returns the handler of an operation with many results.
func lists[O Report[Item], Item any](route, command string) handler {
	return streams[O](route, command, false)
}

func streams[O Report[Item], Item any](route, command string, flushEach bool) handler {
	serve := func(s *Service, h *handler, w http.ResponseWriter, r *http.Request) {
		var o O
		if err := h.read(w, r, &o); err != nil {
			writeError(w, err)
			return
		}
		w.Header().Set("Content-Type", "application/jsonl")
		out := json.NewEncoder(w)
		response := http.NewResponseController(w)
		ctx, bound, o := prepare(r.Context(), s, o, accountIn(r.Header))
		ctx, stop := context.WithCancel(ctx)
		defer stop()
		tellAccount := sync.OnceFunc(func() { setAccount(w.Header(), bound.subjectAccount()) })
		var unsent error // the client has gone, or an item cannot be encoded
		err := o.each(ctx, bound, func(item Item) {
			tellAccount()
			err := out.Encode(line[Item]{Item: &item})
			if err == nil && flushEach {
				err = response.Flush()
			}
			if err != nil {
				unsent = cmp.Or(unsent, err)
				stop()
			}
		})
		// each may have ended without noticing the failure.
		err = cmp.Or(unsent, err)
		tellAccount()
		out.Encode(line[Item]{Done: err == nil, Err: bodyOf(err)}) // fails only if the client has gone
		response.Flush()
	}
	return handler{route, command, reflect.TypeFor[O](), serve}
}

// A line is one line of the answer to a Report. Each line has one field: first any number of lines
// with Item, then one line with Done or Err. Without this last line, the answer was cut off.
type line[T any] struct {
	Item *T         `json:"item,omitempty"`
	Err  *errorBody `json:"error,omitempty"`
	Done bool       `json:"done,omitempty"`
}

// NewHandler returns the handler of the control socket, which answers the requests of Clients.
func NewHandler(s *Service) http.Handler {
	mux := http.NewServeMux()
	for _, h := range operations {
		pattern, _, _ := strings.Cut(h.route, "?")
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			r.Pattern = h.command // for LogCommands
			h.serve(s, &h, w, r)
		})
	}
	return mux
}

// maxRequest is the largest size of a request's JSON, in bytes.
const maxRequest = 1 << 20

// A largeRequest is an operation with another limit than maxRequest.
type largeRequest interface {
	maxRequest() int64
}

var (
	_ largeRequest = ImportScripts{}
	_ largeRequest = AdoptScripts{}
)

// read reads the operation that a request describes: some fields are in its path, the others in its
// body. It also tells LogCommands the command, and the fields with the tag "log".
func (h *handler) read(w http.ResponseWriter, r *http.Request, o any) error {
	limit := int64(maxRequest)
	if large, ok := o.(largeRequest); ok {
		limit = large.maxRequest()
	}
	body := json.NewDecoder(http.MaxBytesReader(w, r.Body, limit))
	if _, disconnects := o.(*Disconnect); disconnects { // an ignored filter would select everybody
		if r.URL.RawQuery != "" {
			return badRequest(errors.New(`parameters are not allowed: select connections in the body, as in {"user": "NAME"}`))
		}
		body.DisallowUnknownFields()
	}
	if err := body.Decode(o); err != nil && err != io.EOF {
		return badRequest(err)
	}
	fields := reflect.ValueOf(o).Elem()
	query := r.URL.Query()
	for _, braced := range placeholder.FindAllString(h.route, -1) {
		name := strings.Trim(braced, "{}")
		text := cmp.Or(r.PathValue(name), query.Get(name))
		if err := parseField(fieldOf(fields, name).Addr().Interface(), text); err != nil {
			return badRequest(err)
		}
	}
	if named, ok := fields.Interface().(commandNamer); ok {
		r.Pattern = named.command()
	}
	for _, f := range reflect.VisibleFields(fields.Type()) {
		if name := f.Tag.Get("log"); name != "" {
			r.SetPathValue(name, fields.FieldByIndex(f.Index).String())
		}
	}
	return nil
}

// placeholder matches the name of a field in a route.
var placeholder = regexp.MustCompile(`{\w+}`)

// fieldOf returns the field of a request with this name in lower case.
func fieldOf(request reflect.Value, name string) reflect.Value {
	return request.FieldByNameFunc(func(field string) bool { return strings.EqualFold(field, name) })
}

// parseField sets a field of a request to the value in a path.
func parseField(field any, text string) (err error) {
	switch field := field.(type) {
	case *string:
		*field = text
	case *int:
		*field, err = strconv.Atoi(text)
	case *imap.UID:
		var n uint64
		n, err = strconv.ParseUint(text, 10, 32)
		*field = imap.UID(n)
	case *mailbox.ID:
		*field, err = mailbox.ParseID(text)
	case *mailbox.AccountID:
		*field, err = mailbox.ParseAccountID(text)
	}
	return err
}

// path returns the path for a request to carry out the operation o.
func (h *handler) path(o any) string {
	_, path, _ := strings.Cut(h.route, " ")
	return placeholder.ReplaceAllStringFunc(path, func(name string) string {
		value := fmt.Sprint(fieldOf(reflect.ValueOf(o), name[1:len(name)-1]))
		return strings.ReplaceAll(url.QueryEscape(value), "+", "%20") // in a path, "+" is no space
	})
}

func badRequest(err error) error {
	return &mailbox.Error{Kind: mailbox.Cannot, Op: "read request", Err: err}
}

// A commandNamer is an operation that stands for several commands, and names the one that it is.
type commandNamer interface {
	command() string
}

var (
	_ commandNamer = ChangeEventGroup{}
	_ commandNamer = ChangeServer{}
	_ commandNamer = ImportUsers{}
	_ commandNamer = IndexWork{}
	_ commandNamer = MailWork{}
	_ commandNamer = PrivateSeen{}
	_ commandNamer = RenameDomain{}
	_ commandNamer = SetDisabled{}
)

// change carries out an operation without an answer.
func change(ctx context.Context, s *Service, o Operation[None]) error {
	_, err := s.Do(ctx, o)
	return err
}
