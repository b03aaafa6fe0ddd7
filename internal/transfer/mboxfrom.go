package transfer

import (
	"bytes"
	"strings"
	"time"
)

// fromPrefix begins the From line, which is the line before each message.
const fromPrefix = "From "

// A fromLine is a line that begins with "From ". It may separate two messages, or be part of a
// message's text.
type fromLine struct {
	date  time.Time // zero if there is none, in an unknown format, or the same for all messages
	dated bool      // has a date, or at least a time of day (the date may be in another language)
	// sender means that the line looks like a separator and not like a sentence: the first word is
	// an address or "-", or there is at most one word.
	sender bool
	// mozilla means that the line names no sender, like the From lines of Thunderbird.
	mozilla bool
}

func parseFromLine(line []byte) fromLine {
	fields := strings.Fields(string(line[len(fromPrefix):]))
	var f fromLine
	f.date, f.dated = fromDate(fields)
	if isConstantDate(f.date) {
		f.date = time.Time{}
	}
	f.mozilla = len(fields) == 0 || fields[0] == "-"
	f.sender = f.mozilla || len(fields) < 2 || strings.Contains(fields[0], "@")
	return f
}

// isConstantDate reports whether a program writes this date before all messages: public-inbox the
// beginning of Unix time, and git a day in 2001.
func isConstantDate(date time.Time) bool {
	return date.Year() <= 1970 || date.Format(time.DateTime) == "2001-09-17 00:00:00"
}

// fromLayouts lists the formats of dates in From lines: the one of asctime, and variants that some
// programs write.
var fromLayouts = [...]string{
	"Jan 2 15:04:05 2006",
	"Jan 2 15:04 2006",
	"2 Jan 2006 15:04:05",
	"2 Jan 2006 15:04",
}

// zones lists the names of time zones in RFC 5322 §4.3. Like Dovecot, fromDate ignores other names.
var zones = map[string]string{
	"UT": "+0000", "UTC": "+0000", "GMT": "+0000", "Z": "+0000", "EST": "-0500", "EDT": "-0400", "CST": "-0600",
	"CDT": "-0500", "MST": "-0700", "MDT": "-0600", "PST": "-0800", "PDT": "-0700",
}

// fromDate finds the date in a From line. The date follows a weekday. A time zone may be before or
// after the year. Any text may follow the date. Without a time zone, the date is in local time, as
// mail programs write it. ok is false if the line has neither a date nor a time of day.
func fromDate(fields []string) (date time.Time, ok bool) {
	for i, f := range fields {
		ok = ok || hasLayout(f, time.TimeOnly)
		if !hasLayout(strings.TrimSuffix(f, ","), "Mon") {
			continue
		}
		// The next 6 words contain the month, the day, the time, the year, and perhaps time zones.
		// The order differs.
		var words []string
		zone := ""
		for _, w := range fields[i+1 : min(i+7, len(fields))] {
			switch {
			case isOffset(w):
				zone = w
			case zones[strings.ToUpper(w)] != "":
				zone = zones[strings.ToUpper(w)]
			case len(words) < 4 && (len(words) == 0 || w[0] >= '0' && w[0] <= '9' || hasLayout(w, "Jan")):
				words = append(words, w)
			}
		}
		text := strings.Join(words, " ")
		for _, layout := range fromLayouts {
			if zone != "" {
				if date, err := time.Parse(layout+" -0700", text+" "+zone); err == nil {
					return date, true
				}
			} else if date, err := time.ParseInLocation(layout, text, time.Local); err == nil {
				return date, true
			}
		}
	}
	return time.Time{}, ok
}

func isOffset(s string) bool {
	return len(s) == 5 && (s[0] == '+' || s[0] == '-') && strings.Trim(s[1:], "0123456789") == ""
}

// An ahead describes the text after a From line.
type ahead struct {
	fields int  // number of header fields, at most 2
	empty  bool // an empty line or the end comes first, without any field
}

// lookAhead examines the text after a From line. Unless atEOF is set, the last line may be
// incomplete, and counts as a header field.
func lookAhead(text []byte, atEOF bool) (a ahead) {
	for a.fields < 2 {
		line, rest, ended := bytes.Cut(text, []byte("\n"))
		line = bytes.TrimRight(line, "\r")
		cutOff := !ended && !atEOF
		switch {
		case len(line) == 0 && cutOff:
			a.fields = 2
			return a
		case len(line) == 0:
			a.empty = a.fields == 0
			return a
		case line[0] == ' ' || line[0] == '\t': // the continuation of a field, or a stray line before the first field
		case bytes.HasPrefix(line, []byte(">"+fromPrefix)): // in messages received by UUCP
		case isField(line) || cutOff:
			a.fields++
		default:
			return a
		}
		text = rest
	}
	return a
}

// isField reports whether a line begins with the name of a header field (RFC 5322 §2.2).
func isField(line []byte) bool {
	name, _, ok := bytes.Cut(line, []byte(":"))
	name = bytes.TrimRight(name, " \t")
	return ok && len(name) > 0 && !bytes.ContainsFunc(name, func(r rune) bool { return r <= ' ' || r >= 0x7f })
}

// A verdict is the meaning of a From line in an mbox file.
type verdict int

const (
	isText verdict = iota
	isSeparator
	isDoubtful // treated as text, though some mail programs would begin a message here
)

// judge decides whether a From line separates two messages. Mail programs have different rules.
// Python's module mailbox accepts every From line, Dovecot requires a date, and Thunderbird
// requires two header fields after the line. If a From line is only quoted in a message, more text
// usually follows, and no header fields.
func (f fromLine) judge(next ahead, afterEmpty bool) verdict {
	switch {
	case f.dated && (next.fields > 0 || next.empty && afterEmpty):
		return isSeparator
	case f.dated:
		return isDoubtful
	case f.sender && (next.fields > 1 || next.fields == 1 && afterEmpty):
		return isSeparator
	case next.fields > 1 && afterEmpty:
		return isDoubtful
	}
	return isText
}

// hasLayout reports whether s is a time, or a part of one, in the given layout.
func hasLayout(s, layout string) bool {
	_, err := time.Parse(layout, s)
	return err == nil
}
