package httpapi

import (
	"bytes"
	"cmp"
	"encoding/json/v2"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/mailbox"
)

// arguments are the values in a request.
type arguments struct {
	user        string
	server      string // in the path, or the target of a move
	appPassword string // the name in the path

	// Only for the routes of accounts.
	query      url.Values
	account    mailbox.AccountID
	fields     accountFields
	fieldNames []string // sorted
}

// describe adds the names in a request to a log line. Of the other fields, it adds no value.
func (a arguments) describe(line zerolog.Context) zerolog.Context {
	user := cmp.Or(a.user, a.fields.Name)
	if user != "" {
		line = line.Str("user", user)
	}
	if a.server != "" {
		line = line.Str("server", a.server)
	}
	appPassword := cmp.Or(a.appPassword, a.fields.Name)
	if a.user != "" && appPassword != "" {
		line = line.Str("name", appPassword)
	}
	if len(a.fieldNames) > 0 {
		line = line.Strs("fields", a.fieldNames)
	}
	return line
}

// maxBody is the largest size of a request's body, in bytes.
const maxBody = 4 << 10

// readArguments returns the names in the path even after an error, for the log.
func readArguments(r *http.Request, op operation) (arguments, error) {
	args := arguments{user: r.PathValue("user"), server: r.PathValue("host"), appPassword: r.PathValue("name")}
	if r.URL.RawQuery != "" && op.query == nil {
		return args, badRequest("query parameters are not allowed")
	}
	if strings.ContainsAny(args.user, "*?") {
		return args, badRequest("wildcards are not allowed: name one user")
	}
	if op.accounts {
		err := args.readAccountRequest(r, op)
		return args, err
	}
	fields, err := readFields(r.Body)
	if err != nil {
		return args, err
	}
	for name := range fields {
		if name != "to" || !op.hasTarget {
			return args, badRequest("unknown field %q", name)
		}
	}
	if op.hasTarget {
		args.server, _ = fields["to"].(string)
		if args.server == "" {
			return args, badRequest(`the field "to" must name a server or an [[upstream]]`)
		}
	}
	return args, nil
}

// readBody returns a body of at most limit bytes, without the white space around it.
func readBody(body io.Reader, limit int) ([]byte, error) {
	text, err := io.ReadAll(io.LimitReader(body, int64(limit)+1))
	switch {
	case err != nil:
		return nil, badRequest("the body cannot be read: %v", err)
	case len(text) > limit:
		return nil, requestError{http.StatusRequestEntityTooLarge, "the body is too large"}
	}
	return bytes.TrimSpace(text), nil
}

// readFields reads a JSON object, or an empty body.
func readFields(body io.Reader) (fields map[string]any, err error) {
	text, err := readBody(body, maxBody)
	if len(text) == 0 {
		return nil, err
	}
	if err := json.Unmarshal(text, &fields); err != nil {
		return nil, badRequest("the body is not a JSON object in UTF-8 with unique fields")
	}
	return fields, nil
}
