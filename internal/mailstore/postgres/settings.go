package postgres

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/starling-mail/starling/mailbox"
)

// An administrator can change PostgreSQL's defaults for the server, the database or the role. So each
// connection sets those on which the store relies.

// setStartupParameters sets the formats of values. PgBouncer accepts these in the startup message, so they
// also hold for connections that only inspect a server.
func setStartupParameters(c *pgx.ConnConfig) {
	c.RuntimeParams["client_encoding"] = "UTF8"
	c.RuntimeParams["DateStyle"] = "ISO, MDY"
	c.RuntimeParams["standard_conforming_strings"] = "on"
}

// settings are further parameters of a connection. A statement sets them, because PgBouncer refuses
// most of them in the startup message.
type settings struct{ names, values []string }

// assumed are the settings of all connections that use the store. A statement after a lock must see what the
// lock's last holder has written. Migrations, checks and moves take long.
var assumed = settings{
	names:  []string{"default_transaction_isolation", "transaction_timeout"},
	values: []string{"read committed", "0"},
}

// storeSchema selects the first schema in search_path that has a store.
const storeSchema = `SELECT relnamespace::regnamespace::text AS name FROM pg_class WHERE oid = to_regclass('feed_parts')`

// apply also puts the store's schema first. Otherwise a schema that is named like the role would get new
// partitions, and at the next start an empty store that hides the real one.
func (s settings) apply(ctx context.Context, c *pgx.Conn) error {
	const set = `SELECT set_config(name, value, false) FROM unnest($1::text[], $2::text[]) AS s(name, value)
			WHERE current_setting(name, true) IS NOT NULL -- transaction_timeout needs PostgreSQL 17
		UNION ALL
		SELECT set_config('search_path', name || ', ' || current_setting('search_path'), false) FROM (` + storeSchema + `) AS s`
	_, err := c.Exec(ctx, set, slices.Concat(assumed.names, s.names), slices.Concat(assumed.values, s.values))
	return err
}

// checkPlace refuses a database or schema in which a start would create a store that cannot work.
func checkPlace(ctx context.Context, c *pgx.Conn) error {
	const query = `SELECT coalesce(quote_ident(current_schema()), ''), coalesce((` + storeSchema + `), ''),
		coalesce((SELECT min(relnamespace::regnamespace::text) FROM pg_class WHERE relname = 'feed_parts' AND pg_has_role(relowner, 'USAGE')), '')`
	var first, store, owned string // owned has a store of this role, perhaps outside of search_path
	if err := c.QueryRow(ctx, query).Scan(&first, &store, &owned); err != nil {
		return err
	}
	given := c.Config().RuntimeParams
	namesSchema := given["search_path"] != "" || strings.Contains(given["options"], "search_path")
	encoding := c.PgConn().ParameterStatus("server_encoding")
	switch {
	case store == "" && encoding != "UTF8":
		const format = "the database has the encoding %s, but the store needs UTF8: create it with ENCODING 'UTF8' TEMPLATE template0"
		return refuse(mailbox.Cannot, "open store", fmt.Sprintf(format, encoding))
	case store == "" && owned != "" && !namesSchema: // as after a change of the role, if the schema is named like the old one
		const format = "a store is in the schema %s, which is not in this role's search_path: add search_path=%[1]s to the dsn, " +
			"or name another schema there for a new store"
		return refuse(mailbox.Cannot, "open store", fmt.Sprintf(format, owned))
	case store != "" && store != first && namesSchema: // it is unclear which of the two the operator wants
		const format = "the search_path in the dsn begins with %s, but a store is in its schema %s: name only the one that you want"
		return refuse(mailbox.Cannot, "open store", fmt.Sprintf(format, first, store))
	}
	return nil
}
