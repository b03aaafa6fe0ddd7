//go:build unix

package proxy

import (
	"errors"
	options "flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/starling-mail/starling/e2e"
)

var (
	update = options.Bool("update", false, "rewrite the lists of known differences in "+differencesDir)
	only   = options.String("group", "", "run only groups with this text in their titles, and print the answers with -v")
)

// groupsAtOnce is the number of groups that run at the same time for each server.
const groupsAtOnce = 4

// TestDifferences sends the commands in testdata/differences/commands.txt to servers directly and
// through Starling, and compares the answers. Each server has a file with its known differences:
// the command, the facts that only the direct answer has (-), the facts that only Starling's answer
// has (+), and the reason. The test fails if a difference is not in the file, or if the file has a
// difference that does not exist any more. With -update it writes the files anew, and keeps the
// reasons. With -group it prints the answers to some commands instead.
func TestDifferences(t *testing.T) {
	groups, err := readGroups()
	if err != nil {
		t.Fatal(err)
	}
	groups = slices.DeleteFunc(groups, func(g commandGroup) bool { return g.title != "" && !strings.Contains(g.title, *only) })
	for _, server := range realServers {
		t.Run(server.name, func(t *testing.T) {
			if server.name != "dovecot" {
				e2e.SkipIfShort(t)
			}
			t.Parallel()
			// The users of a group have names of the same length, since the length is part of some
			// answers.
			users := make([]string, 0, 2*len(groups))
			for i := range groups[1:] {
				direct, behind := fmt.Sprintf("direct%02d", i), fmt.Sprintf("behind%02d", i)
				if server.capital {
					direct, behind = "D"+direct[1:], "B"+behind[1:]
				}
				users = append(users, direct, behind)
			}
			addr := server.start(t, users)
			n := startProxyFor(t, server.name, addr)
			found := make([][]difference, len(groups)-1)
			var running sync.WaitGroup
			free := make(chan struct{}, groupsAtOnce)
			for i, g := range groups[1:] {
				free <- struct{}{}
				running.Go(func() {
					defer func() { <-free }()
					directly := &account{addr: addr, user: users[2*i], separator: server.separator}
					proxied := &account{addr: n.IMAP, user: users[2*i+1], separator: server.separator}
					var err error
					if found[i], err = compareAnswers(t, groups[0], g, directly, proxied); err != nil {
						t.Errorf("%s: %v", g.title, err)
					}
				})
			}
			running.Wait()
			if !t.Failed() && *only == "" {
				checkKnown(t, server.name, groups[1:], found)
			}
		})
	}
}

// A difference is one between the two answers to a command.
type difference struct{ command, facts, reason string }

// compareAnswers fills two accounts on the same server directly, runs a group on both, and returns
// the differences between the answers.
func compareAnswers(t *testing.T, fill, g commandGroup, directly, proxied *account) (found []difference, err error) {
	defer directly.close()
	defer proxied.close()
	other := &account{addr: directly.addr, user: proxied.user, separator: directly.separator}
	defer other.close()
	for _, s := range fill.steps {
		for _, a := range []*account{directly, other} {
			if answer, err := a.do(s); err != nil || !strings.HasPrefix(answer[len(answer)-1], "OK") {
				return nil, fmt.Errorf("%s: %q, %w", s.text, answer, err)
			}
		}
	}
	other.close()
	directly.close()
	for _, s := range g.steps {
		want, err := directly.do(s)
		if err != nil {
			return nil, fmt.Errorf("%s, directly: %w", s.text, err)
		}
		got, err := proxied.do(s)
		if err != nil {
			return nil, fmt.Errorf("%s, through the node: %w", s.text, err)
		}
		if *only != "" {
			t.Logf("%s: %s\ndirectly %q\nthrough  %q", s.client, s.text, want, got)
		}
		want, got = withoutNews(s.text, want, got)
		if d := compareFacts(directly.facts(want), proxied.facts(got)); d != "" {
			found = append(found, difference{command: s.client + ": " + s.text, facts: d})
		}
	}
	return found, nil
}

