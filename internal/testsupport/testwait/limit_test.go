package testwait

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func awaitReport(reports <-chan string) string { return <-reports }

func TestBubbleLimitNamesTheWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reports := make(chan string)
		start := time.Now()
		watch("TestName", bubbleLimit, ownHeader(), func(report string) { reports <- report })
		report := awaitReport(reports)
		if !strings.HasPrefix(report, "TestName") || !strings.Contains(report, "awaitReport") || strings.Count(report, "\n\n") != 1 {
			t.Errorf("got %s, want the test's name and only its stack", report)
		}
		if took := time.Since(start); took != bubbleLimit {
			t.Errorf("reported after %v, want %v", took, bubbleLimit)
		}
	})
}

func TestBubbleLimitEndsWithTheTest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stop := watch("TestName", bubbleLimit, ownHeader(), func(report string) { t.Error(report) })
		stop()
		time.Sleep(2 * bubbleLimit)
	})
}
