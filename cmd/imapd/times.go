package main

import (
	"fmt"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/config"
)

// parseSince reads a date, a date with a time, or an age such as "2d". Dates are in the local time
// zone. The empty text gives the zero time.
func parseSince(text string, now time.Time) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}
	if age, err := config.ParseDuration(text); err == nil {
		return now.Add(-max(age, 0)), nil
	}
	for _, layout := range []string{time.DateOnly, "2006-01-02 15:04", time.DateTime, time.RFC3339} {
		if t, err := time.ParseInLocation(layout, text, now.Location()); err == nil {
			return t, nil
		}
	}
	return time.Time{}, fmt.Errorf(`%q is not a time: use for example 2d, 2026-06-01 or "2026-06-01 14:30"`, text)
}

// parseBackupTime is parseSince for --at. It refuses a local time that could select either of two backups.
func parseBackupTime(text string, now time.Time) (time.Time, error) {
	t, err := parseSince(text, now)
	if err != nil {
		return t, err
	}
	other, isRepeated := repetitionOf(t)
	isLocalTime := strings.Contains(text, " ")
	if isRepeated && isLocalTime {
		const format = "%q occurs twice, because the clocks were set back: write %s or %s"
		return time.Time{}, fmt.Errorf(format, text, t.Format(time.RFC3339), other.Format(time.RFC3339))
	}
	return t, nil
}

// backupTimeOf returns a time in a form that parseBackupTime accepts.
func backupTimeOf(t time.Time) string {
	if _, isRepeated := repetitionOf(t); isRepeated {
		return t.Format(time.RFC3339)
	}
	return t.Format(time.DateTime)
}

// repetitionOf returns the other moment at which the clocks of t's zone show the same time, if there is one.
func repetitionOf(t time.Time) (time.Time, bool) {
	_, offset := t.Zone()
	start, end := t.ZoneBounds()
	for _, neighbor := range []time.Time{start.Add(-time.Second), end} {
		_, otherOffset := neighbor.In(t.Location()).Zone()
		other := t.Add(time.Duration(offset-otherOffset) * time.Second)
		if !other.Equal(t) && other.Format(time.DateTime) == t.Format(time.DateTime) {
			return other, true
		}
	}
	return time.Time{}, false
}
