package grant

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/mailbox"
)

const bob = "bob@example.org"

// eachDamage runs f in worlds in which bob's entry is damaged. listed is its name in List.
func eachDamage(t *testing.T, f func(t *testing.T, w *world, s *Service, listed string)) {
	nameless := "damaged-" + accountOf(bob).String()
	replace := func(old, new string) func([]byte) []byte {
		return func(v []byte) []byte { return bytes.Replace(v, []byte(old), []byte(new), 1) }
	}
	for name, c := range map[string]struct {
		damage func([]byte) []byte
		listed string
	}{
		"truncated":    {func(v []byte) []byte { return v[:len(v)/2] }, bob},
		"wrong type":   {replace(`"id":`, `"attempts":`), bob},
		"no JSON":      {func([]byte) []byte { return []byte("\x00\xff") }, nameless},
		"null":         {func([]byte) []byte { return []byte("null") }, nameless},
		"another name": {replace(bob, ada), nameless},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, w *world) {
				w.config.Store.Kind = config.StorePostgres
				w.writeKeys(oldKey)
				s := w.node()
				must(t, s.Put(t.Context(), bob, SignIn{RefreshToken: "refresh-bob"}))
				w.entries[accountOf(bob)] = c.damage(w.entries[accountOf(bob)])
				f(t, w, s, c.listed)
			})
		})
	}
}

func TestDamagedEntryHarmsNoOther(t *testing.T) {
	eachDamage(t, func(t *testing.T, w *world, s *Service, listed string) {
		const sales = "sales@example.org"
		w.signIn(s)
		must(t, s.Delegate(t.Context(), sales, ada))
		w.expect(s, bob, Missing)
		w.writeKeys(nextKey, oldKey)
		s.refreshUnused()
		w.writeKeys(nextKey)
		w.expect(s, ada, "access-1")

		list, err := s.List(t.Context())
		must(t, err)
		if len(list) != 3 || list[0].State != OK || list[1].User != listed || !strings.Contains(list[1].Remedy, listed) {
			t.Errorf("%+v", list)
		}
		s.scan(Hooks{Restored: func() {}})
		problems := s.Problems()
		if len(problems) != 1 || !slices.Equal(problems[0].Users, []string{listed}) || !strings.Contains(problems[0].Detail, "damaged") {
			t.Errorf("%+v", problems)
		}

		removed, err := s.Remove(t.Context(), ada)
		if err != nil || !slices.Equal(removed.Shared, []string{sales}) {
			t.Errorf("%+v, %v", removed, err)
		}
	})
}

func TestDamagedEntryIsRemoved(t *testing.T) {
	eachDamage(t, func(t *testing.T, w *world, s *Service, listed string) {
		damaged := w.entries[accountOf(bob)]
		for _, name := range []string{bob, listed} {
			w.entries[accountOf(bob)] = damaged
			removed, err := s.Remove(t.Context(), name)
			if err != nil || removed.Revoked || !strings.Contains(removed.Reason, "damaged") || len(w.entries) != 0 {
				t.Errorf("%s: %+v, %v; %d entries", name, removed, err, len(w.entries))
			}
		}
	})
}

func TestDamagedEntryIsReplaced(t *testing.T) {
	eachDamage(t, func(t *testing.T, w *world, s *Service, _ string) {
		damaged := w.entries[accountOf(bob)]
		w.current = 1
		must(t, s.Put(t.Context(), bob, SignIn{RefreshToken: "refresh-1"}))
		_, err := s.Remove(t.Context(), "damaged-"+accountOf(bob).String())
		if mailbox.KindOf(err) != mailbox.NonExistent {
			t.Errorf("removing the new grant by the name of the damaged one: %v", err)
		}
		w.expect(s, bob, "access-1")

		w.entries[accountOf(bob)] = damaged
		w.signIn(s)
		must(t, s.Delegate(t.Context(), bob, ada))
		w.expect(s, bob, "access-2")
	})
}
