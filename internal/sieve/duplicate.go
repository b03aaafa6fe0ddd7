package sieve

import (
	"slices"
	"time"
)

const (
	defaultDuplicatePeriod = 12 * time.Hour
	maxSeen                = 32 // keys that one mail can record
)

// duplicate compiles the test of RFC 7352 §3.
func (c *compiler) duplicate(a *arguments) test {
	handle := a.tagString("handle")
	source := a.oneOf("header", "uniqueid")
	isUniqueID := source.tag == "uniqueid"
	argument := template{written: "message-id"}
	if source.tag != "" {
		argument = c.template(source.text())
	}
	period := defaultDuplicatePeriod
	seconds := a.oneOf("seconds")
	if seconds.tag != "" {
		period = limitedPeriod(seconds.number, time.Second)
	}
	renews := a.has("last")

	return func(r *run) bool {
		id := r.expand(argument)
		if !isUniqueID {
			id = r.firstValue(id)
		}
		// Mails that lack the field, or have an empty one, are no duplicates of each other.
		if period == 0 || id == "" && !isUniqueID {
			return false
		}
		name := r.expand(handle)
		r.spend(100 + (len(name)+len(id))/decodeBytes)
		key := seenKey("duplicate", name, id)
		known := r.ask(question{kind: askSeen, subject: key})
		if !known || renews {
			r.remember(Seen{Key: key, For: period})
		}
		return known
	}
}

// firstValue returns the decoded value of the mail's first field with a name, or "".
func (r *run) firstValue(name string) string {
	fields := r.mailHeader()[lower(name)]
	if len(fields) == 0 {
		return ""
	}
	return r.decodedValue(fields[0])[0].text
}

func (r *run) remember(seen Seen) {
	list := r.result.Seen
	i := slices.IndexFunc(list, func(old Seen) bool { return old.Key == seen.Key })
	switch {
	case i >= 0:
		list[i].For = max(list[i].For, seen.For)
	case len(list) == maxSeen:
		r.fail("duplicate tracks more than %d identifiers of one mail", maxSeen)
	default:
		r.result.Seen = append(list, seen)
	}
}
