//go:build unix

package pools

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// An observer finds users who were on two servers at the same time, according to Dovecot's logs.
type observer struct {
	logs []string // the file of each server

	outages     []outage // no node reached the server; at the end it was killed
	separations []outage // one node could not reach the server
	suspensions []outage // a node with sessions on the server was stopped for longer than its lease
}

// An outage is a period in which a server heard nothing from one node, or from all.
type outage struct {
	server     int
	begin, end time.Time
}

// A visit is one session of a user on a server.
type visit struct {
	user          string
	server        int
	begin, end    time.Time
	login, logout string // the lines of the log; logout is empty if the session has not ended
}

// logDirectly makes each mail process write to the log itself. Dovecot's log process stamps a line
// when it reads it, so on a busy machine a session would seem to last longer than it did.
const logDirectly = "service imap {\n  executable = imap -L\n}\n"

const logTime = "2006-01-02 15:04:05.000000"

// The login process and the mail process log the same session, in any order.
var (
	loggedIn    = regexp.MustCompile(`(?m)^(\S+ \S+) imap-login: Info: Login: user=<(\w+)>.* session=<(.*?)>.*$`)
	loggedOut   = regexp.MustCompile(`(?m)^(\S+ \S+) imap\(\w+\)<\d+><(.*?)>: Info: (?:Logged out|Disconnected|Server shutting down).*$`)
	lastCommand = regexp.MustCompile(`finished ([0-9.]+) secs ago`)
)

// check fails the test if a user was on two servers at the same time. It returns the number of logins.
func (o *observer) check(t *testing.T) (logins int) {
	t.Helper()
	var visits []visit
	for server, file := range o.logs {
		log, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		visits = append(visits, readVisits(t, server, string(log))...)
	}
	for _, overlap := range o.overlaps(visits) {
		t.Error(overlap)
	}
	return len(visits)
}

// readVisits returns the sessions in the log of a server. Those without a logout last until now.
func readVisits(t *testing.T, server int, log string) (visits []visit) {
	t.Helper()
	at := func(text string) time.Time {
		t.Helper()
		at, err := time.ParseInLocation(logTime, text, time.Local)
		if err != nil {
			t.Fatal(err)
		}
		return at
	}
	logouts := map[string][]string{} // by session
	for _, logout := range loggedOut.FindAllStringSubmatch(log, -1) {
		logouts[logout[2]] = logout
	}
	for _, login := range loggedIn.FindAllStringSubmatch(log, -1) {
		v := visit{user: login[2], server: server, begin: at(login[1]), end: time.Now(), login: login[0]}
		if logout := logouts[login[3]]; logout != nil {
			v.end, v.logout = at(logout[1]), logout[0]
		}
		visits = append(visits, v)
	}
	return visits
}

// overlaps describes each visit that has begun while another server was serving the user.
func (o *observer) overlaps(visits []visit) (found []string) {
	slices.SortFunc(visits, func(a, b visit) int { return a.begin.Compare(b.begin) })
	earlier := map[string][]visit{} // by user
	for _, v := range visits {
		v.end = o.servedUntil(v)
		if !v.end.After(v.begin) {
			continue
		}
		for _, other := range earlier[v.user] {
			if other.server != v.server && other.end.After(v.begin) {
				found = append(found, fmt.Sprintf("%s was on server %d and on server %d at the same time:\n%s\n%s\n%s\n%s",
					v.user, other.server, v.server, other.login, other.logout, v.login, v.logout))
			}
		}
		ended := func(other visit) bool { return other.end.Before(v.begin) }
		earlier[v.user] = append(slices.DeleteFunc(earlier[v.user], ended), v)
	}
	return found
}

// servedUntil returns the end of a visit without the time in which its node could not close it
// (docs/guides/server-pools.md#failover). The result is not after the beginning if the server has only
// completed a login that nobody waited for.
func (o *observer) servedUntil(v visit) time.Time {
	if strings.Contains(v.logout, "(No commands sent)") {
		return v.begin
	}
	end := v.end
	for _, out := range o.outages {
		if v.overlaps(out) {
			end = out.begin
			break
		}
	}
	if strings.Contains(v.logout, "Logged out") { // the node has sent a command at the very end
		return end
	}
	for _, cut := range o.separations {
		if v.overlaps(cut) {
			return earliest(end, v.lastCommandOr(cut.begin))
		}
	}
	for _, stop := range o.suspensions {
		if v.overlaps(stop) && v.end.After(stop.end) { // the other nodes close their sessions in time
			return earliest(end, v.lastCommandOr(stop.begin))
		}
	}
	return end
}

func (v visit) overlaps(out outage) bool {
	return v.server == out.server && v.begin.Before(out.end) && v.end.After(out.begin)
}

// lastCommandOr returns the end of the last command, or fallback if the log does not have it.
func (v visit) lastCommandOr(fallback time.Time) time.Time {
	m := lastCommand.FindStringSubmatch(v.logout)
	if m == nil {
		return fallback
	}
	ago, _ := time.ParseDuration(m[1] + "s")
	return v.end.Add(-ago)
}

func earliest(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

// TestDirectorObserver: a user is on the second server from second 20 to second 21. The observer
// must notice if the first server serves this user then, and only in this case.
func TestDirectorObserver(t *testing.T) {
	second := func(n int) time.Time { return time.Date(2020, 1, 1, 12, 0, n, 0, time.Local) }
	session := func(begin, end int, reason string) string {
		log := second(begin).Format(logTime) + " imap-login: Info: Login: user=<ada>, mpid=7, session=<a>\n"
		if reason == "" {
			return log
		}
		return log + second(end).Format(logTime) + " imap(ada)<7><a>: Info: Disconnected: " + reason + " in=0\n"
	}
	const (
		reset  = "Connection closed: read(size=8192) failed: Connection reset by peer "
		idle   = "Connection closed (SELECT finished 15.000 secs ago)"
		active = "Connection closed (CREATE finished 0.001 secs ago)"
	)
	silence := []outage{{0, second(10), second(25)}}
	suspended, separated := observer{suspensions: silence}, observer{separations: silence}
	for _, c := range []struct {
		name     string
		observer observer
		log      string
		overlaps int
	}{
		{"logout in time", observer{}, session(5, 19, "Logged out"), 0},
		{"late logout", observer{}, session(5, 26, "Logged out"), 1},
		{"no logout", observer{}, session(5, 0, ""), 1},
		{"idle session", observer{}, session(5, 26, idle), 1},
		{"abandoned login", observer{}, session(5, 26, reset+"(No commands sent)"), 0},
		{"killed server", observer{outages: silence}, session(5, 0, ""), 0},
		{"restarted server", observer{outages: []outage{{0, second(1), second(2)}}}, session(5, 0, ""), 1},
		{"idle session of a separated node", separated, session(5, 26, idle), 0},
		{"command after a separation", separated, session(5, 26, active), 1},
		{"idle session of a suspended node", suspended, session(5, 26, idle), 0},
		{"slow login of a suspended node", suspended, session(12, 26, reset+"(No commands sent)"), 0},
		{"command after a suspension", suspended, session(5, 26, active), 1},
		{"logout after a suspension", suspended, session(5, 26, "Logged out"), 1},
		{"idle session of another node", suspended, session(5, 22, idle), 1},
	} {
		visits := slices.Concat(readVisits(t, 0, c.log), readVisits(t, 1, session(20, 21, "Logged out")))
		if found := c.observer.overlaps(visits); len(found) != c.overlaps {
			t.Errorf("%s: overlaps %q, want %d", c.name, found, c.overlaps)
		}
	}
}
