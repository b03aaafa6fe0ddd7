//go:build unix

package proxy

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/starling-mail/starling/e2e"
)

// differencesDir has the commands of TestDifferences, the messages that they append, and the known
// differences of each server.
const differencesDir = "testdata/differences"

// A commandGroup is a part of commands.txt, which describes the format. Each group has its own
// accounts.
type commandGroup struct {
	title string
	steps []step
}

// A step is one line of a group.
type step struct {
	client string // A, B, or N for a client that has not logged in
	text   string // the command, before its variables are replaced
	wait   bool   // text is part of a response to wait for
}

// readGroups reads commands.txt. The first group, without a title, fills the accounts.
func readGroups() ([]commandGroup, error) {
	text, err := os.ReadFile(filepath.Join(differencesDir, "commands.txt"))
	if err != nil {
		return nil, err
	}
	groups := make([]commandGroup, 1)
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSuffix(line, "\n")
		if title, ok := strings.CutPrefix(line, "= "); ok {
			groups = append(groups, commandGroup{title: title})
			continue
		}
		if line == "" || line[0] == '#' {
			continue
		}
		s := step{client: "A", text: line}
		if len(line) > 3 && line[2] == ' ' && (line[1] == ':' || line[1] == '>') {
			s = step{client: line[:1], text: line[3:], wait: line[1] == '>'}
		}
		last := &groups[len(groups)-1]
		last.steps = append(last.steps, s)
	}
	return groups, nil
}

// An account is one of the two equal accounts of a group, with its clients.
type account struct {
	addr      string
	user      string
	separator string
	clients   map[string]*talker
}

// A talker is a connection on which commands may fail. It stores values for later commands.
type talker struct {
	*e2e.Raw
	idle   string   // the tag of IDLE, while it is in progress
	heard  []string // responses since IDLE
	values map[string]string
}

// client returns the account's client with this name. If it is not connected, client connects it
// and logs it in.
func (a *account) client(name string) (*talker, error) {
	if c := a.clients[name]; c != nil {
		return c, nil
	}
	nc, err := net.Dial("tcp", a.addr)
	if err != nil {
		return nil, err
	}
	c := &talker{Raw: e2e.NewRaw(nc), values: map[string]string{}}
	nc.SetDeadline(time.Now().Add(e2e.Soon))
	_, err = c.Response() // the greeting
	if err == nil && name != "N" {
		_, err = c.Try(fmt.Sprintf("LOGIN %q %q", a.user, e2e.Password))
	}
	if err != nil {
		nc.Close()
		return nil, fmt.Errorf("login of %s: %w", a.user, err)
	}
	if a.clients == nil {
		a.clients = map[string]*talker{}
	}
	a.clients[name] = c
	return c, nil
}

// close disconnects all clients.
func (a *account) close() {
	for _, c := range a.clients {
		c.Conn.Close()
	}
	a.clients = nil
}

// do performs a step and returns the responses, with the tagged one last and without its tag. If
// the server ends the connection, the next step connects again.
func (a *account) do(s step) ([]string, error) {
	c, err := a.client(s.client)
	if err != nil {
		return nil, err
	}
	var list []string
	if s.wait {
		err = c.await(s.text)
	} else {
		list, err = c.say(a.expand(s.text, c))
	}
	saidBye := slices.ContainsFunc(list, func(r string) bool { return strings.HasPrefix(r, "* BYE") })
	if saidBye || !s.wait && errors.Is(err, io.EOF) {
		c.Conn.Close()
		delete(a.clients, s.client)
		err = nil
	}
	return list, err
}

// expand replaces the variables in a command.
func (a *account) expand(text string, c *talker) string {
	return strings.NewReplacer("$/", a.separator, "$user", a.user, "$password", fmt.Sprintf("%q", e2e.Password),
		"$plain", base64.StdEncoding.EncodeToString([]byte("\x00"+a.user+"\x00"+e2e.Password)),
		"$uidvalidity", c.values["UIDVALIDITY"], "$modseq", c.values["HIGHESTMODSEQ"], "$url", c.values["URL"]).Replace(text)
}

// A piece of a command ends where the client must wait until the server asks for more.
type piece struct {
	text string
	wait bool
}

