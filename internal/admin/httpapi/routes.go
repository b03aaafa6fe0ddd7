package httpapi

import (
	"context"
	"net/http"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/auth"
)

// An operation is one method of a route. All methods but GET need a token that may write.
type operation struct {
	command   string // the subcommand with the same effect, for the log
	run       runFunc
	hasTarget bool // the body is {"to": SERVER}

	accounts bool     // the token needs api.token.accounts instead of api.token.access
	query    []string // the allowed parameters; if account_id is among them, it is required
	fields   []string // the allowed fields of the body, with accounts
}

type runFunc func(context.Context, *admin.Service, arguments) (answer any, err error)

// routes has the operations by path and method. The user is always in the path, where it cannot be
// empty: for package admin, no user means all users.
var routes = map[string]map[string]operation{
	"/v1/status":               {http.MethodGet: {command: "status", run: getStatus}},
	"/v1/servers":              {http.MethodGet: {command: "upstream list", run: listServers}},
	"/v1/servers/{host}/drain": {http.MethodPost: {command: "upstream drain", run: setState("draining")}},
	"/v1/servers/{host}/down":  {http.MethodPost: {command: "upstream down", run: setState("down")}},
	"/v1/servers/{host}/up":    {http.MethodPost: {command: "upstream up", run: setState("up")}},
	"/v1/users": {
		http.MethodGet:  {command: "user list", run: listAccounts, accounts: true, query: []string{"domain", "after", "limit"}},
		http.MethodPost: {command: "user add", run: addAccount, accounts: true, fields: append([]string{"name"}, settings...)},
	},
	"/v1/users/{user}": {
		http.MethodGet:    {command: "user list", run: getAccount, accounts: true},
		http.MethodPatch:  accountChange("user change", changeAccount, settings...),
		http.MethodDelete: accountChange("user remove", removeAccount),
	},
	"/v1/users/{user}/lock": {
		http.MethodPut:    accountChange("user lock", setLock(true)),
		http.MethodDelete: accountChange("user unlock", setLock(false)),
	},
	"/v1/users/{user}/app-passwords": {
		http.MethodPost: accountChange("user app-password add", addAppPassword, "name", "protocols", "from"),
	},
	"/v1/users/{user}/app-passwords/{name}": {
		http.MethodDelete: accountChange("user app-password revoke", revokeAppPassword),
	},
	"/v1/users/{user}/forwardings": {
		http.MethodGet:    {command: "sieve list", run: getForwardings, accounts: true},
		http.MethodDelete: accountChange("sieve stop", stopForwardings),
	},
	"/v1/users/{user}/vacation": {
		http.MethodPut:    accountChange("user vacation", setVacation, "subject", "text", "start", "end"),
		http.MethodDelete: accountChange("user vacation", endVacation),
	},
	"/v1/users/{user}/forward": {
		http.MethodPut:    accountChange("user forward", setForwarding, "to", "no_copy"),
		http.MethodDelete: accountChange("user forward", endForwarding),
	},
	"/v1/users/{user}/server": {
		http.MethodGet:    {command: "upstream map", run: getServer},
		http.MethodPut:    {command: "upstream move", run: move, hasTarget: true},
		http.MethodDelete: {command: "upstream move", run: move}, // --back
	},
	"/v1/users/{user}/connections": {
		http.MethodGet:    {command: "who", run: listConnections},
		http.MethodDelete: {command: "kick", run: kick},
	},
	"/v1/users/{user}/lockouts": {
		http.MethodGet:    {command: "who", run: listLockouts},
		http.MethodDelete: {command: "auth unlock", run: unlock},
	},
}

func getStatus(ctx context.Context, s *admin.Service, _ arguments) (any, error) {
	return s.Do(ctx, admin.GetStatus{})
}

func listServers(ctx context.Context, s *admin.Service, _ arguments) (any, error) {
	return s.Do(ctx, admin.ListServers{})
}

func setState(state string) runFunc {
	return func(ctx context.Context, s *admin.Service, args arguments) (any, error) {
		return s.Do(ctx, admin.ChangeServer{Server: args.server, State: &state, UnlessLast: state != "up"})
	}
}

func getServer(ctx context.Context, s *admin.Service, args arguments) (any, error) {
	server, err := s.Do(ctx, admin.ServerOf{User: args.user})
	if err == nil && server.NoQuorum { // doveadm must not run beside the user's sessions on another server
		return nil, requestError{http.StatusServiceUnavailable, "too few voters answer this node: ask another one"}
	}
	return server, err
}

func move(ctx context.Context, s *admin.Service, args arguments) (any, error) {
	return s.Do(ctx, admin.MoveToServer{User: args.user, To: args.server})
}

type connectionList struct {
	Connections []admin.Connection `json:"connections"`
	Unanswered  []string           `json:"unanswered,omitempty"`
}

func listConnections(ctx context.Context, s *admin.Service, args arguments) (any, error) {
	list := connectionList{Connections: []admin.Connection{}}
	request := admin.ListConnections{User: args.user}
	err := s.Each(ctx, request, func(item admin.ConnectionItem) {
		if item.Connection != nil {
			list.Connections = append(list.Connections, *item.Connection)
		}
		list.Unanswered = append(list.Unanswered, item.Unanswered...)
	})
	return list, err
}

func kick(ctx context.Context, s *admin.Service, args arguments) (any, error) {
	return s.Do(ctx, admin.Disconnect{User: args.user})
}

func listLockouts(ctx context.Context, s *admin.Service, args arguments) (any, error) {
	list, err := s.Do(ctx, admin.ListLockouts{User: args.user})
	if list.Lockouts == nil {
		list.Lockouts = []auth.Lockout{} // not null in JSON
	}
	return list, err
}

func unlock(ctx context.Context, s *admin.Service, args arguments) (any, error) {
	return s.Do(ctx, admin.Unlock{User: args.user})
}
