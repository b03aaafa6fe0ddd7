package sieve

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/starling-mail/starling/internal/format/message"
)

const (
	maxSteps     = 50_000_000 // a step takes about 10 ns
	storeSteps   = maxSteps / 300
	maxValue     = 4096
	maxVariables = 255
	maxActions   = 32
	maxRedirects = 4
	maxIncludes  = 10 // levels
)

type run struct {
	Mail
	result    Result
	cancelled bool // the implicit keep
	stopped   bool
	steps     int
	flags     string
	globals   map[string]string
	included  []string
	tree      *message.Message
	bodyKey   string
	bodyTexts []string
}

// A frame is the run of one script, which may be included.
type frame struct {
	*run
	script    *Script
	callers   []string
	variables map[string]string
	imported  []string
	groups    []string
}

func check[T any](value T, err error) T {
	if err != nil {
		panic(hostError{err})
	}
	return value
}

// Run returns the actions for a mail. After an *Error, the caller keeps the mail.
func (s *Script) Run(m Mail) (_ Result, err error) {
	defer catch(&err)
	r := &run{Mail: m, globals: map[string]string{}}
	f := &frame{run: r, script: s, variables: map[string]string{}}
	f.block(s.commands)
	if !r.cancelled {
		f.store(&node{}, Copy{})
	}
	return r.result, nil
}

func (r *run) spend(n *node, steps int) {
	if r.steps += steps; r.steps > maxSteps {
		fail(n.line, "the script takes too much work")
	}
}

// block reports whether the script goes on.
func (f *frame) block(list []*node) bool {
	taken := false
	for _, n := range list {
		f.spend(n, 10)
		switch n.name {
		case "if", "elsif", "else":
			if taken = taken && n.name != "if"; !taken && (n.name == "else" || f.test(n.tests[0])) {
				if taken = true; !f.block(n.block) {
					return false
				}
			}
		case "return":
			return false
		default:
			if f.command(n); f.stopped {
				return false
			}
		}
	}
	return true
}

func (f *frame) command(n *node) {
	r := &f.result
	var last []string
	if len(n.args) > 0 {
		last = f.list(n, n.args[len(n.args)-1])
	}
	switch n.name {
	case "stop":
		f.stopped = true
	case "keep":
		f.store(n, Copy{})
	case "fileinto":
		f.store(n, Copy{Mailbox: last[0], Written: n.args[0].strings[0], Use: f.tag(n, "specialuse"), Create: n.has("create")})
	case "redirect":
		if to := addressOf(n, last[0]); !slices.Contains(r.Redirects, to) {
			r.Redirects = append(r.Redirects, to)
		}
	case "reject", "ereject":
		if r.Rejection != nil {
			fail(n.line, "the mail is rejected twice")
		}
		r.Rejection = &last[0]
	case "vacation":
		f.vacation(n, last[0])
	case "set":
		f.set(n, n.args[0].strings[0], modified(n, last[0]))
	case "setflag", "addflag", "removeflag":
		f.changeFlags(n, flagList(strings.Join(last, " ")))
	case "global":
		f.imported = append(f.imported, strings.Fields(lower(strings.Join(last, " ")))...)
	case "include":
		f.include(n, n.args[0].strings[0])
	}
	if slices.Contains([]string{"keep", "fileinto", "redirect", "discard", "reject", "ereject"}, n.name) && !n.has("copy") {
		f.cancelled = true
	}
	if len(r.Redirects) > maxRedirects || len(r.Copies) > maxActions {
		fail(n.line, "too many actions")
	}
	if r.Rejection != nil && (r.Copies != nil || r.Redirects != nil || r.Vacation != nil) {
		fail(n.line, "a rejected mail cannot be delivered or answered")
	}
}

// store adds a copy. The last action for a mailbox decides its flags (RFC 5232 §3).
func (f *frame) store(n *node, c Copy) {
	c.Flags = flagList(f.flags)
	if n.has("flags") {
		c.Flags = flagList(strings.Join(f.list(n, n.tags["flags"]), " "))
	}
	name := func(c Copy) string {
		if c.Mailbox == "" || upper(c.Mailbox) == "INBOX" {
			return "INBOX"
		}
		return c.Mailbox
	}
	f.result.Copies = append(slices.DeleteFunc(f.result.Copies, func(old Copy) bool {
		same := name(old) == name(c)
		c.Create = c.Create || same && old.Create
		return same
	}), c)
}

func digest(parts ...string) string {
	return fmt.Sprintf("%.16x", sha256.Sum256(fmt.Appendf(nil, "%q", parts)))
}

func period(n *node, fallback time.Duration) time.Duration {
	const longest = 90 // days
	switch n.of("period") {
	case "days":
		return time.Duration(min(max(n.tags["days"].number, 1), longest)) * 24 * time.Hour
	case "seconds":
		return time.Duration(min(n.tags["seconds"].number, longest*86400)) * time.Second
	}
	return fallback
}

