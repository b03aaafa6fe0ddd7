package loglimit

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

func TestDue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Lines
		want := func(cause string, ok bool, since int) {
			t.Helper()
			if gotOK, got := l.Due(cause); gotOK != ok || got != since {
				t.Errorf("%s: %t after %d, want %t after %d", cause, gotOK, got, ok, since)
			}
		}
		want("full", true, 0)
		want("full", false, 0)
		want("away", true, 0)
		time.Sleep(Every - time.Nanosecond)
		want("full", false, 0)
		time.Sleep(time.Nanosecond)
		want("full", true, 2)
		want("full", false, 0)
	})
}

// TestCausesAreBounded shows that new causes fill neither the log nor the memory.
func TestCausesAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Lines
		lines := 0
		for round := range 3 {
			for i := range 20 * maxCauses {
				if ok, _ := l.Due(fmt.Sprint(round, i)); ok {
					lines++
				}
			}
			if len(l.known) > maxCauses+1 || lines > (round+1)*(maxCauses+1) {
				t.Fatalf("%d causes, %d lines", len(l.known), lines)
			}
			time.Sleep(Every)
		}
	})
}

// TestRoomForNewCauses: a cause makes room as soon as its next line is due.
func TestRoomForNewCauses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Lines
		l.Due("first")
		l.Due("second")
		time.Sleep(Every / 2)
		for i := range maxCauses {
			l.Due(fmt.Sprint(i))
		}
		if ok, _ := l.Due("new"); ok {
			t.Error("a cause beyond the limit has a line of its own")
		}
		time.Sleep(Every / 2)
		if ok, _ := l.Due("new"); !ok {
			t.Error("the first causes have not made room")
		}
	})
}