// literals matches the literals and line ends in a command: a file, a Go string, or \n.
var literals = regexp.MustCompile(`\{([a-z]+\.eml)\}|\{(\+?)("(?:[^"\\]|\\.)*")\}|\\n`)

// pieces returns the bytes of a command with its literals.
func pieces(text string) (list []piece, err error) {
	var now strings.Builder
	end := func(wait bool) {
		list = append(list, piece{now.String(), wait})
		now.Reset()
	}
	at := 0
	for _, m := range literals.FindAllStringSubmatchIndex(text, -1) {
		now.WriteString(text[at:m[0]])
		at = m[1]
		var content string
		switch {
		case m[2] >= 0:
			file, err := os.ReadFile(filepath.Join(differencesDir, text[m[2]:m[3]]))
			if err != nil {
				return nil, err
			}
			content = string(bytes.ReplaceAll(file, []byte("\n"), []byte("\r\n")))
		case m[6] >= 0:
			if content, err = strconv.Unquote(text[m[6]:m[7]]); err != nil {
				return nil, err
			}
		default:
			now.WriteString("\r\n")
			end(true)
			continue
		}
		plus := m[4] >= 0 && m[4] < m[5]
		if plus {
			fmt.Fprintf(&now, "{%d+}\r\n", len(content))
		} else {
			fmt.Fprintf(&now, "{%d}\r\n", len(content))
			end(true)
		}
		now.WriteString(content)
	}
	now.WriteString(text[at:] + "\r\n")
	end(false)
	return list, nil
}

// say sends a command and returns the responses to it. After IDLE the command DONE returns them.
func (c *talker) say(text string) ([]string, error) {
	c.Conn.SetDeadline(time.Now().Add(e2e.Soon))
	if text == "DONE" {
		if c.idle == "" { // IDLE was refused
			return nil, nil
		}
		tag := c.idle
		c.idle = ""
		if _, err := io.WriteString(c.Conn, "DONE\r\n"); err != nil {
			return nil, err
		}
		_, err := c.listen(tag, false)
		return c.takeHeard(), err
	}
	list, err := pieces(text)
	if err != nil {
		return nil, err
	}
	c.Tags++
	tag := "r" + strconv.Itoa(c.Tags)
	idle := strings.EqualFold(text, "IDLE")
	list[0].text = tag + " " + list[0].text
	for _, p := range list {
		if _, err := io.WriteString(c.Conn, p.text); err != nil {
			return c.takeHeard(), err
		}
		if more, err := c.listen(tag, p.wait || idle); err != nil || !more {
			return c.takeHeard(), err
		}
	}
	if idle {
		c.idle = tag
	}
	return nil, nil
}

func (c *talker) takeHeard() []string {
	list := c.heard
	c.heard = nil
	return list
}

// listen reads up to the tagged response. If request is set, it also ends at a
// continuation request, and returns true.
func (c *talker) listen(tag string, request bool) (more bool, err error) {
	for {
		line, err := c.Response()
		if err != nil {
			return false, err
		}
		if strings.HasPrefix(line, "+") {
			if request {
				return true, nil
			}
			continue
		}
		c.note(line)
		rest, tagged := strings.CutPrefix(line, tag+" ")
		c.heard = append(c.heard, rest)
		if tagged {
			return false, nil
		}
	}
}

// await reads the responses during IDLE until one contains text.
func (c *talker) await(text string) error {
	c.Conn.SetDeadline(time.Now().Add(e2e.Soon))
	for c.idle != "" {
		line, err := c.Response()
		if err != nil {
			return fmt.Errorf("waiting for %q: %w", text, err)
		}
		c.heard = append(c.heard, line)
		if strings.Contains(line, text) {
			break
		}
	}
	return nil
}

// noted matches the values that later commands may use.
var noted = regexp.MustCompile(`\[(UIDVALIDITY|HIGHESTMODSEQ) (\d+)\]|^\* GEN(URL)AUTH "?([^"]+)`)

func (c *talker) note(line string) {
	if m := noted.FindStringSubmatch(line); m != nil {
		c.values[m[1]+m[3]] = m[2] + m[4]
	}
}