func (f *frame) vacation(n *node, text string) {
	if f.result.Vacation != nil {
		fail(n.line, "vacation is used twice")
	}
	handle := cmp.Or(f.tag(n, "handle"), digest(n.text("subject"), n.text("from"), n.args[0].strings[0]))
	f.result.Vacation = &Vacation{
		Key: digest("vacation", handle, lower(f.From)), For: period(n, 7*24*time.Hour),
		Subject: f.tag(n, "subject"), From: f.tag(n, "from"), Text: text,
		Addresses: f.list(n, n.tags["addresses"]), MIME: n.has("mime"),
	}
}

// include implements RFC 6609.
func (f *frame) include(n *node, name string) {
	id := fmt.Sprint(n.has("global"), " ", name)
	if n.has("once") && slices.Contains(f.included, id) {
		return
	}
	if slices.Contains(f.callers, id) || len(f.callers) == maxIncludes {
		fail(n.line, "%q is included too deeply", name)
	}
	f.spend(n, storeSteps)
	s := check(f.Host.Script(name, n.has("global")))
	if s == nil && !n.has("optional") {
		fail(n.line, "there is no script %q", name)
	}
	if s != nil {
		f.included = append(f.included, id)
		(&frame{run: f.run, script: s, callers: append(slices.Clip(f.callers), id), variables: map[string]string{}}).block(s.commands)
	}
}

// scope returns the place of a variable.
func (f *frame) scope(name string) (map[string]string, string) {
	name, global := strings.CutPrefix(lower(name), "global.")
	if global || slices.Contains(f.imported, name) {
		return f.globals, name
	}
	return f.variables, name
}

// variable returns the value of a variable. The one without a name has the flags.
func (f *frame) variable(name string) string {
	if name == "" {
		return f.flags
	}
	if i, err := strconv.Atoi(name); err == nil && 0 <= i && i < len(f.groups) {
		return f.groups[i]
	}
	scope, name := f.scope(name)
	return scope[name]
}

func clip(s string) string {
	if len(s) > maxValue {
		return strings.ToValidUTF8(s[:maxValue], "")
	}
	return s
}

func (f *frame) set(n *node, name, value string) {
	if name == "" {
		f.flags = clip(value)
		return
	}
	scope, name := f.scope(name)
	if scope[name] = clip(value); len(scope) > maxVariables {
		fail(n.line, "too many variables")
	}
}

// list returns strings with the values of their variables.
func (f *frame) list(n *node, a arg) []string {
	list := slices.Clone(a.strings)
	for i, s := range list {
		if f.spend(n, 1+len(s)); f.script.required["variables"] && strings.Contains(s, "${") {
			list[i] = reference.ReplaceAllStringFunc(s, func(found string) string {
				value := f.variable(found[2 : len(found)-1])
				f.spend(n, 50+4*len(value))
				return value
			})
		}
	}
	return list
}

func (f *frame) tag(n *node, name string) string { return strings.Join(f.list(n, n.tags[name]), "") }

// modified applies the modifiers of set (RFC 5229 §4.1).
func modified(n *node, s string) string {
	change := map[string]func(string) string{"lower": lower, "upper": upper, "lowerfirst": lower, "upperfirst": upper}
	if all := change[n.of("case")]; all != nil {
		s = all(s)
	}
	if first := change[n.of("first")]; first != nil && s != "" {
		s = first(s[:1]) + s[1:]
	}
	if n.has("quotewildcard") {
		s = strings.NewReplacer(`\`, `\\`, `*`, `\*`, `?`, `\?`).Replace(s)
	}
	if n.has("length") {
		s = strconv.Itoa(utf8.RuneCountInString(s))
	}
	return s
}

// flagList splits flags, and leaves out repeated and invalid ones (RFC 5232 §2).
func flagList(s string) (list []string) {
	system := []string{`\answered`, `\flagged`, `\deleted`, `\seen`, `\draft`}
	invalid := func(r rune) bool { return r <= ' ' || r > '~' || strings.ContainsRune(`(){%*"\]`, r) }
	have := map[string]bool{}
	for flag := range strings.FieldsSeq(s) {
		if name := lower(flag); !have[name] && (slices.Contains(system, name) || !strings.ContainsFunc(flag, invalid)) {
			have[name], list = true, append(list, flag)
		}
	}
	return list
}

func (f *frame) changeFlags(n *node, flags []string) {
	name := n.args[0].strings[0]
	old := f.variable(name)
	f.spend(n, len(old)*(10+len(flags)))
	switch n.name {
	case "addflag":
		flags = flagList(old + " " + strings.Join(flags, " "))
	case "removeflag":
		remove := flags
		flags = slices.DeleteFunc(flagList(old), func(have string) bool {
			return slices.ContainsFunc(remove, func(r string) bool { return strings.EqualFold(r, have) })
		})
	}
	f.set(n, name, strings.Join(flags, " "))
}
