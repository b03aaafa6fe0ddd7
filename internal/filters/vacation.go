package filters

import (
	"fmt"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

// The limits of a Vacation.
const (
	maxVacationSubject = 200      // characters, as in package autoreply
	maxVacationText    = 10 << 10 // bytes
)

// A Vacation is a reply to senders. The zero value sends none.
type Vacation struct {
	Subject string `json:"subject,omitempty"` // empty: "Auto: " and that of the mail
	Text    string `json:"text,omitempty"`
	// Start and End are instants, so that nodes in different time zones agree. Their offsets are kept
	// to show the days as they were typed. End is excluded. Zero: no limit.
	Start time.Time `json:"start,omitzero"`
	End   time.Time `json:"end,omitzero"`
}

// IsPending reports whether replies are sent now or later.
func (v Vacation) IsPending() bool {
	return v.Text != "" && (v.End.IsZero() || time.Now().Before(v.End))
}

// State returns "off", "planned", "active" or "ended".
func (v Vacation) State() string {
	switch {
	case v.Text == "":
		return "off"
	case !v.IsPending():
		return "ended"
	case time.Now().Before(v.Start):
		return "planned"
	}
	return "active"
}

// String returns a sentence such as "Replies are sent until 14 March 2027 (UTC+01:00)."
func (v Vacation) String() string {
	until := "until they are switched off"
	if !v.End.IsZero() {
		until = "until " + formatLimit(v.End, v.End.Add(-time.Second))
	}
	switch v.State() {
	case "off":
		return "No vacation reply is set."
	case "ended":
		return "Replies were sent " + until + ", and have ended."
	case "planned":
		return "Replies will be sent from " + formatLimit(v.Start, v.Start) + " " + until + "."
	}
	return "Replies are sent " + until + "."
}

// formatLimit returns the day of included if the limit is at midnight, or else the limit with its time.
func formatLimit(limit, included time.Time) string {
	if limit.Format(time.TimeOnly) == "00:00:00" {
		return included.Format("2 January 2006 (UTC-07:00)")
	}
	return limit.Format("2 January 2006, 15:04 (UTC-07:00)")
}

// StartOfDay returns Vacation.Start for a first day such as 2027-08-01, or zero for "".
func StartOfDay(day string, zone *time.Location) (time.Time, error) { return midnight(day, 0, zone) }

// EndOfDay returns Vacation.End for a last day, or zero for "".
func EndOfDay(day string, zone *time.Location) (time.Time, error) { return midnight(day, 1, zone) }

func midnight(day string, daysLater int, zone *time.Location) (time.Time, error) {
	if day == "" {
		return time.Time{}, nil
	}
	t, err := time.Parse(time.DateOnly, day)
	if err != nil || t.IsZero() {
		return time.Time{}, refuse(InvalidSetting, "%.40q is not a day such as 2027-08-01", day)
	}
	return time.Date(t.Year(), t.Month(), t.Day()+daysLater, 0, 0, 0, 0, zone), nil
}

// FirstDay is the reverse of StartOfDay.
func (v Vacation) FirstDay() string {
	if v.Start.IsZero() {
		return ""
	}
	return v.Start.Format(time.DateOnly)
}

// LastDay is the reverse of EndOfDay.
func (v Vacation) LastDay() string {
	if v.End.IsZero() {
		return ""
	}
	return v.End.Add(-time.Second).Format(time.DateOnly)
}

// script returns the rule for the reply, or "".
func (v Vacation) script() string {
	if v.Text == "" {
		return ""
	}
	tests := []string{"true"}
	addLimit := func(relation string, t time.Time) {
		if !t.IsZero() {
			const test = `currentdate :zone "+0000" :value %q "iso8601" %q`
			tests = append(tests, fmt.Sprintf(test, relation, t.UTC().Format("2006-01-02T15:04:05")))
		}
	}
	addLimit("ge", v.Start)
	addLimit("lt", v.End)
	subject := ""
	if v.Subject != "" {
		subject = ":subject " + quote(v.Subject) + " "
	}
	return fmt.Sprintf("if allof (%s) {\n  vacation %s%s;\n}\n", strings.Join(tests, ", "), subject, quote(v.Text))
}

// SetVacation replaces the vacation reply of the settings. The zero value ends it.
type SetVacation Vacation

func (SetVacation) describe() (kind, script string) { return "vacation", "" }

func (c SetVacation) apply(s *Scripts, canSend bool) error {
	v := Vacation(c)
	v.Text = strings.ReplaceAll(v.Text, "\r\n", "\n")
	isControl := func(r rune) bool { return unicode.IsControl(r) && r != '\n' && r != '\t' }
	isOutOfRange := func(t time.Time) bool { return !t.IsZero() && (t.Year() < 2000 || t.Year() > 2999) }
	switch {
	case v == Vacation{}:
	case !canSend:
		return errCannotSend
	case strings.TrimSpace(v.Text) == "":
		return refuse(InvalidSetting, "the vacation reply has no text")
	case len(v.Text) > maxVacationText:
		return refuse(TooLarge, "the text must not be larger than %d KiB", maxVacationText>>10)
	case !utf8.ValidString(v.Subject) || !utf8.ValidString(v.Text) || strings.ContainsFunc(v.Text, isControl):
		return refuse(InvalidSetting, "the vacation reply must be UTF-8 without control characters")
	case utf8.RuneCountInString(v.Subject) > maxVacationSubject || strings.ContainsFunc(v.Subject, unicode.IsControl):
		return refuse(InvalidSetting, "the subject must be one line of at most %d characters", maxVacationSubject)
	case isOutOfRange(v.Start) || isOutOfRange(v.End):
		return refuse(InvalidSetting, "the year must be 2000 to 2999")
	}
	err := v.CheckEnd()
	if err != nil {
		return err
	}
	s.Settings.Vacation = v
	return nil
}

// CheckEnd returns an error if the end leaves no time for a reply.
func (v Vacation) CheckEnd() error {
	switch {
	case v.End.IsZero():
		return nil
	case !v.End.After(v.Start):
		return refuse(InvalidSetting, "the vacation ends before it begins")
	case !v.End.After(time.Now()):
		return refuse(InvalidSetting, "the vacation has already ended")
	}
	return nil
}
