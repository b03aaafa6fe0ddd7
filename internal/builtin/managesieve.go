package builtin

import (
	"io"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/starling-mail/starling/internal/filters"
	"github.com/starling-mail/starling/internal/sieve"
	"github.com/starling-mail/starling/mailbox"
)

const maxScript = filters.MaxScript

var sieveWord = regexp.MustCompile(`^ *(?:"((?:[^"\\]|\\.)*)"|\{(\d{1,9})\+?\}$|([^ "{]+))`)

// words reads a command (RFC 5804 §4).
func (s *session) words() (words []string, ok bool) {
	line, ok := s.line()
	for ok && strings.TrimSpace(line) != "" {
		m := sieveWord.FindStringSubmatch(line)
		if m == nil || len(words) > 3 {
			return nil, false
		}
		word := strings.NewReplacer(`\"`, `"`, `\\`, `\`).Replace(m[1]) + m[3]
		line = line[len(m[0]):]
		if size, err := strconv.Atoi(m[2]); err == nil {
			literal, _ := io.ReadAll(io.LimitReader(s.r, int64(min(size, maxScript+1))))
			_, _ = s.r.Discard(size - len(literal))
			word = string(literal)
			line, ok = s.line()
		}
		words = append(words, word)
	}
	return words, ok
}

func quote(s string) string {
	return `"` + strings.NewReplacer(`"`, `\"`, `\`, `\\`, "\r", " ", "\n", " ").Replace(s) + `"`
}

func (s *session) capabilities() {
	s.say(`"IMPLEMENTATION" "Starling"` + "\r\n" + `"SASL" "PLAIN"` + "\r\n" + `"VERSION" "1.0"`)
	s.say(`"SIEVE" %s`, quote(strings.Join(sieve.Extensions, " ")))
}

func (s *session) serveSieve() {
	for words, ok := s.words(); ok; words, ok = s.words() {
		if len(words) == 0 {
			continue
		}
		name := strings.ToUpper(words[0])
		s.say("%s", s.sieveCommand(name, words[1:]))
		if name == "LOGOUT" {
			return
		}
	}
}

var sieveArguments = map[string]int{
	"LISTSCRIPTS": 0, "GETSCRIPT": 1, "SETACTIVE": 1, "DELETESCRIPT": 1, "CHECKSCRIPT": 1, "PUTSCRIPT": 2, "RENAMESCRIPT": 2, "HAVESPACE": 2,
}

// sieveCommand returns the last line of the response.
func (s *session) sieveCommand(name string, args []string) string {
	switch count, known := sieveArguments[name]; {
	case name == "CAPABILITY":
		s.capabilities()
		return "OK"
	case name == "NOOP" && len(args) == 1:
		return "OK (TAG " + quote(args[0]) + ")"
	case name == "NOOP" || name == "LOGOUT" || name == "AUTHENTICATE":
		return "OK"
	case !known || count != len(args):
		return `NO "Invalid command"`
	}
	set, err := filters.Load(s.ctx, s.store, s.account)
	if err != nil {
		return `NO (TRYLATER) "The store is unavailable"`
	}
	args = append(args, "", "")
	text, exists := set.Scripts[args[0]]
	_, taken := set.Scripts[args[1]]
	var changes []mailbox.Annotation
	switch {
	case name == "LISTSCRIPTS":
		for _, script := range slices.Sorted(maps.Keys(set.Scripts)) {
			s.say("%s%s", quote(script), map[bool]string{true: " ACTIVE"}[script == set.Active])
		}
	case name == "HAVESPACE":
		if size, err := strconv.Atoi(args[1]); err != nil || size > maxScript {
			return `NO (QUOTA/MAXSIZE) "The script is too large"`
		}
	case name == "PUTSCRIPT" && !filters.ValidName(args[0]), name == "RENAMESCRIPT" && !filters.ValidName(args[1]):
		return `NO "Invalid name"`
	case name == "PUTSCRIPT" || name == "CHECKSCRIPT":
		text = args[sieveArguments[name]-1]
		if len(text) > maxScript {
			return `NO (QUOTA/MAXSIZE) "The script is too large"`
		}
		if err := filters.Check(text, s.Sends); err != nil {
			return "NO " + quote(err.Error())
		}
		if name == "PUTSCRIPT" {
			changes = append(changes, filters.Put(args[0], append([]byte{}, text...)))
		}
	case name == "SETACTIVE" && (exists || args[0] == ""):
		changes = append(changes, filters.Activate(args[0]))
	case !exists:
		return `NO (NONEXISTENT) "There is no such script"`
	case name == "GETSCRIPT":
		s.say("{%d}\r\n%s", len(text), text)
	case name == "DELETESCRIPT" && args[0] == set.Active:
		return `NO (ACTIVE) "The script is active"`
	case name == "DELETESCRIPT":
		changes = append(changes, filters.Put(args[0], nil))
	case taken:
		return `NO (ALREADYEXISTS) "The name is taken"`
	default: // RENAMESCRIPT
		changes = append(changes, filters.Put(args[0], nil), filters.Put(args[1], append([]byte{}, text...)))
		if args[0] == set.Active {
			changes = append(changes, filters.Activate(args[1]))
		}
	}
	if changes != nil && !s.Valid() {
		return `NO (TRYLATER) "Log in again"`
	}
	if changes != nil {
		err = s.store.Annotate(s.ctx, s.account, changes)
	}
	if changes != nil && err == nil {
		now, _ := filters.Load(s.ctx, s.store, s.account)
		s.Log.Info().Str("command", name).Str("script", args[0]).Strs("redirects", now.Redirects()).Msg("sieve scripts changed")
	}
	if mailbox.KindOf(err) == mailbox.Limit {
		return `NO (QUOTA) "The scripts take too much space"`
	} else if err != nil {
		return `NO (TRYLATER) "The store is unavailable"`
	}
	return "OK"
}
