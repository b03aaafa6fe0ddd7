package ending

import (
	"io"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"
)

const never = time.Duration(-1)

// A testSession records when it is told to leave, and when it is closed. It never ends by itself.
type testSession struct {
	work          Work
	began         time.Time
	left, closed  atomic.Int64 // since began
	downloadEnded atomic.Int64
	sentUntil     time.Time // the socket's buffer has data until then
}

func newSession(a Activity) *testSession {
	s := &testSession{began: time.Now()}
	s.left.Store(int64(never))
	s.closed.Store(int64(never))
	s.downloadEnded.Store(int64(never))
	s.work.Touch(s.began)
	s.work.Set(a)
	return s
}

func (s *testSession) Work() *Work  { return &s.work }
func (s *testSession) User() string { return "ada" }
func (s *testSession) Leave(Reason) { s.left.CompareAndSwap(int64(never), int64(time.Since(s.began))) }

func (s *testSession) EndDownload() {
	s.downloadEnded.CompareAndSwap(int64(never), int64(time.Since(s.began)))
}

func (s *testSession) LastSent() time.Time {
	if now := time.Now(); now.Before(s.sentUntil) {
		return now
	}
	return s.sentUntil
}

func (s *testSession) Close() error {
	s.closed.Store(int64(time.Since(s.began)))
	return nil
}

func (s *testSession) expect(t *testing.T, left, closed time.Duration) {
	t.Helper()
	gotLeft, gotClosed := time.Duration(s.left.Load()), time.Duration(s.closed.Load())
	if gotLeft != left || gotClosed != closed {
		t.Errorf("told to leave after %v, closed after %v; want %v and %v", gotLeft, gotClosed, left, closed)
	}
}

func TestTimeForEachActivity(t *testing.T) {
	const grace = 30 * time.Second
	for name, tt := range map[string]struct {
		activity     Activity
		cause        Cause
		left, closed time.Duration
	}{
		"IDLE":                         {Waiting, Reload, 0, MinTime},
		"just answered":                {0, Reload, IdleAfter, MinTime},
		"silent after COPY":            {Moving, PoolMove, IdleAfter, MinTime},
		"download":                     {Running, PoolMove, MinTime, MinTime + GoodbyeTime},
		"download in a node's drain":   {Running, NodeDrain, never, never},
		"POP3 download in a reload":    {Running, PassthroughReload, never, never},
		"download in a timed shutdown": {Running, TimedShutdown, never, never},
		"open transaction":             {InTransaction, NodeDrain, MinTime, never},
		"write in a reload":            {Running | Writing, Reload, grace, grace + GoodbyeTime},
		"write in a failover":          {Running | Writing, Failover, grace, grace + GoodbyeTime},
		"write in a shutdown":          {Running | Writing, Shutdown, grace, grace + GoodbyeTime},
		"write in a drain":             {Running | Writing, PoolMove, never, never},
		"write in a move":              {Running | Writing, BackendMove, never, never},
		"write in a migration":         {Running | Writing, Migration, never, never},
		"write after a migration":      {Running | Writing, MissedMigration, never, never},
		"write after down":             {Running | Writing, ServerDown, 0, GoodbyeTime},
		"write after a kick":           {Running | Writing, Kick, 0, GoodbyeTime},
		"deletions":                    {Uncommitted, PoolMove, grace, grace + GoodbyeTime},
		"deletions in a migration":     {Uncommitted, Migration, never, never},
		"deletions after a migration":  {Uncommitted, MissedMigration, 0, MinTime},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSession(tt.activity)
				plan := NewPlan(tt.cause, Options{})
				plan.Add(s)
				synctest.Sleep(2 * grace)
				s.expect(t, tt.left, tt.closed)
				stays := tt.left == never
				if mayWrite := s.work.Set(Writing); mayWrite != stays {
					t.Errorf("may write: %t", mayWrite)
				}
				progress := plan.Progress()
				if slices.Contains(progress.Overdue, "ada") != stays || progress.DoneFor(time.Second) != (tt.closed != never) {
					t.Errorf("progress: %+v", progress)
				}
			})
		})
	}
}

// TestTimeForDownloader: the download ends at a message, or completes after two seconds. No command follows.
func TestTimeForDownloader(t *testing.T) {
	const grace, takes = 30 * time.Second, 2 * time.Second
	for name, tt := range map[string]struct {
		cause                 Cause
		downloadEnds, cutOff  time.Duration // of a download that never completes
		leavesAfterCompletion time.Duration
	}{
		"reload":           {Reload, MinTime, grace, grace},
		"shutdown":         {Shutdown, MinTime, grace, grace},
		"timed shutdown":   {TimedShutdown, MinTime, never, grace},
		"failover":         {Failover, MinTime, grace, grace},
		"pool move":        {PoolMove, MinTime, grace, grace},
		"backend move":     {BackendMove, MinTime, grace, grace},
		"migration":        {Migration, MinTime, never, takes + grace},
		"missed migration": {MissedMigration, 0, MinTime, takes},
		"node drain":       {NodeDrain, never, never, takes + grace},
		"kick":             {Kick, never, 0, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			endless, short := newSession(Running|Downloading), newSession(Running|Downloading)
			plan := NewPlan(tt.cause, Options{})
			plan.Add(endless)
			plan.Add(short)
			synctest.Sleep(takes - CheckInterval/2)
			short.work.Touch(time.Now())
			short.work.Set(Downloading)
			synctest.Sleep(2 * grace)
			got := []int64{endless.downloadEnded.Load(), endless.left.Load(), short.left.Load()}
			want := []int64{int64(tt.downloadEnds), int64(tt.cutOff), int64(tt.leavesAfterCompletion)}
			if !slices.Equal(got, want) {
				t.Errorf("%s: got %d, want %d", name, got, want)
			}
		})
	}
}

