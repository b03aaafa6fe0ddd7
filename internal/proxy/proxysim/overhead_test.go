package proxysim

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

var overheadSeeds = flag.Uint64("overhead-seeds", 2, "the number of seeds of TestOverhead")

// A node may need this much more than a direct connection for one command of a client.
const (
	extraCommands   = 3 // without IDLE and DONE
	extraRoundTrips = 2 // before the answer; one is for DONE
	octetsFactor    = 2
	extraOctets     = 8000
	loginCommands   = 4
	// flagOctets is for each message whose flags a node may read with a command of its own.
	flagOctets = 64
	uidOctets  = 8
)

// tableRow matches the rows of the table `commands` in package imapserver.
var tableRow = regexp.MustCompile(`(?m)^\t(?:"([A-Z ]+)"|(applePushService)): `)

// commandNames returns all commands that a node knows.
func commandNames(t *testing.T) (names []string) {
	source, err := os.ReadFile("../../../imapserver/command.go")
	if err != nil {
		t.Fatal(err)
	}
	_, table, _ := strings.Cut(string(source), "\nvar commands = map[string]command{\n")
	table, _, _ = strings.Cut(table, "\n}\n")
	for row := range strings.Lines(table) {
		match := tableRow.FindStringSubmatch(row)
		switch {
		case strings.TrimSpace(row) == "":
		case match == nil:
			t.Fatalf("unknown row in the table of commands: %s", row)
		case match[2] != "":
			names = append(names, "XAPPLEPUSHSERVICE")
		default:
			names = append(names, match[1])
		}
	}
	if !slices.Contains(names, "UID FETCH") {
		t.Fatalf("the table of commands has only %v", names)
	}
	return names
}

// A cost is the result of a form, and the backend's work for it.
type cost struct {
	status     string
	results    []string // the responses that must not depend on the proxy
	commands   []string
	roundTrips int
	octets     int
}

// result matches the responses with the messages that a command has found or changed.
var result = regexp.MustCompile(`^\* (SEARCH|SORT|THREAD|ESEARCH|\d+ EXPUNGE|\d+ FETCH).*`)

// fillOldAccount makes the mailboxes that forms use.
func fillOldAccount(writer *client, home string) {
	writer.run("CREATE Archive")
	for n := range folders {
		writer.run(fmt.Sprint("CREATE f", n))
		writer.run(fmt.Sprint("APPEND f", n, " ", literal(n)))
	}
	writer.run("SELECT " + home)
	writer.run(`STORE 1:* +FLAGS.SILENT (\Deleted)`)
	writer.run("EXPUNGE")
	for n := range 8 {
		flags := []string{"()", `(\Deleted)`}[n%2]
		writer.run(fmt.Sprint("APPEND ", home, " ", flags, " ", literal(n/2)))
	}
	for range inboxDoublings {
		writer.run("COPY 1:* " + home)
	}
	writer.run("CLOSE")
}

// measure runs the command of a form.
func (r *run) measure(c *client, command string) (spent cost) {
	r.backend.takeCommands()
	r.backend.octets.Store(0)
	began := time.Now()
	if command == "IDLE" {
		c.idle()
		c.done()
	} else {
		sent := c.send(command)
		lines := c.await(sent.position, hasPrefix(sent.tag))
		for _, l := range lines {
			if text := result.FindString(l.text); text != "" {
				spent.results = append(spent.results, withoutRecent.Replace(text))
			}
		}
		if len(lines) > 0 {
			spent.status = strings.Fields(lines[len(lines)-1].text)[1]
		}
	}
	spent.roundTrips = int(time.Since(began) / r.roundTrip)
	elapse(time.Second)
	spent.commands = slices.DeleteFunc(r.backend.takeCommands(), func(c string) bool { return c == "IDLE" || c == "DONE" })
	spent.octets = int(r.backend.octets.Load())
	return spent
}

// measureForms runs forms on one connection that has selected home.
func measureForms(t *testing.T, s scenario, home string, forms []form, proxied bool) (costs []cost) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		s.nodes = 1
		s.dovecot = true
		s.hidden = append([]string{"OBJECTID"}, s.hidden...)
		s.roundTrip = time.Millisecond
		s.clients = []profile{{phone, 0, home}}
		r := newRun(t, &s, proxied)
		fillOldAccount(r.writers[phone.account()], home)
		main := r.dial(0)
		defer main.HangUp()
		main.run("LOGIN ada " + phone.text)
		main.run("SELECT " + home)
		for _, f := range forms {
			c := main
			if f.alone {
				c = r.dial(0)
			}
			for _, command := range f.before {
				c.run(command)
			}
			elapse(time.Second)
			costs = append(costs, r.measure(c, f.command))
			for _, command := range f.after {
				c.run(command)
			}
			if f.alone {
				c.HangUp()
			}
		}
	})
	return costs
}

var (
	// leavesMailbox matches the commands that close the selected mailbox.
	leavesMailbox = regexp.MustCompile(`^(SELECT|EXAMINE|UNSELECT|CLOSE)\b`)
	// notOffered matches the commands that only the backend of the simulation has.
	notOffered = regexp.MustCompile(`^(AUTHENTICATE|ESEARCH|NOTIFY)\b`)
)

// A budget is the most that a form may cost through a node.
type budget struct{ commands, roundTrips, octets int }

