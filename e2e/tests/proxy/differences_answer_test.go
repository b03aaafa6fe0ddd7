//go:build unix

package proxy

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/starling-mail/starling/e2e"
)

// facts returns the facts in the answer to one command, sorted. Two servers may word the same fact
// differently: in another order, as another kind of string, or in several responses. Facts that
// differ between any two accounts, such as UIDVALIDITY, lack their value.
func (a *account) facts(answer []string) []string {
	all := map[string]bool{}
	var expunged removals
	for _, r := range answer {
		r = strings.ReplaceAll(r, a.user, "USER")
		data, untagged := strings.CutPrefix(r, "* ")
		if untagged {
			if number, ok := strings.CutSuffix(data, " EXPUNGE"); ok {
				n, _ := strconv.Atoi(number)
				expunged.remove(n)
				continue
			}
			r = data
			for _, last := range []string{" EXISTS", " RECENT"} { // only the last count matters
				if strings.HasSuffix(r, last) {
					maps.DeleteFunc(all, func(f string, _ bool) bool { return strings.HasSuffix(f, last) })
				}
			}
			if word, _, _ := strings.Cut(r, " "); word == "OK" && !strings.HasPrefix(r, "OK [") {
				continue // a text for people
			}
		}
		for _, f := range a.factsOf(r) {
			if f != "OK" || !untagged { // the code of an untagged OK is a fact of its own
				all[f] = true
			}
		}
	}
	for _, n := range expunged {
		all[fmt.Sprint("EXPUNGE of message ", n)] = true
	}
	return slices.Sorted(maps.Keys(all))
}

// removals are the numbers, before the command, of the messages that the command has removed.
type removals []int

// remove adds the message with the number n after the removals so far.
func (s *removals) remove(n int) {
	for _, gone := range *s {
		if gone <= n {
			n++
		}
	}
	*s = append(*s, n)
	slices.Sort(*s)
}

// timing matches the duration at the end of Dovecot's and Cyrus's texts.
var timing = regexp.MustCompile(` \(\d+\.\d+( \+ \d+\.\d+)* secs?\)`)

// factsOf returns the facts in one response.
func (a *account) factsOf(r string) []string {
	kind, rest, _ := strings.Cut(r, " ")
	switch kind {
	case "OK", "NO", "BAD", "BYE", "PREAUTH":
		return statusFacts(kind, rest)
	case "CAPABILITY", "ENABLED":
		return each(kind, strings.Fields(rest))
	}
	if number, data, ok := strings.Cut(r, " FETCH ("); ok && !strings.ContainsAny(number, " (") {
		return fetchFacts(number, "* "+number+" FETCH ("+data)
	}
	v := parseValues(r)
	if len(v) < 2 {
		return []string{r}
	}
	if i := slices.IndexFunc(v[1].list, func(x value) bool { return x.text == "name" }); kind == "ID" && i >= 0 {
		return []string{"ID (" + v[1].list[i:i+2].String() + ")"} // the other fields change with each build of a server
	}
	a.unify(v)
	if kind == "LIST" || kind == "LSUB" {
		facts := []string{kind + " " + v[2:].String()}
		for _, attribute := range v[1].list {
			facts = append(facts, kind+" "+v[3].String()+" "+attribute.text)
		}
		return facts
	}
	return []string{secret.ReplaceAllString(v.String(), ":...")}
}

// secret matches the random end of a URL with access rights (RFC 4467).
var secret = regexp.MustCompile(`:[0-9a-f]{32,}`)

// extra matches facts that Starling may add to an answer, since clients can ignore them: further
// capabilities and response codes, and whether a mailbox has children.
var extra = regexp.MustCompile(`^(CAPABILITY .*|OK \[(HIGHESTMODSEQ .*|NOMODSEQ|CLOSED)\]|NO \[[A-Z]+\]|LIST .* \\Has(No)?Children)$`)

// each returns a fact for every word.
func each(kind string, words []string) (facts []string) {
	for _, w := range words {
		facts = append(facts, kind+" "+w)
	}
	return facts
}

