package postgres

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/starling-mail/starling/mailbox"
)

// minVersion is the first major version of PostgreSQL with the type xid8 and its functions, which
// the store needs.
const minVersion = 13

// checkVersion refuses a server that is too old, by its own version text: "12.22 (Debian 12.22-1)".
func checkVersion(version string) error {
	major := 0
	if _, err := fmt.Sscanf(version, "%d", &major); err != nil || major >= minVersion {
		return nil // other servers that speak the protocol may number their versions differently
	}
	text := fmt.Sprintf("the database server is PostgreSQL %s: %d or later is needed", version, minVersion)
	return &mailbox.Error{Kind: mailbox.Cannot, Op: "open store", Text: text}
}

// stallFactor times StallTimeout is how long a node may leave data from the server unread before
// the server closes the connection. A busy node may need this long to read a large answer.
const stallFactor = 3

// configure sets the parameters that the store relies on.
func (s *Store) configure(c *pgxpool.Config) {
	c.MaxConns = int32(s.o.Connections)
	if c.ConnConfig.ConnectTimeout == 0 {
		c.ConnConfig.ConnectTimeout = connectTimeout
	}
	c.ConnConfig.AfterConnect = func(_ context.Context, c *pgconn.PgConn) error {
		return checkVersion(c.ParameterStatus("server_version"))
	}
	c.ConnConfig.OnNotice = noteCancelledWait
	// The default of pgx compares the translated severity.
	c.ConnConfig.OnPgError = func(_ *pgconn.PgConn, pg *pgconn.PgError) (keepOpen bool) { return !isFatal(pg) }
	setStartupParameters(c.ConnConfig)
	given := c.ConnConfig.RuntimeParams
	if _, ok := given["application_name"]; !ok {
		given["application_name"] = "starling"
	}
	ms := fmt.Sprint(s.o.Timeout.Milliseconds())
	for name, value := range map[string]string{
		"lock_timeout":      ms,
		"statement_timeout": ms,
		// A node that hangs or is cut off must not hold locks for long.
		"idle_in_transaction_session_timeout": fmt.Sprint(s.o.StallTimeout.Milliseconds()),
		"tcp_user_timeout":                    fmt.Sprint(stallFactor * s.o.StallTimeout.Milliseconds()),
		"tcp_keepalives_idle":                 "30",
		"tcp_keepalives_interval":             "10",
		"tcp_keepalives_count":                "3",
		// noteCancelledWait needs warnings.
		"client_min_messages": "warning",
		// Every statement must find its rows by a key, even if the planner's statistics are old.
		"enable_seqscan":   "off",
		"random_page_cost": "1.1",
		"plan_cache_mode":  "force_generic_plan",
		"jit":              "off",
	} {
		if _, ok := given[name]; !ok { // the URL may set other values
			s.settings.names = append(s.settings.names, name)
			s.settings.values = append(s.settings.values, value)
		}
	}
	s.primary.config = c.ConnConfig.Copy()
	s.primary.hosts = hostsOf(&c.ConnConfig.Config)
	s.primary.sockets = newSockets()
	c.BeforeConnect = s.primary.beforeConnect
	c.AfterConnect = s.greet
}