// budgetFor returns the budget of a command with this direct cost.
func budgetFor(command string, direct cost) budget {
	b := budget{len(direct.commands) + extraCommands, direct.roundTrips + extraRoundTrips, octetsFactor*direct.octets + extraOctets}
	name, _, _ := strings.Cut(strings.TrimPrefix(command, "UID "), " ")
	switch name {
	case "APPEND": // the NOOP that shows whether the selected mailbox still exists
		b.roundTrips++
	case "FETCH": // the flags that the node does not have yet, and those after the STORE of \Seen
		b.roundTrips++
		b.octets += 2 * flagOctets * inboxMessages
	case "STORE": // the new flags, and again with their mod-sequences if the backend has made several steps
		b.octets += 2 * flagOctets * inboxMessages
	case "SEARCH": // the list of UIDs, even for COUNT
		b.octets += uidOctets * inboxMessages
	case "SORT": // by texts it is sent twice, because the first order of Dovecot may be wrong
		b.roundTrips++
		b.octets += direct.octets
	case "XAPPLEPUSHSERVICE": // an unknown command gets a connection of its own
		b.commands += loginCommands
		b.roundTrips += loginCommands
	}
	return b
}

// haveSameResults compares the results of a command. A node may repeat flags that it has changed.
func haveSameResults(direct, proxied cost) bool {
	if len(proxied.results) < len(direct.results) {
		return false
	}
	isNoFlags := func(response string) bool { return !strings.Contains(response, "FLAGS (") }
	same, further := proxied.results[:len(direct.results)], proxied.results[len(direct.results):]
	return slices.Equal(same, direct.results) && !slices.ContainsFunc(further, isNoFlags)
}

// excess describes how a form costs too much through a node, or returns "".
func excess(s *scenario, f form, direct, proxied cost) string {
	command := f.command
	if strings.Contains(command, "RETURN (STATUS") && s.lacks("LIST-STATUS") {
		return "" // a node may emulate an extension at any cost
	}
	most := budgetFor(command, direct)
	switch {
	case proxied.status != direct.status && !notOffered.MatchString(command):
		return fmt.Sprintf("the answer %s instead of %s", proxied.status, direct.status)
	case proxied.status == direct.status && !haveSameResults(direct, proxied):
		return fmt.Sprintf("the results %.300s instead of %.300s", fmt.Sprint(proxied.results), fmt.Sprint(direct.results))
	case !leavesMailbox.MatchString(command) && slices.ContainsFunc(proxied.commands, leavesMailbox.MatchString):
		return "the client's mailbox is closed"
	case len(proxied.commands) > most.commands:
		return fmt.Sprint(len(proxied.commands), " commands")
	case proxied.roundTrips > most.roundTrips:
		return fmt.Sprint(proxied.roundTrips, " round trips")
	case proxied.octets > most.octets:
		return fmt.Sprintf("%d octets instead of %d", proxied.octets, direct.octets)
	}
	return ""
}

// TestOverhead runs every command in random forms and in random order. Each must have the same results
// as on a direct connection, and cost the backend about as much.
func TestOverhead(t *testing.T) {
	names := commandNames(t)
	backends := map[string]scenario{"with webhooks": {}}
	for name, hidden := range backendKinds {
		backends[name] = scenario{noWebhooks: true, hidden: strings.Fields(hidden)}
	}
	count := *overheadSeeds
	if testing.Short() {
		count = 1
		backends = map[string]scenario{"with webhooks": {}}
	}
	for seed := *first; seed < *first+count; seed++ {
		f := former{Rand: rand.New(rand.NewPCG(seed, 0)), home: []string{"Work", "INBOX"}[seed%2]}
		var forms []form
		// A login after `trust` has ended replaces the node's connections, so logins come last.
		last := []form{{before: []string{"LOGIN ada " + phone.text}, command: "CAPABILITY", alone: true}}
		for _, i := range f.Perm(len(names)) {
			next, known := f.form(names[i])
			if !known {
				t.Fatalf("former.form lacks the command %s", names[i])
			}
			if next.alone {
				last = append(last, next)
			} else {
				forms = append(forms, next)
			}
		}
		forms = append(forms, last...)
		direct := measureForms(t, scenario{}, f.home, forms, false)
		for name, s := range backends {
			t.Run(fmt.Sprint(seed, " ", name), func(t *testing.T) {
				for i, proxied := range measureForms(t, s, f.home, forms, true) {
					if fault := excess(&s, forms[i], direct[i], proxied); fault != "" {
						t.Errorf("%.70q in %s: %s; the backend got %.70q", forms[i].command, f.home, fault, proxied.commands)
					}
				}
			})
		}
	}
}

// For the size of a mailbox, a backend may have to read all its messages.
func TestResyncAsksForNoSize(t *testing.T) {
	resync := form{command: "UID FETCH 1:* (FLAGS) (CHANGEDSINCE 1)"}
	spent := measureForms(t, scenario{noWebhooks: true}, "INBOX", []form{resync}, true)[0]
	isStatus := func(command string) bool { return strings.HasPrefix(command, "STATUS") }
	if spent.status != "OK" || len(spent.results) == 0 || slices.ContainsFunc(spent.commands, isStatus) {
		t.Errorf("%s with %d messages; the backend got %q", spent.status, len(spent.results), spent.commands)
	}
}
