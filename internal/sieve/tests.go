package sieve

import (
	"cmp"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/format/message"
)

func (f *frame) test(n *node) bool {
	f.spend(n, 1)
	switch n.name {
	case "true", "false":
		return n.name == "true"
	case "not":
		return !f.test(n.tests[0])
	case "anyof":
		return slices.ContainsFunc(n.tests, f.test)
	case "allof":
		return !slices.ContainsFunc(n.tests, func(t *node) bool { return !f.test(t) })
	case "size":
		return n.has("over") && f.Size > n.args[0].number || n.has("under") && f.Size < n.args[0].number
	case "exists":
		return !slices.ContainsFunc(f.list(n, n.args[0]), func(name string) bool { return f.field(n, name) == nil })
	case "mailboxexists":
		return !slices.ContainsFunc(f.list(n, n.args[0]), func(name string) bool {
			f.spend(n, storeSteps)
			return !check(f.Host.MailboxExists(name))
		})
	case "duplicate":
		return f.duplicate(n)
	}
	keys := f.list(n, n.args[len(n.args)-1])
	var values []string
	switch n.name {
	case "header":
		for _, value := range f.fields(n) {
			values = append(values, message.DecodeHeader(value))
		}
	case "address":
		for _, value := range f.fields(n) {
			f.spend(n, len(value))
			for _, a := range message.ParseAddresses(value) {
				values = f.appendPart(values, n, string(a.Mailbox), string(a.Host))
			}
		}
	case "envelope":
		values = f.envelope(n)
	case "string":
		values = f.list(n, n.args[0])
		if n.has("count") {
			values = slices.DeleteFunc(values, func(s string) bool { return s == "" })
		}
	case "hasflag":
		for _, name := range n.args[0].strings {
			values = append(values, flagList(f.variable(name))...)
		}
		if !n.has("regex") {
			keys = strings.Fields(strings.Join(keys, " "))
		}
	case "date", "currentdate":
		values = f.date(n)
	case "body":
		values = f.body(n)
	}
	return f.match(n, values, keys)
}

func (f *frame) field(n *node, name string) []string {
	f.spend(n, 1+len(f.Header)/16)
	return message.FieldValues(f.Header, name)
}

// fields returns the values of the fields that a test names, or the one of its :index (RFC 5260 §6).
func (f *frame) fields(n *node) (values []string) {
	for _, name := range f.list(n, n.args[0]) {
		found := f.field(n, name)
		f.spend(n, len(strings.Join(found, "")))
		values = append(values, found...)
	}
	if n.has("last") {
		slices.Reverse(values)
	}
	if i := n.tags["index"].number; i > int64(len(values)) {
		return nil
	} else if i > 0 {
		return values[i-1 : i]
	}
	return values
}

func (f *frame) appendPart(values []string, n *node, local, domain string) []string {
	user, detail, at := local, "", strings.IndexAny(local, f.Delimiter)
	hasDetail := at >= 0
	if hasDetail {
		user, detail = local[:at], local[at+1:]
	}
	switch part := n.of("part"); {
	case part == "localpart":
		return append(values, local)
	case part == "user":
		return append(values, user)
	case part == "detail" && hasDetail:
		return append(values, detail)
	case part == "domain" && domain != "":
		return append(values, domain)
	case part == "" || part == "all":
		return append(values, strings.TrimSuffix(local+"@"+domain, "@"))
	}
	return values
}

func (f *frame) envelope(n *node) (values []string) {
	for _, name := range f.list(n, n.args[0]) {
		address, ok := map[string]string{"from": f.From, "to": f.To, "auth": f.User}[lower(name)]
		local, domain, _ := strings.CutLast(address, "@")
		if address != "" {
			values = f.appendPart(values, n, local, domain)
		} else if ok && !n.has("count") {
			values = append(values, "")
		}
	}
	return values
}

var dateLayouts = map[string]string{
	"year": "2006", "month": "01", "day": "02", "date": time.DateOnly, "hour": "15", "minute": "04", "second": "05",
	"time": time.TimeOnly, "iso8601": time.RFC3339, "std11": time.RFC1123Z, "zone": "-0700",
}

