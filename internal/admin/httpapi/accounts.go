package httpapi

import (
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/filters"
	"github.com/starling-mail/starling/mailbox"
)

const (
	maxAccountBody = 64 << 10 // bytes; about 2,000 aliases
	defaultPage    = 100      // users
	maxPage        = 1000
)

// settings are the fields of admin.Settings.
var settings = []string{"password", "password_hash", "aliases", "storage_limit", "disabled"}

// accountFields are the fields of all requests about accounts.
type accountFields struct {
	admin.Settings
	filters.Vacation
	filters.Forwarding
	Name      string   `json:"name"`
	Protocols []string `json:"protocols"`
	From      []string `json:"from"`
}

// accountChange returns an operation that changes an existing account.
func accountChange(command string, run runFunc, fields ...string) operation {
	return operation{command: command, run: run, accounts: true, query: []string{"account_id"}, fields: fields}
}

// readAccountRequest reads the query and the body. Its errors quote no value, which may be a password.
func (a *arguments) readAccountRequest(r *http.Request, op operation) error {
	if err := a.readQuery(r.URL.RawQuery, op.query); err != nil {
		return err
	}
	text, err := readBody(r.Body, maxAccountBody)
	if err != nil {
		return err
	}
	if len(text) == 0 && len(op.fields) == 0 {
		return nil
	}
	var fields map[string]jsontext.Value
	err = json.Unmarshal(text, &fields)
	if err != nil || fields == nil {
		return badRequest("the body is not a JSON object in UTF-8 with unique fields")
	}
	names := slices.Sorted(maps.Keys(fields))
	for _, name := range names {
		if !slices.Contains(op.fields, name) {
			return badRequest("unknown field %q", name)
		}
		if fields[name].Kind() == jsontext.KindNull {
			return badRequest("the field %q is null: leave it out", name)
		}
	}
	a.fieldNames = names
	err = json.Unmarshal(text, &a.fields)
	if wrong, ok := errors.AsType[*json.SemanticError](err); ok {
		return badRequest("the value at %s has a wrong type or is out of range", wrong.JSONPointer)
	}
	return err
}

func (a *arguments) readQuery(text string, allowed []string) (err error) {
	a.query, err = url.ParseQuery(text)
	if err != nil {
		return badRequest("the query is invalid")
	}
	for name, values := range a.query {
		if !slices.Contains(allowed, name) || len(values) > 1 {
			return badRequest("unknown or repeated parameter %q", name)
		}
	}
	if !slices.Contains(allowed, "account_id") {
		return nil
	}
	a.account, err = mailbox.ParseAccountID(a.query.Get("account_id"))
	if err != nil {
		return badRequest("the parameter account_id is missing or invalid")
	}
	return nil
}

func (a arguments) target() admin.Target {
	return admin.Target{User: a.user, Account: a.account}
}

func listAccounts(ctx context.Context, s *admin.Service, args arguments) (any, error) {
	limit := defaultPage
	if args.query.Has("limit") {
		var err error
		limit, err = strconv.Atoi(args.query.Get("limit"))
		if err != nil || limit < 1 || limit > maxPage {
			return nil, badRequest("the limit must be 1 to %d", maxPage)
		}
	}
	domain := args.query.Get("domain")
	if args.query.Has("domain") && domain == "" { // the caller may go on to remove each listed user
		return nil, badRequest("the domain is empty")
	}
	return s.Provisioner().List(ctx, domain, args.query.Get("after"), limit)
}

func getAccount(ctx context.Context, s *admin.Service, args arguments) (any, error) {
	return s.Provisioner().Get(ctx, args.user)
}

func addAccount(ctx context.Context, s *admin.Service, args arguments) (any, error) {
	return s.Provisioner().Add(ctx, args.fields.Name, args.fields.Settings)
}

func changeAccount(ctx context.Context, s *admin.Service, args arguments) (any, error) {
	return s.Provisioner().Change(ctx, args.target(), args.fields.Settings)
}

func removeAccount(ctx context.Context, s *admin.Service, args arguments) (any, error) {
	return admin.None{}, s.Provisioner().Remove(ctx, args.target())
}

func setLock(locked bool) runFunc {
	return func(ctx context.Context, s *admin.Service, args arguments) (any, error) {
		return s.Provisioner().SetLock(ctx, args.target(), locked)
	}
}

func addAppPassword(ctx context.Context, s *admin.Service, args arguments) (any, error) {
	fields := args.fields
	for name, list := range map[string][]string{"protocols": fields.Protocols, "from": fields.From} {
		if list != nil && len(list) == 0 { // the password would have no limit
			return nil, badRequest("the field %q is empty: leave it out to allow all", name)
		}
	}
	wanted := mailbox.AppPassword{Name: fields.Name, Protocols: fields.Protocols}
	for _, text := range fields.From {
		network, err := admin.Selection{Address: text}.Network()
		if err != nil || !network.IsValid() {
			return nil, badRequest(`the field "from" must have IP addresses or networks`)
		}
		wanted.From = append(wanted.From, network)
	}
	return s.Provisioner().AddAppPassword(ctx, args.target(), wanted)
}

func revokeAppPassword(ctx context.Context, s *admin.Service, args arguments) (any, error) {
	return admin.None{}, s.Provisioner().RevokeAppPassword(ctx, args.target(), args.appPassword)
}
