package status

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/frontend/clientstage"
)

// The times in these tests are milliseconds after noon. The journals are read after ten seconds.
func afterNoon(ms int) time.Time { return noon.Add(time.Duration(ms) * time.Millisecond) }

func delivered(user string, began, ended int) clientstage.Entry {
	return clientstage.Entry{Stage: clientstage.Delivery, User: user, Ended: afterNoon(ended), Took: afterNoon(ended).Sub(afterNoon(began))}
}

func stored(user string, began, ended int) clientstage.Entry {
	e := delivered(user, began, ended)
	e.Stage = clientstage.Command
	e.Operation = "STORE"
	return e
}

func notified(user string, ms int) clientstage.Entry {
	return clientstage.Entry{Stage: clientstage.Notification, User: user, Ended: afterNoon(ms)}
}

func closed(user string, began, ended int) clientstage.Entry {
	e := stored(user, began, ended)
	e.Operation = "CLOSE"
	return e
}

func notifiedClient(client uint64, ms int) clientstage.Entry {
	e := notified("ada", ms)
	e.Client = client
	return e
}

func journal(entries ...clientstage.Entry) NodeJournal {
	read := afterNoon(10_000)
	return NodeJournal{Entries: entries, Since: noon, Read: read, Asked: read, Answered: read}
}

func TestLatestChanges(t *testing.T) {
	ahead := journal(notified("ada", 60_104))
	ahead.Since = ahead.Since.Add(time.Minute)
	ahead.Read = ahead.Read.Add(time.Minute)
	overflowed := journal()
	overflowed.Since = afterNoon(500)

	for name, test := range map[string]struct {
		n1, n2, n3 NodeJournal
		want       string
	}{
		"a delivery reaches two nodes, one before its reply": {
			journal(delivered("ada", 100, 103)), journal(notified("ada", 104)), journal(notified("ada", 102)),
			"ada delivery n1: 2 [n2 n3] 4ms",
		},
		"each notification belongs to the latest change of its user": {
			journal(delivered("ada", 100, 101), stored("ada", 110, 111), delivered("bob", 111, 112)),
			journal(notified("ada", 102), notified("ada", 113), notified("ada", 114)), journal(),
			"bob delivery n1: 0 [] 0s; ada STORE n1: 2 [n2] 4ms; ada delivery n1: 1 [n2] 2ms",
		},
		"the backend gets mail directly": {
			journal(stored("ada", 100, 101)), journal(notified("ada", 5000), notified("ada", 6000)), journal(notified("ada", 5020)),
			"ada  : 1 [n2] 0s; ada  : 2 [n2 n3] 0s; ada STORE n1: 0 [] 0s",
		},
		"each client counts once": {
			journal(stored("ada", 100, 101)), journal(notifiedClient(1, 102), notifiedClient(2, 103), notifiedClient(1, 600)),
			journal(notifiedClient(1, 104)),
			"ada STORE n1: 3 [n2 n3] 4ms",
		},
		"CLOSE appears if it has notified somebody": {
			journal(closed("ada", 100, 101), closed("ada", 200, 201)), journal(notifiedClient(1, 202)), journal(),
			"ada CLOSE n1: 1 [n2] 2ms",
		},
		"a clock is a minute ahead": {
			journal(delivered("ada", 100, 101)), ahead, journal(),
			"ada delivery n1: 1 [n2] 4ms",
		},
		"changes whose notifications may be missing are left out": {
			journal(delivered("ada", 100, 101), delivered("bob", 600, 601), delivered("cat", 9990, 9991)), overflowed, journal(),
			"bob delivery n1: 0 [] 0s",
		},
	} {
		var got []string
		for _, c := range LatestChanges(map[string]NodeJournal{"n1": test.n1, "n2": test.n2, "n3": test.n3}) {
			got = append(got, fmt.Sprintf("%s %s %s: %d %v %v", c.User, c.Cause, c.Node, c.Clients, c.Notified, c.Latency))
		}
		if strings.Join(got, "; ") != test.want {
			t.Errorf("%s: got %q, want %q", name, got, test.want)
		}
	}
}

func TestBusyUserDoesNotHideOthers(t *testing.T) {
	for latest, want := range map[string]string{
		"aaaaaaaaabcb": "aaaabcb",
		"aaaaaaaaa":    "aaaaaaa",
		"abcdefghi":    "abcdefg",
		"ab":           "ab",
	} {
		var changes []Change
		for _, user := range latest {
			changes = append(changes, Change{User: string(user)})
		}
		var got string
		for _, c := range shorten(changes) {
			got += c.User
		}
		if got != want {
			t.Errorf("the changes of the users %s are shortened to %s, want %s", latest, got, want)
		}
	}
}