// statusFacts returns the facts in a status response. The text of OK and BAD is for people, but the
// text of NO says why a valid command was refused.
func statusFacts(kind, rest string) []string {
	code, text := "", rest
	if strings.HasPrefix(rest, "[") {
		code, text, _ = strings.Cut(rest[1:], "]")
		text = strings.TrimPrefix(text, " ")
	}
	v := parseValues(code)
	var facts []string
	switch name := v.name(0); name {
	case "CAPABILITY":
		facts, code = each(name, strings.Fields(code)[1:]), ""
	case "UIDVALIDITY", "HIGHESTMODSEQ", "APPENDUID", "COPYUID", "MAILBOXID":
		v[1] = value{text: "..."}
		code = v.String()
	case "PERMANENTFLAGS":
		v[1].sort()
		code = v.String()
	}
	if text == "Error in IMAP command received by server." { // Courier refuses unknown commands with NO
		return []string{"BAD"}
	}
	if kind == "BAD" {
		return []string{kind}
	}
	if code != "" {
		facts = append(facts, kind+" ["+code+"]")
	}
	if kind == "NO" {
		kind += ": " + timing.ReplaceAllString(text, "")
	}
	return append(facts, kind)
}

// fetchFacts returns a fact for each item.
func fetchFacts(number, r string) []string {
	items, err := e2e.Fetched(r)
	if err != nil {
		return []string{r}
	}
	var facts []string
	for name, text := range items {
		switch name {
		case "FLAGS":
			facts = append(facts, each("FETCH "+number, strings.Fields(strings.Trim(text, "()")))...)
			text = "..."
		case "MODSEQ", "EMAILID", "THREADID", "SAVEDATE":
			text = "..."
		case "INTERNALDATE":
			text = strings.Replace(text, `s" `, `s"0`, 1) // the first digit of the day
			if strings.Contains(text, time.Now().UTC().Format("-Jan-2006")) || strings.Contains(text, time.Now().Format("-Jan-2006")) {
				text = "now"
			}
		}
		facts = append(facts, "FETCH "+number+" "+strings.ReplaceAll(name, `"`, "")+" "+text)
	}
	return facts
}

// unify removes the differences that do not matter between two responses other than status and
// FETCH. v begins with the name of the response.
func (a *account) unify(v values) {
	name := 1 // index of a mailbox name
	switch v.name(0) {
	case "FLAGS":
		v[1].sort()
		return
	case "SEARCH":
		slices.SortFunc(v[1:], func(a, b value) int { return strings.Compare(a.String(), b.String()) })
		v.hide("MODSEQ")
		return
	case "ESEARCH":
		v[1:].hide("TAG", "UIDVALIDITY", "MODSEQ")
		items := v[1:]
		if len(items) > 0 && items[0].isList {
			items = items[1:]
		}
		if items.name(0) == "UID" {
			items = items[1:]
		}
		items.sortPairs()
		return
	case "NAMESPACE":
		for _, class := range v[1:] {
			for _, space := range class.list {
				a.rename(&space.list[0])
				space.list[1].text = "/"
			}
		}
		return
	case "LIST", "LSUB", "XLIST":
		if len(v) < 4 {
			return
		}
		v[1].list = slices.DeleteFunc(v[1].list, isMark)
		v[1].sort()
		if v[2].text == a.separator {
			v[2].text = "/"
		}
		name = 3
	case "STATUS":
		if len(v) > 2 {
			v[2].list.hide("UIDVALIDITY", "HIGHESTMODSEQ", "MAILBOXID")
			v[2].list.sortPairs()
		}
	case "ACL", "MYRIGHTS", "LISTRIGHTS", "METADATA", "QUOTAROOT":
	default:
		return
	}
	a.rename(&v[name])
}

// isMark reports whether an attribute is \Marked or \Unmarked. Servers derive these from the times of
// files, so they differ between two runs.
func isMark(attribute value) bool {
	return strings.EqualFold(attribute.text, `\Marked`) || strings.EqualFold(attribute.text, `\Unmarked`)
}

// rename writes a mailbox name with "/" between its levels.
func (a *account) rename(name *value) {
	if strings.EqualFold(name.text, "INBOX") {
		name.text = "INBOX"
	}
	name.text = strings.ReplaceAll(name.text, a.separator, "/")
}
