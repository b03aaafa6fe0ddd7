//go:build unix

package cluster

import (
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/node"
)

// TestAPIRaces sends repeated, late and simultaneous requests to two nodes, while one name goes from
// owner to owner. No request may change another account than its own, or leave half of one.
func TestAPIRaces(t *testing.T) {
	t.Parallel()
	for name, store := range map[string]func(*testing.T) node.Settings{"one database": e2e.OnPostgres, "shards": onShards} {
		t.Run(name, func(t *testing.T) {
			apis := [2]e2e.API{e2e.NewAPI(t), e2e.NewAPI(t)}
			p := e2e.Plan{Repair: "2s", Settings: store(t), Spots: e2e.LoopbackSpots(t, 2)}
			for i, api := range apis {
				p.Spots[i].Settings = node.Settings{"api": api.Settings()}
			}
			nodes := p.Start(t)
			owner := apis[0].Must(t, "POST", "", signUp(0))
			for round := 1; round <= 12 && !t.Failed(); round++ {
				owner = passNameOn(t, apis, owner, round)
			}
			for round := 0; round < 6 && !t.Failed(); round++ {
				raceForAliases(t, apis, owner)
			}
			e2e.WantOutput(t, e2e.Administer(t, nodes[0], "", "check-store"), "0 faults")
		})
	}
}

func onShards(t *testing.T) node.Settings {
	shards := []map[string]any{
		{"name": "one", "dsn": e2e.StartPostgres(t).URL("postgres")},
		{"name": "two", "dsn": e2e.StartPostgres(t).URL("postgres")},
	}
	postgres := map[string]any{"connections": 4, "blobs": filepath.Join(t.TempDir(), "blobs")}
	return node.Settings{"store": {"kind": "postgres", "postgres": postgres, "shards": shards}}
}

// signUp returns the body of a POST. Its alias and its quota tell which request has made an account.
func signUp(number int) string {
	return fmt.Sprintf(`{"name": "ann@example.org", "aliases": ["a%d@example.org"], "storage_limit": %d}`, number, 1000+number)
}

// passNameOn removes an account twice, and lets two requests compete for its name, while other requests
// change it. It returns the next owner.
func passNameOn(t *testing.T, apis [2]e2e.API, old e2e.APIAnswer, round int) e2e.APIAnswer {
	call := func(api e2e.API, method, route, body string, refusals ...string) e2e.APIAnswer {
		answer := api.Call(t, method, route, body)
		if answer.Code != "" && !slices.Contains(refusals, answer.Code) {
			t.Errorf("%s %s %s: %s: %s", method, route, body, answer.Code, answer.Error)
		}
		return answer
	}
	var requests sync.WaitGroup
	var signUps [2]e2e.APIAnswer
	for i, api := range apis {
		requests.Go(func() {
			call(api, "DELETE", old.Route(""), "", "no_such_user", "other_account")
			signUps[i] = call(api, "POST", "", signUp(2*round+i), "name_taken")
		})
		for _, late := range [][3]string{
			{"PATCH", "", `{"password": "late", "storage_limit": 5, "aliases": ["late@example.org"]}`},
			{"PUT", "/lock", ""},
			{"POST", "/app-passwords", `{"name": "late"}`},
		} {
			requests.Go(func() {
				for range 3 {
					answer := call(api, late[0], old.Route(late[1]), late[2], "no_such_user", "other_account", "name_taken")
					if answer.ID != "" && answer.ID != old.ID {
						t.Errorf("%v is answered with another account", late)
					}
				}
			})
		}
	}
	requests.Wait()

	winner := slices.IndexFunc(signUps[:], func(a e2e.APIAnswer) bool { return a.Code == "" })
	if winner < 0 || signUps[1-winner].Code == "" {
		t.Fatalf("exactly one sign-up must succeed: %+v", signUps)
	}
	number := 2*round + winner
	want := e2e.APIAnswer{
		Name: old.Name, ID: signUps[winner].ID,
		Aliases: []string{fmt.Sprintf("a%d@example.org", number)}, StorageLimit: int64(1000 + number),
	}
	got := apis[1-winner].Must(t, "GET", "/"+old.Name, "")
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("the next owner is %+v, want %+v", got, want)
	}
	// The names of the previous owner and of the refused requests are free.
	free := fmt.Sprintf(`{"name": "late@example.org", "aliases": [%q, "a%d@example.org"]}`, old.Aliases[0], 2*round+1-winner)
	apis[0].Must(t, "DELETE", apis[1].Must(t, "POST", "", free).Route(""), "")
	return got
}

// raceForAliases sends different lists of aliases at once. Afterwards exactly the names of one list are taken.
func raceForAliases(t *testing.T, apis [2]e2e.API, owner e2e.APIAnswer) {
	aliases := []string{"w@example.org", "x@example.org", "y@example.org", "z@example.org"}
	var requests sync.WaitGroup
	for i, alias := range aliases {
		requests.Go(func() {
			answer := apis[i%2].Call(t, "PATCH", owner.Route(""), fmt.Sprintf(`{"aliases": [%q]}`, alias))
			if answer.Code != "" {
				t.Errorf("the alias %s: %s: %s", alias, answer.Code, answer.Error)
			}
		})
	}
	requests.Wait()
	kept := apis[0].Must(t, "GET", "/"+owner.Name, "").Aliases
	for _, alias := range aliases {
		answer := apis[1].Call(t, "POST", "", fmt.Sprintf(`{"name": %q}`, alias))
		if (answer.Code == "name_taken") != slices.Equal(kept, []string{alias}) {
			t.Errorf("beside the aliases %v, adding %s gets %+v", kept, alias, answer)
		}
		if answer.Code == "" {
			apis[1].Must(t, "DELETE", answer.Route(""), "")
		}
	}
}
