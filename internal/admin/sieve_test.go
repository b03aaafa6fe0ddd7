package admin

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/filters"
	"github.com/starling-mail/starling/mailbox"
)

// TestScriptsPassTheSocket: scripts keep their bytes, and may be larger together than other requests.
func TestScriptsPassTheSocket(t *testing.T) {
	const user = "ann@example.org"
	s := newService(t)
	s.ScriptEditor = func() *filters.Editor { return &filters.Editor{Store: s.Store} }
	client := dial(t, NewHandler(s))
	if _, err := client.Do(t.Context(), NewUser{Name: user}); err != nil {
		t.Fatal(err)
	}
	texts := map[string]string{"Latin-1": "# K\xf6ln\r\n", "main": "keep;"}
	for i := range 4 {
		texts[fmt.Sprint("large", i)] = strings.Repeat("#", 220<<10)
	}
	changed, err := client.Do(t.Context(), ImportScripts{User: user, Scripts: NewScriptSet(texts, "main"), Digest: "1"})
	if err != nil || !changed {
		t.Fatalf("changed: %v, %v", changed, err)
	}
	got, err := client.Do(t.Context(), GetScripts{User: user})
	if err != nil || got.Active != "main" || !maps.Equal(got.Strings(), texts) {
		t.Errorf("got %.30q, %v", got, err)
	}

	texts["too much"] = texts["large0"]
	_, err = client.Do(t.Context(), ImportScripts{User: user, Scripts: NewScriptSet(texts, "main"), Digest: "2", Replace: true})
	if mailbox.KindOf(err) != mailbox.Limit || !strings.Contains(err.Error(), "store.annotation_size") {
		t.Errorf("beyond the store's limit: %v", err)
	}

	report, err := client.Simulate(t.Context(), "ann+a&b@example.org", "carol@example.net", strings.NewReader("text"))
	if got := fmt.Sprint(report.Actions); err != nil || got != "[store ann+a&b@example.org: carol@example.net text]" {
		t.Errorf("the test reports %s, %v", got, err)
	}
}
