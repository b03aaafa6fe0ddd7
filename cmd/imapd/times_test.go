package main

import (
	"testing"
	"time"
	_ "time/tzdata" // the machine may have no zones
)

// TestBackupTimes: each listed time selects its own backup, also in the hour that is repeated after summer time.
func TestBackupTimes(t *testing.T) {
	zone, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	first := time.Date(2026, 10, 25, 0, 30, 0, 0, zone)
	for hours := range 6 {
		made := first.Add(time.Duration(hours) * time.Hour)
		got, err := parseBackupTime(backupTimeOf(made), first)
		if err != nil || !got.Equal(made) {
			t.Errorf("%v is listed as %s, which gives %v, %v", made, backupTimeOf(made), got, err)
		}
	}
	if got := backupTimeOf(first); got != "2026-10-25 00:30:00" {
		t.Errorf("an ordinary time is listed as %s", got)
	}
	if got, err := parseBackupTime("2026-10-25 02:30", first); err == nil {
		t.Errorf("a repeated time gives %v", got)
	}
}
