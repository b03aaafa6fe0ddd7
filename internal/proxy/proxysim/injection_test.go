package proxysim

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// A fussyFront stands before the backend. It refuses literals at random, and then takes the next line for a
// command, as Dovecot does. It fails the test if a command is not one that a node has begun.
type fussyFront struct {
	t *testing.T
	// readsAppends says that it reads the message of each well-formed APPEND, as Dovecot does.
	readsAppends bool

	mu          sync.Mutex
	random      *rand.Rand
	connections map[*gate]*fussyConnection
	cause       string // the client's latest command
	refused     int    // literals
}

type fussyConnection struct {
	literal   int  // octets that have yet to come
	inCommand bool // a literal has ended the previous line
}

var (
	nodeCommand      = regexp.MustCompile(`^(s\d+ [A-Z][^\r\n]*|[A-Z2-7]{26,} CAPABILITY|DONE)\r\n$`)
	announcedLiteral = regexp.MustCompile(`~?\{(\d+)\+?\}\r\n$`)
	wellFormedAppend = regexp.MustCompile(`^(s\d+ APPEND "([^"\\]|\\.)*")?( \([\w $\\]*\))?( "[\w :+-]+")? \{\d+\+?\}\r\n$`)
)

// read implements backend.rewrite.
func (f *fussyFront) read(g *gate, line string) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.connections[g] == nil {
		f.connections[g] = &fussyConnection{}
	}
	c := f.connections[g]
	skipped := min(c.literal, len(line))
	c.literal -= skipped
	text := line[skipped:]
	if text == "" {
		return line
	}
	if !c.inCommand && !nodeCommand.MatchString(text) {
		f.t.Errorf("%.200q: the backend takes %.80q for a command", f.cause, text)
	}

	header := announcedLiteral.FindStringSubmatch(text)
	mustRead := f.readsAppends && len(text) <= 8192 && wellFormedAppend.MatchString(text)
	c.inCommand = header != nil && (mustRead || f.random.IntN(2) == 0)
	switch {
	case c.inCommand:
		c.literal, _ = strconv.Atoi(header[1])
	case header != nil:
		f.refused++
		return strings.TrimSuffix(line, header[0]) + "\x01\r\n" // the server behind answers BAD
	}
	return line
}

// oddTexts could end a command, or make a server refuse it. U+2060 marks the raw octets of a mailbox name.
var oddTexts = []string{
	"", "a", "ä", " ", `"`, `\`, ")", "{1+}", "q DELETE f1", "a\r\nq DELETE f1\r\n", "a\nq DELETE f1", "ä q DELETE f1",
	"\u2060\u2060\u240d\u2060\u2060\u240aq DELETE f1", "&AA0ACg-q DELETE f1", strings.Repeat("q ", 5000),
}

// oddArgument returns a string as a literal or in quotes.
func oddArgument(random *rand.Rand) string {
	text := pick(random, oddTexts...) + pick(random, "", pick(random, oddTexts...))
	if strings.ContainsAny(text, "\r\n") || random.IntN(2) == 0 {
		return fmt.Sprintf("{%d+}\r\n%s", len(text), text)
	}
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(text) + `"`
}

var argument = regexp.MustCompile(`"[^"]*"|[^ ()\[\]"]+`)

// withOddArgument replaces one argument of a command, or adds one.
func withOddArgument(random *rand.Rand, name, command string) string {
	line, message, _ := strings.Cut(strings.TrimPrefix(command, name), " {")
	if message != "" {
		message = " {" + message
	}
	places := argument.FindAllStringIndex(line, -1)
	if len(places) == 0 || message == "" && random.IntN(3) == 0 {
		key := pick(random, " ", " KEYWORD ", " TEXT ", " HEADER Subject ", " XFOO ")
		return name + line + key + oddArgument(random)
	}
	place := pick(random, places...)
	return name + line[:place[0]] + oddArgument(random) + line[place[1]:] + message
}

// TestTextStaysText: whatever the arguments of any command contain, and whichever literal the backend refuses, the
// backend runs only commands that the node has begun.
func TestTextStaysText(t *testing.T) {
	const trials = 30
	for seed, dovecot := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			testwait.LimitBubble(t)
			ada := secret{kind: password, text: "secret0", user: "ada"}
			s := scenario{nodes: 1, dovecot: dovecot, noWebhooks: true, roundTrip: time.Millisecond, clients: []profile{{ada, 0, "INBOX"}}}
			if !dovecot {
				s.hidden = []string{"LITERAL+", "LITERAL-"} // or else a client's own {n+} would be passed on
			}
			r := newRun(t, &s, true)
			for n := range folders {
				r.writers[ada.account()].run(fmt.Sprint("CREATE f", n))
			}
			front := &fussyFront{t: t, readsAppends: dovecot, random: rand.New(rand.NewPCG(uint64(seed), 1)), connections: map[*gate]*fussyConnection{}}
			r.backend.locked(func() { r.backend.rewrite = front.read })

			forms := former{Rand: rand.New(rand.NewPCG(uint64(seed), 2)), home: "INBOX"}
			for _, name := range commandNames(t) {
				for range trials {
					f, known := forms.form(name)
					if !known {
						t.Fatalf("%s has no form", name)
					}
					command := withOddArgument(forms.Rand, name, f.command)
					front.mu.Lock()
					front.cause = command
					front.mu.Unlock()

					c := r.dial(0)
					if !f.alone {
						f.before = append([]string{"LOGIN ada secret0", "SELECT INBOX"}, f.before...)
					}
					for _, before := range f.before {
						c.run(before)
					}
					if c.run(command) == noAnswer {
						t.Errorf("%.200q gets no answer", command)
					}
					c.run("LOGOUT")
				}
			}
			elapse(time.Second)
			front.mu.Lock()
			defer front.mu.Unlock()
			if front.refused < trials {
				t.Errorf("the backend has refused only %d literals", front.refused)
			}
		})
	}
}
