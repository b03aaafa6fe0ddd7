package imaprelay

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
)

func TestJudge(t *testing.T) {
	upload := func(text string) string { return fmt.Sprintf("a APPEND x {%d+}\r\n%s\r\n", len(text), text) }
	for input, want := range map[string]verdict{
		upload(""): passesUnconfirmed,
		upload("Authenticated sender\r\np { color: red }\r\ncompressed, not idled {"): passesUnconfirmed,
		upload(strings.Repeat("x", maxUnconfirmed)):                                   passesUnconfirmed,
		upload(strings.Repeat("x", maxUnconfirmed+1)):                                 needsConfirmation,
		upload("b UnAuthenticate"):                                                    needsConfirmation,
		upload("b\tunauthenticate\x00\r\n"):                                           needsConfirmation,
		upload("b AUTHENTICATE PLAIN\r\n"):                                            needsConfirmation,
		upload("b COMPRESS DEFLATE\r\n"):                                              needsConfirmation,
		upload("b STARTTLS\r\n"):                                                      needsConfirmation,
		upload("b idle\n"):                                                            needsConfirmation,
		upload("{x} b SELECT {5}"):                                                    needsConfirmation,
		upload("b SELECT { +5}\r\n"):                                                  needsConfirmation,
		"a APPEND x {2+}\r\nh":                                                        needsMoreInput,
		"a APPEND x {2+}\r\nhi":                                                       needsMoreInput,
		"a APPEND x {2+}\r\nhi\r":                                                     needsMoreInput,
		"a APPEND x {2}\r\nhi\r\n":                                                    needsConfirmation,
		"a APPEND x {-2+}\r\nhi\r\n":                                                  needsConfirmation,
		"a APPEND x {8+}\r\nb UNAUTHENTICATE\r\n":                                     needsConfirmation,
		"a APPEND x {2+}\r\nhi {2+}\r\nhi\r\n":                                        needsConfirmation,
		"a APPEND x CATENATE (URL u) {2+}\r\nhi\r\n":                                  needsConfirmation,
		"a NOOP {2+}\r\nhi\r\n":                                                       needsConfirmation,
	} {
		first, _ := new(scanner).peek([]byte(input))
		if got := judge(first, []byte(input)); got != want {
			t.Errorf("%.60q: got %d, want %d", input, got, want)
		}
	}
}

// A carelessBackend refuses commands for the mailbox Missing at once, and reads their literals as
// commands. It answers SLOW late, and in any order.
type carelessBackend struct {
	modelReader
	output          []byte
	slow            []string // tags
	idleTag         string
	unauthenticated bool
}

func (b *carelessBackend) say(line string) { b.output = append(b.output, line+"\r\n"...) }

// step handles one line, and reports whether there was one.
func (b *carelessBackend) step() bool {
	line, ok := b.line()
	if !ok {
		return false
	}
	words := strings.Fields(string(b.whole))
	header := literalHeader.FindStringSubmatch(line)
	switch {
	case b.idleTag != "":
		b.say(b.idleTag + " OK done")
		b.idleTag = ""
	case len(words) < 2:
		b.say("* BAD no command")
	case words[1] == "UNAUTHENTICATE":
		b.unauthenticated = true
	case words[1] == "IDLE":
		b.idleTag = words[0]
		b.say("+ idling")
	case words[1] == "SLOW":
		b.slow = append(b.slow, words[0])
	case words[1] == "XBARRIER", strings.Contains(line, "Missing"):
		b.say(words[0] + " NO refused")
	case header == nil, words[1] == "NOOP":
		b.say(words[0] + " OK done")
	default:
		if header[2] == "" {
			b.say("+ go on")
		}
		b.literal, _ = strconv.Atoi(header[1])
		return true
	}
	b.finish()
	return true
}

// hostileInput returns commands whose literals have commands with the same tags.
func hostileInput(random *rand.Rand) []byte {
	pick := func(choices ...string) string { return choices[random.IntN(len(choices))] }
	var input []byte
	for range 2 + random.IntN(6) {
		var text string
		for range 1 + random.IntN(3) {
			text += pick("a NOOP", "b SLOW", "b SLOW", "b NOOP", "", "b NOOP", "c UNAUTHENTICATE", "c UNAUTHENTICATE", "b IDLE", "b X {20+}", "b X {9}") + "\r\n"
		}
		command := pick("APPEND Missing", "APPEND Missing", "APPEND x", "APPEND x", "NOOP")
		input = fmt.Appendf(input, "%s %s {%d+}\r\n%s\r\n", pick("a", "b"), command, len(text), text)
	}
	return input
}

// TestNoInputUnauthenticates: with any input from a client, and any delay of the packets, a careless
// backend never runs UNAUTHENTICATE.
func TestNoInputUnauthenticates(t *testing.T) {
	barriers := 0
	for seed := range uint64(*seeds) * 40 {
		random := rand.New(rand.NewPCG(seed, 0))
		var backend carelessBackend
		var m Machine
		m.Begin(new(recorder), &Login{Capabilities: []string{unauthenticate}})
		input := hostileInput(random)
		m.Queue(input)
		var err error
		for i := 0; i < 300 && err == nil; i++ {
			switch random.IntN(7) {
			case 0, 1:
				hadBarrier := m.barrier != ""
				backend.input, err = m.FromClient(backend.input, nil)
				if m.barrier != "" && !hadBarrier {
					barriers++
				}
			case 2, 3:
				backend.step()
			case 4, 5:
				line, rest, found := strings.Cut(string(backend.output), "\n")
				if found {
					backend.output = []byte(rest)
					_, err = m.FromBackend(nil, []byte(line+"\n"))
				}
			case 6:
				if len(backend.slow) > 0 {
					backend.say(backend.slow[0] + " OK done")
					backend.slow = backend.slow[1:]
				}
			}
		}
		for backend.step() {
		}
		if backend.unauthenticated {
			t.Fatalf("seed %d: the backend has run UNAUTHENTICATE of\n%s", seed, input)
		}
	}
	if barriers == 0 {
		t.Error("no session has needed a barrier")
	}
}

// TestBarrier: it follows only the refusal of a literal after that of an unconfirmed upload, and the
// client sees nothing of it.
func TestBarrier(t *testing.T) {
	for answer, wantsBarrier := range map[string]bool{"a OK stored\r\n": false, "a NO full\r\n": true} {
		var m Machine
		m.Begin(new(recorder), &Login{Capabilities: []string{unauthenticate}})
		m.FromClient(nil, []byte("a APPEND x {2+}\r\nhi\r\n"))
		m.FromBackend(nil, []byte(answer))
		if out, _ := m.FromClient(nil, []byte("b APPEND x {5}\r\n")); string(out) != "b APPEND x {5}\r\n" {
			t.Fatalf("after %q: got %q, want the command", answer, out)
		}
		m.FromBackend(nil, []byte("b NO full\r\n"))
		out, _ := m.FromClient(nil, []byte("c NOOP\r\n"))
		tag, isBarrier := strings.CutSuffix(string(out), " XBARRIER\r\n")
		if isBarrier != wantsBarrier {
			t.Fatalf("after %q: got %q", answer, out)
		}
		if isBarrier {
			if shown, err := m.FromBackend(nil, []byte(tag+" BAD unknown\r\n")); len(shown) > 0 || err != nil || !m.CommandsDue() {
				t.Fatalf("the client gets %q, %v; and CommandsDue is %v", shown, err, m.CommandsDue())
			}
			out, _ = m.FromClient(nil, nil)
		}
		if string(out) != "c NOOP\r\n" {
			t.Errorf("after %q: got %q, want the command", answer, out)
		}
	}
}
