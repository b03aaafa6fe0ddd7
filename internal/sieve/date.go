package sieve

import (
	"strconv"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/format/message"
)

// dateSteps is the cost of converting and formatting a time.
const dateSteps = 100

const zoneLayout = "-0700"

var dateLayouts = map[string]string{
	"year": "2006", "month": "01", "day": "02", "date": time.DateOnly,
	"hour": "15", "minute": "04", "second": "05", "time": time.TimeOnly,
	"iso8601": time.RFC3339, "std11": time.RFC1123Z, "zone": zoneLayout,
}

// A dateTest has the arguments that date and currentdate share (RFC 5260).
type dateTest struct {
	matcher      *matcher
	zone         template
	originalZone bool
	part         template
}

// date compiles the test of RFC 5260 §4.
func (c *compiler) date(a *arguments) test {
	zone := a.oneOf("zone", "originalzone")
	d := &dateTest{zone: c.template(zone.text()), originalZone: zone.tag == "originalzone"}
	d.matcher = a.matcher()
	s := a.selector()
	s.names = a.fieldNames(stringArgument)
	d.part = a.string("date part")
	a.keys(d.matcher)
	return func(r *run) bool {
		fields := s.fields(r, r.mailHeader())
		if len(fields) == 0 {
			return d.matcher.test(r, nil)
		}
		text := fields[0].raw
		r.spend(len(text))
		afterSemicolon := strings.LastIndexByte(text, ';') + 1 // the place of the date in Received
		return d.test(r, message.ParseDate(text[afterSemicolon:]))
	}
}

// currentDate compiles the test of RFC 5260 §5.
func (c *compiler) currentDate(a *arguments) test {
	d := &dateTest{zone: a.tagString("zone")}
	d.matcher = a.matcher()
	d.part = a.string("date part")
	a.keys(d.matcher)
	return func(r *run) bool { return d.test(r, r.mail.Now) }
}

// test compares a time. The zero time and an unknown date part give no value.
func (d *dateTest) test(r *run, t time.Time) bool {
	r.spend(dateSteps)
	text := datePart(t.In(d.location(r, t)), lower(r.expand(d.part)))
	if t.IsZero() || text == "" {
		return d.matcher.test(r, nil)
	}
	return d.matcher.testOne(r, text)
}

// location returns the time zone for t. An invalid :zone means the local one, as in Pigeonhole.
func (d *dateTest) location(r *run, t time.Time) *time.Location {
	if d.originalZone {
		return t.Location()
	}
	parsed, err := time.Parse(zoneLayout, r.expand(d.zone))
	if err != nil {
		return r.mail.Now.Location()
	}
	_, offset := parsed.Zone()
	return time.FixedZone("", offset)
}

// datePart returns a part of RFC 5260 §4.2, or "" if its name is unknown.
func datePart(t time.Time, name string) string {
	switch name {
	case "weekday":
		return strconv.Itoa(int(t.Weekday()))
	case "julian":
		const unixEpoch = 40587 // as a Modified Julian Day
		const secondsPerDay = 24 * 60 * 60
		midnight := time.Date(t.Year(), t.Month(), t.Day(), 0, 0, 0, 0, time.UTC)
		return strconv.FormatInt(unixEpoch+midnight.Unix()/secondsPerDay, 10)
	}
	return t.Format(dateLayouts[name])
}