// date implements RFC 5260.
func (f *frame) date(n *node) []string {
	t := f.Now
	if n.name == "date" {
		values := f.fields(n)
		if len(values) == 0 {
			return nil
		}
		if t = message.ParseDate(values[0][strings.LastIndexByte(values[0], ';')+1:]); t.IsZero() {
			return nil
		}
	}
	if zone, err := time.Parse("-0700", f.tag(n, "zone")); err == nil {
		_, offset := zone.Zone()
		t = t.In(time.FixedZone("", offset))
	} else if !n.has("originalzone") {
		t = t.In(f.Now.Location())
	}
	part := lower(f.list(n, n.args[len(n.args)-2])[0])
	switch {
	case part == "weekday":
		return []string{strconv.Itoa(int(t.Weekday()))}
	case part == "julian":
		const unixEpoch = 40587
		day := time.Date(t.Year(), t.Month(), t.Day(), 0, 0, 0, 0, time.UTC)
		return []string{strconv.FormatInt(day.Unix()/86400+unixEpoch, 10)}
	case dateLayouts[part] != "":
		return []string{t.Format(dateLayouts[part])}
	}
	return nil
}

// maxBody is the amount of decoded text that the tests of a body see.
const maxBody = 4 << 20

// body implements RFC 5173. Scripts repeat the same selection, so the last one is kept.
func (f *frame) body(n *node) []string {
	kind, types := cmp.Or(n.of("body"), "text"), f.list(n, n.tags["content"])
	key := kind + " " + strings.Join(types, " ")
	if key == f.bodyKey {
		return f.bodyTexts
	}
	if f.tree == nil {
		p := message.NewParser(message.Limits{})
		check(io.Copy(p, io.NewSectionReader(f.Mail.Text, 0, f.Size)))
		f.tree = p.Finish()
	}
	f.bodyKey, f.bodyTexts = key, nil
	room := int64(maxBody)
	add := func(r io.Reader) {
		text := check(io.ReadAll(io.LimitReader(r, room)))
		room -= int64(len(text))
		f.spend(n, 100+len(text))
		f.bodyTexts = append(f.bodyTexts, string(text))
	}
	section := func(start, end int64) io.Reader { return io.NewSectionReader(f.Mail.Text, start, max(0, end-start)) }
	var walk func(p *message.Part)
	walk = func(p *message.Part) {
		f.spend(n, 1+len(types))
		wanted := slices.ContainsFunc(types, func(t string) bool {
			return t == "" || lower(t) == p.Type || lower(t) == p.Type+"/"+p.Subtype
		})
		switch {
		case kind == "text" && p.Type == "text":
			add(p.Readable(f.Mail.Text))
		case wanted && p.IsMultipart():
			add(section(p.BodyStart, p.Children[0].HeaderStart))
			add(section(p.Children[len(p.Children)-1].End, p.End))
		case wanted && p.IsMessage():
			add(section(p.BodyStart, p.Children[0].BodyStart))
		case wanted:
			add(p.Text(f.Mail.Text))
		}
		for _, child := range p.Children {
			walk(child)
		}
	}
	if root := &f.tree.Root; kind == "raw" {
		add(section(root.BodyStart, root.End))
	} else {
		walk(root)
	}
	return f.bodyTexts
}

// duplicate implements RFC 7352. The caller records Result.Seen only after the delivery has worked.
func (f *frame) duplicate(n *node) bool {
	id := f.tag(n, "uniqueid")
	if !n.has("uniqueid") {
		values := f.field(n, cmp.Or(f.tag(n, "header"), "message-id"))
		if values == nil {
			return false
		}
		id = message.DecodeHeader(values[0])
	}
	seen := Seen{Key: digest("duplicate", f.tag(n, "handle"), id), For: period(n, 12*time.Hour)}
	f.spend(n, storeSteps)
	known := seen.For > 0 && check(f.Host.Seen(seen.Key))
	if !known || n.has("last") {
		f.result.Seen = append(f.result.Seen, seen)
	}
	return known
}