// TestDownloadInSocketBuffer: the client's silence counts from the last byte that has left the node.
func TestDownloadInSocketBuffer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSession(Downloading)
		s.sentUntil = time.Now().Add(time.Minute)
		NewPlan(NodeDrain, Options{Grace: MinTime}).Add(s)
		synctest.Sleep(2 * time.Minute)
		s.expect(t, time.Minute+MinTime, never)
	})
}

// TestCutDownloadIsLogged: once, whether the Plan or its caller ends it.
func TestCutDownloadIsLogged(t *testing.T) {
	for _, cause := range []Cause{Shutdown, TimedShutdown} {
		synctest.Test(t, func(t *testing.T) {
			var lines atomic.Int32
			count := zerolog.HookFunc(func(*zerolog.Event, zerolog.Level, string) { lines.Add(1) })
			plan := NewPlan(cause, Options{Grace: MinTime, Log: zerolog.New(io.Discard).Hook(count)})
			plan.Add(newSession(Running | Downloading))
			plan.Add(newSession(Running))
			synctest.Sleep(MinTime)
			plan.WarnOfDownloads()
			if got := lines.Load(); got != 1 {
				t.Errorf("cause %d: got %d lines, want 1", cause, got)
			}
		})
	}
}

// TestClientThatNeverPauses: even writes between two checks extend its time.
func TestClientThatNeverPauses(t *testing.T) {
	for activity, want := range map[Activity]time.Duration{Running: MinTime, Running | Writing: 25 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			s := newSession(0)
			NewPlan(Reload, Options{}).Add(s)
			for !s.work.Closing() {
				s.work.Set(activity)
				s.work.Touch(time.Now())
				s.work.Set(0)
				synctest.Sleep(IdleAfter / 2)
			}
			s.expect(t, want, never)
		})
	}
}

func TestForce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSession(Running | Writing)
		plan := NewPlan(NodeDrain, Options{})
		plan.Add(s)
		plan.Force()
		synctest.Sleep(time.Second)
		s.expect(t, CheckInterval, CheckInterval+GoodbyeTime)
	})
}

func TestCancel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSession(Writing)
		plan := NewPlan(Migration, Options{})
		plan.Add(s)
		synctest.Sleep(time.Minute)
		plan.Cancel()
		s.work.Set(0)
		synctest.Sleep(time.Minute)
		s.expect(t, never, never)
		if s.work.Closing() || s.work.Planned() {
			t.Error("the session may begin no new work")
		}
	})
}

func TestStricterPlanWins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSession(Running)
		NewPlan(NodeDrain, Options{}).Add(s)
		// If two plans check a session at the same moment, one may leave its decision to its next check.
		const offset = CheckInterval / 2
		synctest.Sleep(offset)
		NewPlan(Reload, Options{}).Add(s)
		synctest.Sleep(time.Minute)
		s.expect(t, offset+MinTime, offset+MinTime+GoodbyeTime)
	})
}

// TestPostponement: sessions that begin during a long wait stay until its end, and admit no further ones.
func TestPostponement(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		plan := NewPlan(PoolMove, Options{})
		first := newSession(Writing)
		plan.Add(first)
		synctest.Sleep(2 * MinTime)
		idle, second := newSession(Waiting), newSession(Writing)
		plan.Add(idle)
		plan.Add(second)
		synctest.Sleep(MinTime)
		idle.expect(t, never, never)

		first.work.End()
		synctest.Sleep(2 * MinTime)
		if !idle.work.Stopped() || plan.Progress().Admitting {
			t.Errorf("stopped: %t; %+v", idle.work.Stopped(), plan.Progress())
		}
		synctest.Sleep(time.Minute)
		if !plan.Progress().Admitting {
			t.Error("an overdue write keeps new sessions out")
		}
	})
}

// TestReadmittedSession: it gets the rest of the first grace period, and keeps no other client connected.
// That holds however the Plan learns of it.
func TestReadmittedSession(t *testing.T) {
	for wait, want := range map[time.Duration]time.Duration{10 * time.Second: 20 * time.Second, time.Minute: MinTime} {
		for _, added := range []string{"during the wait", "after the wait", "on another node"} {
			synctest.Test(t, func(t *testing.T) {
				plan := NewPlan(PoolMove, Options{})
				first := newSession(Writing)
				plan.Add(first)
				synctest.Sleep(wait)
				deleting, writing := newSession(Uncommitted), newSession(Writing)
				first.work.End()
				switch added {
				case "after the wait":
					synctest.Sleep(2 * CheckInterval)
				case "on another node":
					plan = NewPlan(PoolMove, Options{Began: first.began})
				}
				plan.Add(deleting)
				plan.Add(writing)
				synctest.Sleep(want + 2*time.Second)

				left := time.Duration(deleting.left.Load()).Round(time.Second)
				if left != want || plan.Progress().Admitting || !writing.work.Closing() {
					t.Errorf("added %s of %v: ended after %v, want %v; %+v", added, wait, left, want, plan.Progress())
				}
				writing.expect(t, never, never)
			})
		}
	}
}
