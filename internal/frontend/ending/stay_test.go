package ending

import (
	"testing"
	"testing/synctest"
	"time"
)

func neverLeaving() bool { return false }

func TestWhichSessionsStay(t *testing.T) {
	const grace = 30 * time.Second
	for name, tt := range map[string]struct {
		activity Activity
		cause    Cause
		joins    time.Duration
	}{
		"IDLE":                   {Waiting, PoolMove, 0},
		"just answered":          {0, PoolMove, IdleAfter},
		"after COPY":             {Moving, PoolMove, IdleAfter},
		"after a download":       {Downloading, PoolMove, never},
		"running command":        {Running, PoolMove, never},
		"just answered, at down": {0, ServerDown, 0},
		"running, at down":       {Running, ServerDown, never},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSession(tt.activity)
				stay := NewStay()
				plan := NewPlan(tt.cause, Options{Grace: grace})
				plan.AddRelocatable(s, stay)
				if tt.joins > 0 && stay.Has(s) {
					t.Error("a busy session has joined")
				}
				if tt.joins == never {
					synctest.Sleep(2 * grace)
				} else {
					synctest.Sleep(tt.joins)
				}
				stays := tt.joins != never
				if stay.Has(s) != stays || s.work.Stopped() == stays || s.work.Planned() == stays {
					t.Errorf("joined: %t, stopped: %t, planned: %t", stay.Has(s), s.work.Stopped(), s.work.Planned())
				}
				synctest.Sleep(2 * grace)
				if !plan.Progress().DoneFor(0) {
					t.Error("the Plan still waits")
				}
			})
		})
	}
}

func TestAwaitRelocation(t *testing.T) {
	for name, tt := range map[string]struct {
		end  func(*Stay)
		runs bool
	}{
		"End":  {(*Stay).End, true},
		"Fail": {(*Stay).Fail, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSession(0)
				stay := NewStay()
				stay.Add(s)
				s.work.Set(Running)
				go func() {
					<-stay.Awaited()
					time.Sleep(time.Minute)
					tt.end(stay)
				}()
				stayed, err := s.work.AwaitRelocation(t.Context(), neverLeaving)
				if !stayed || (err == nil) != tt.runs || time.Since(s.began) != time.Minute {
					t.Errorf("stayed: %t, error %v, after %v", stayed, err, time.Since(s.began))
				}
			})
		})
	}
}

func TestLeavingSessionAwaitsNoRelocation(t *testing.T) {
	s := newSession(0)
	NewStay().Add(s)
	if _, err := s.work.AwaitRelocation(t.Context(), func() bool { return true }); err == nil {
		t.Error("the command may run")
	}
}

// TestCommandKeepsSessionOutOfStay: it begins after the session was judged.
func TestCommandKeepsSessionOutOfStay(t *testing.T) {
	s := newSession(0)
	judged := s.work.load()
	s.work.Set(Running)
	if NewStay().join(&s.work, judged) {
		t.Error("the session has joined")
	}
	if stayed, err := s.work.AwaitRelocation(t.Context(), neverLeaving); stayed || err != nil {
		t.Errorf("stayed: %t, error %v", stayed, err)
	}
}

// TestRelocationIsReportedOnce: only the first command after a move must look for its effects.
func TestRelocationIsReportedOnce(t *testing.T) {
	s := newSession(0)
	stay := NewStay()
	stay.Add(s)
	stay.End()
	if stayed, err := s.work.AwaitRelocation(t.Context(), neverLeaving); !stayed || err != nil {
		t.Fatalf("stayed: %t, error %v", stayed, err)
	}
	s.work.ForgetRelocation()
	if stayed, err := s.work.AwaitRelocation(t.Context(), neverLeaving); stayed || err != nil {
		t.Errorf("again: stayed: %t, error %v", stayed, err)
	}
}

// TestSessionOfStayIsNotEnded: a command that waits for the move must not be cut by a later Plan for it.
func TestSessionOfStayIsNotEnded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSession(0)
		stay := NewStay()
		stay.Add(s)
		s.work.Set(Running)
		NewPlan(PoolMove, Options{Grace: time.Second}).AddRelocatable(s, stay)
		synctest.Sleep(time.Minute)
		if s.work.Planned() || s.work.Stopped() {
			t.Errorf("planned: %t, stopped: %t", s.work.Planned(), s.work.Stopped())
		}
	})
}

// TestSessionOfStayMayDownloadAgain: it has joined late, when the time for downloads was already up.
func TestSessionOfStayMayDownloadAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSession(Running | Writing)
		stay := NewStay()
		NewPlan(PoolMove, Options{Grace: time.Minute}).AddRelocatable(s, stay)
		synctest.Sleep(MinTime + time.Second)
		if !s.work.DownloadsEnd() {
			t.Fatal("the time for downloads is not up")
		}
		s.work.Set(Waiting)
		synctest.Sleep(2 * IdleAfter)
		if !stay.Has(s) || s.work.DownloadsEnd() {
			t.Errorf("has joined: %t; downloads end: %t", stay.Has(s), s.work.DownloadsEnd())
		}
	})
}
