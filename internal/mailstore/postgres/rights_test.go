package postgres

import (
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// limited creates an empty database and a role with only the rights listed in docs/start/store-cluster.md, and
// returns the URL for this role. The statements in refuse call the role $role.
func limited(t *testing.T, role string, refuse ...string) string {
	t.Helper()
	if server.Server == nil {
		database(t) // starts it
	}
	role = uniqueName(role)
	create(t, server.Server, role, "template0")
	exec(t, server.URL(role), `REVOKE ALL ON DATABASE `+role+` FROM PUBLIC`)
	exec(t, server.URL(role), `REVOKE ALL ON SCHEMA public FROM PUBLIC`)
	exec(t, server.URL(role), `CREATE ROLE `+role+` LOGIN PASSWORD 'secret'`)
	exec(t, server.URL(role), `GRANT CONNECT ON DATABASE `+role+` TO `+role)
	exec(t, server.URL(role), `GRANT USAGE, CREATE ON SCHEMA public TO `+role)
	for _, sql := range refuse {
		exec(t, server.URL(role), strings.ReplaceAll(sql, "$role", role))
	}
	u, err := url.Parse(server.URL(role))
	if err != nil {
		t.Fatal(err)
	}
	u.User = url.UserPassword(role, "secret")
	return u.String()
}

// TestRights runs the store with only the rights listed in docs/start/store-cluster.md, also if a managed
// service refuses some functions.
func TestRights(t *testing.T) {
	for role, refuse := range map[string][]string{
		"plain": nil,
		// This server behaves like Aurora, which has no write-ahead log of its own.
		"aurora": {
			`CREATE FUNCTION public.pg_current_wal_lsn() RETURNS pg_lsn LANGUAGE plpgsql AS $$ BEGIN
				RAISE EXCEPTION 'Function pg_current_wal_lsn() is currently not supported for Aurora' USING ERRCODE = 'feature_not_supported'; END $$`,
			`ALTER ROLE $role SET search_path = public, pg_catalog`,
		},
		"strict": {`REVOKE EXECUTE ON FUNCTION pg_control_system(), pg_current_wal_lsn(), pg_logical_emit_message(boolean, text, text) FROM PUBLIC`},
	} {
		t.Run(role, func(t *testing.T) {
			o := Options{URL: limited(t, role, refuse...), Blobs: blobs(t), MaintainEvery: time.Hour}
			s := open(t, o)
			_, inbox := addAccount(t, s, "ada")
			uid := add(t, s, inbox, mail(1, 100_000))
			if _, err := s.UpdateFlags(t.Context(), inbox, imap.UIDSet{{Start: uid, Stop: uid}}, mailstore.FlagUpdate{Op: imap.StoreFlagsAdd, Flags: mailbox.NewFlags(imap.FlagSeen)}); err != nil {
				t.Error(err)
			}
			if _, err := s.Expunge(t.Context(), inbox, imap.UIDSet{{Start: uid, Stop: uid}}); err != nil {
				t.Error(err)
			}
			if err := s.Maintain(t.Context()); err != nil {
				t.Error(err)
			}
			s.full.database.Store(true)
			if s.seekSpace(t.Context()); s.Trouble() != "" {
				t.Errorf("the store cannot find out that the disk has space: %s", s.Trouble())
			}
			if list := check(t, s, true); len(list) > 0 {
				t.Errorf("%+v", list)
			}
			// The store must be able to ask for the outcome of a commit.
			var lost *tx
			if err := s.write(t.Context(), &request{op: "test", boxes: []mailbox.ID{inbox}, reads: true, run: func(t *tx) error {
				lost = t
				return t.flush()
			}}); err != nil {
				t.Fatal(err)
			}
			if done, committed, err := s.outcome(t.Context(), lost); !done || !committed || err != nil {
				t.Errorf("%v, %v, %v", done, committed, err)
			}
			// Another node must recognise the database, and detect a declared restore.
			if next := add(t, open(t, o), inbox, mail(2, 100)); next != uid+1 {
				t.Errorf("UID %d after %d", next, uid)
			}
			exec(t, o.URL, `UPDATE store SET life = 'restored'`)
			if next := add(t, open(t, o), inbox, mail(3, 100)); next != uid+2+uidJump {
				t.Errorf("after a restore: UID %d after %d", next, uid+1)
			}
		})
	}
}

// TestVersion checks that servers that are too old are refused.
func TestVersion(t *testing.T) {
	for version, fits := range map[string]bool{"15.18 (Debian 15.18-0+deb12u1)": true, "13.0": true, "18beta1": true, "12.22": false, "9.6.24": false, "": true, "unknown": true} {
		if err := checkVersion(version); (err == nil) != fits {
			t.Errorf("%q: %v", version, err)
		}
	}
}

// BenchmarkRights changes the rights on a mailbox, and reads those of its owner. The time must not
// depend on the number of other rights.
func BenchmarkRights(b *testing.B) {
	for _, users := range []int{100, 100_000} {
		b.Run(fmt.Sprint("users=", users), func(b *testing.B) {
			s := open(b, Options{})
			owner, box := addAccount(b, s, "ada")
			guest, _ := addAccount(b, s, "bob")
			exec(b, s.o.URL, `INSERT INTO grants (mailbox, owner, member, user_group, rights)
				SELECT uuid_send(gen_random_uuid()), uuid_send(gen_random_uuid()), uuid_send(gen_random_uuid()), '', 1 FROM generate_series(1, $1::integer)`, users)
			for b.Loop() {
				if err := s.ChangeRights(b.Context(), mailbox.RightsChange{Mailbox: box, Owner: owner, To: mailbox.Grantee{User: guest}, Add: mailbox.RightRead}); err != nil {
					b.Fatal(err)
				}
				if acl, err := s.ACLOf(b.Context(), []mailbox.AccountID{owner}); err != nil || len(acl.Grants) != 1 {
					b.Fatal(acl, err)
				}
			}
		})
	}
}
