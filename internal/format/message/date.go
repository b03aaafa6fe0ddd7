package message

import (
	"strconv"
	"strings"
	"time"
)

// Limits of valid dates: years 1900 (RFC 5322 §3.3) to 9999, and time zones of less than a day.
const (
	minUnix = -2208988800
	maxUnix = 253402300799
	maxZone = 24 * 60 * 60
)

// zone returns the time zone that is offset seconds east of UTC.
func zone(offset int) *time.Location {
	if offset == 0 {
		return time.UTC
	}
	return time.FixedZone("", offset)
}

// parseDate reads the date of a Date field (RFC 5322 §3.3 and §4.3) or in the format of asctime.
// Its pieces may be in any order. A missing time is midnight, a missing zone UTC. Without a valid
// day, the result is the zero time.
func parseDate(s string) time.Time {
	var day, year, offset, sec int
	var month time.Month
	rest := s
	for rest != "" {
		var word string
		word, rest = dateWord(rest)
		if word == "" {
			continue
		}
		switch c := word[0]; {
		case c == '+' || c == '-':
			offset = numericZone(word)
		case strings.Contains(word, ":"):
			sec = clock(word)
		case '0' <= c && c <= '9':
			n, err := strconv.Atoi(word)
			switch {
			case err != nil:
			case month == 0 && len(word) <= 2 && (year != 0 || day != 0): // 2020-01-31 or 31-1-2020
				month = time.Month(min(n, 13))
			case day == 0 && len(word) <= 2:
				day = n
			case year == 0:
				year = n
				if len(word) == 2 && n < 50 { // RFC 5322 §4.3
					year += 2000
				} else if len(word) <= 3 {
					year += 1900
				}
			}
		default:
			if m := monthNamed(word); m != 0 && month == 0 {
				month = m
			} else if hours, ok := zoneHours[strings.ToUpper(word)]; ok {
				offset = hours * 3600
			}
		}
	}
	if day < 1 || day > 31 || month < 1 || month > 12 || year < 1900 || year > 9999 || sec < 0 {
		return time.Time{}
	}
	t := time.Date(year, month, day, 0, 0, sec, 0, time.UTC).Add(-time.Duration(offset) * time.Second)
	if t.Unix() < minUnix || t.Unix() > maxUnix {
		return time.Time{}
	}
	return t.In(zone(offset))
}

// dateWord cuts the first word off s and skips comments. A date like 2-Jan-2006 is three words.
func dateWord(s string) (word, rest string) {
	s = strings.TrimLeft(s, " \t,")
	if s == "" {
		return "", ""
	}
	if s[0] == '(' {
		_, after, _ := strings.Cut(s, ")")
		return "", after
	}
	end := 1
	for end < len(s) && !strings.ContainsRune(" \t,(+", rune(s[end])) && (s[end] != '-' || !isAlnum(s[end-1])) {
		if s[end] == 'T' && isDigit(s[end-1]) && end+1 < len(s) && isDigit(s[end+1]) { // 2020-01-31T10:00
			return s[:end], s[end+1:]
		}
		end++
	}
	if end < len(s) && s[end] == '-' && end+1 < len(s) && !strings.Contains(s[:end], ":") {
		return s[:end], s[end+1:]
	}
	return s[:end], s[end:]
}

func isDigit(c byte) bool { return '0' <= c && c <= '9' }

func isAlnum(c byte) bool {
	return isDigit(c) || 'a' <= c|0x20 && c|0x20 <= 'z'
}

// clock returns the number of seconds from midnight to the time s, which has the form hh:mm or
// hh:mm:ss. It returns -1 if s is not a time.
func clock(s string) int {
	total, parts := 0, strings.Split(s, ":")
	if len(parts) > 3 {
		return -1
	}
	limits, units := [3]int{23, 59, 60}, [3]int{3600, 60, 1}
	for i, part := range parts {
		n, err := strconv.Atoi(part)
		if err != nil || n < 0 || n > limits[i] {
			return -1
		}
		total += min(n, 59) * units[i] // a leap second stays on its day
	}
	return total
}

// numericZone returns the offset in seconds of a time zone in the form +hhmm or +hh:mm, or 0 if s
// is not a zone.
func numericZone(s string) int {
	n, err := strconv.Atoi(strings.Replace(s[1:], ":", "", 1))
	if err != nil || n < 0 || n > 2359 || n%100 > 59 {
		return 0
	}
	offset := n/100*3600 + n%100*60
	if s[0] == '-' {
		return -offset
	}
	return offset
}

func monthNamed(s string) time.Month {
	if len(s) < 3 {
		return 0
	}
	i := strings.Index("janfebmaraprmayjunjulaugsepoctnovdec", strings.ToLower(s[:3]))
	if i < 0 || i%3 != 0 {
		return 0
	}
	return time.Month(i/3 + 1)
}

// zoneHours has the offsets of the zones named in RFC 5322 §4.3.
var zoneHours = map[string]int{
	"UT": 0, "GMT": 0, "UTC": 0, "Z": 0,
	"EDT": -4, "EST": -5,
	"CDT": -5, "CST": -6,
	"MDT": -6, "MST": -7,
	"PDT": -7, "PST": -8,
}