// withoutNews removes news that a server may report with this command or with another one: flags of
// messages that the command does not concern, flags after .SILENT, and the number of recent messages.
func withoutNews(command string, want, got []string) (_, _ []string) {
	flags := func(r string) bool { return strings.Contains(r, " FETCH (") }
	if !strings.Contains(command, "SELECT") && !strings.Contains(command, "EXAMINE") {
		recent := func(r string) bool { return strings.HasSuffix(r, " RECENT") }
		want, got = slices.DeleteFunc(want, recent), slices.DeleteFunc(got, recent)
	}
	if strings.Contains(command, "FETCH") || strings.Contains(command, "STORE") && !strings.Contains(command, ".SILENT") {
		return want, slices.DeleteFunc(got, func(r string) bool {
			message, _, _ := strings.Cut(r, " FETCH (")
			return flags(r) && !slices.ContainsFunc(want, func(w string) bool { return strings.HasPrefix(w, message+" FETCH (") })
		})
	}
	return slices.DeleteFunc(want, flags), slices.DeleteFunc(got, flags)
}

// compareFacts lists the facts that only one of the answers has. Starling may know more commands
// than the server, and add some facts.
func compareFacts(want, got []string) string {
	if slices.Contains(want, "BAD") {
		return ""
	}
	var list []string
	add := func(sign string, facts, others []string) {
		has := map[string]bool{}
		for _, f := range others {
			has[f] = true
		}
		for _, f := range facts {
			if !has[f] && !(sign == "+" && extra.MatchString(f)) {
				list = append(list, sign+shorten(f))
			}
		}
	}
	add("-", want, got)
	add("+", got, want)
	return strings.Join(list, "  ")
}

// shorten returns the beginning of a fact on one line.
func shorten(f string) string {
	f = strings.NewReplacer("\r", `\r`, "\n", `\n`, "|", `\x7c`).Replace(f)
	if len(f) > 120 {
		f = f[:120] + "..."
	}
	return f
}

// checkKnown compares the differences with those in the server's file, or writes the file.
func checkKnown(t *testing.T, server string, groups []commandGroup, found [][]difference) {
	t.Helper()
	path := filepath.Join(differencesDir, server+".txt")
	known, err := readKnown(path)
	if err != nil && !(*update && errors.Is(err, os.ErrNotExist)) {
		t.Fatal(err)
	}
	var file strings.Builder
	fmt.Fprintf(&file, "# Differences between direct answers of %s and those through Starling: see TestDifferences.\n", server)
	commands, count := 0, 0
	for i, g := range groups {
		commands += len(g.steps)
		count += len(found[i])
		if len(found[i]) > 0 {
			fmt.Fprintf(&file, "\n= %s\n", g.title)
		}
		left := known[g.title]
		delete(known, g.title)
		for _, d := range found[i] {
			d.reason = left.take(d)
			fmt.Fprintf(&file, "%s | %s | %s\n", d.command, d.facts, d.reason)
			if d.reason == unexplained && !*update {
				t.Errorf("%s\n%s\ndiffers: %s", g.title, d.command, strings.ReplaceAll(d.facts, "  ", "\n         "))
			}
		}
		known[g.title] = left
	}
	t.Logf("%d commands, %d differences", commands, count)
	if *update {
		if err := os.WriteFile(path, []byte(file.String()), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	for title, list := range known {
		for _, d := range list {
			t.Errorf("%s\n%s\nhas no such difference any more: %s\nRun the test with -update", title, d.command, d.facts)
		}
	}
}

// unexplained is the reason that -update writes for a new difference.
const unexplained = "?"

type differences []difference

// take removes a known difference and returns its reason. With -update, take accepts the reason of
// another difference of the same command.
func (l *differences) take(d difference) string {
	for _, same := range []func(k difference) bool{
		func(k difference) bool { return k.command == d.command && k.facts == d.facts },
		func(k difference) bool { return *update && k.command == d.command },
	} {
		for i, k := range *l {
			if same(k) {
				*l = append((*l)[:i:i], (*l)[i+1:]...)
				return k.reason
			}
		}
	}
	return unexplained
}

// readKnown reads a file of known differences, by the titles of their groups.
func readKnown(path string) (map[string]differences, error) {
	known := map[string]differences{}
	text, err := os.ReadFile(path)
	title := ""
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSuffix(line, "\n")
		if next, ok := strings.CutPrefix(line, "= "); ok {
			title = next
			continue
		}
		if line == "" || line[0] == '#' {
			continue
		}
		parts := strings.Split(line, " | ")
		if len(parts) != 3 {
			return nil, fmt.Errorf("%s: not a command, a difference and a reason: %s", path, line)
		}
		known[title] = append(known[title], difference{parts[0], parts[1], parts[2]})
	}
	return known, err
}
