package passthrough

import (
	"reflect"
	"strings"
	"testing"
	"time"
)

func TestReadScripts(t *testing.T) {
	large := strings.Repeat("#", 2*maxLine)
	f := newFake(t, "\"SASL\" \"PLAIN\"\nOK\n", map[string]string{
		"AUTHENTICATE":      "OK\n",
		"LISTSCRIPTS":       "\"huge\"\n{3}\na\"b ACTIVE\n\"large\"\n\"short\"\nOK\n",
		`GETSCRIPT "a\"b"`:  "{9}\nOK\nkeep;\nOK\n",
		`GETSCRIPT "huge"`:  "{131073}\n" + large + "#\nOK\n",
		`GETSCRIPT "large"`: "{131072}\n" + large + "\nOK\n",
		`GETSCRIPT "short"`: "\"stop;\"\nOK\n",
	})
	target := &Target{Address: f.address, Mechanism: "PLAIN", Initial: []byte("\x00ann\x00secret")}
	got, err := ReadScripts(t.Context(), target, int64(len(large)), time.Minute)
	want := Scripts{
		Active:   `a"b`,
		Texts:    map[string]string{`a"b`: "OK\r\nkeep;", "large": large, "short": "stop;"},
		TooLarge: []string{"huge"},
	}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %.100q, %v", got, err)
	}

	f.came()
	got, err = ReadScripts(t.Context(), target, 0, time.Minute)
	if err != nil || got.Active != want.Active || strings.Contains(f.came(), "GETSCRIPT") {
		t.Errorf("without texts: %.100q, %v", got, err)
	}
}

func TestReadScriptsReportsRefusal(t *testing.T) {
	f := newFake(t, "OK\n", map[string]string{
		"AUTHENTICATE": "OK\n",
		"LISTSCRIPTS":  "\"main\" ACTIVE\nOK\n",
		"GETSCRIPT":    "NO (TRYLATER) \"Internal error\"\n",
	})
	target := &Target{Address: f.address, Mechanism: "PLAIN", Initial: []byte("\x00ann\x00secret")}
	if got, err := ReadScripts(t.Context(), target, 100, time.Minute); err == nil || !strings.Contains(err.Error(), "TRYLATER") {
		t.Errorf("got %q, %v", got, err)
	}
}
